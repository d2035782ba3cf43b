// Uses every view and action on a dark phone, and with ALL_SCREENS=1 also on a light desktop. ../tests/operator/page.rs starts it, and
// changes the system as each printed line says.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";

import { open } from "./page.js";
import { Person } from "./person.js";
import { system } from "./system.js";

const PHONE = [390, "dark"];
const DESKTOP = [1280, "light"];
const MARKUP = `</textarea>"'><img src=x onerror=alert(1)>$(id)`;

const page = await open(process.argv[2], 390, 800);
const person = new Person(page);

/** Puts an order into quarantine whose account is misspelt. */
async function misspeltOrder(id) {
  const data = { order_id: id, account_id: "misspelt", sku: MARKUP, quantity: 1, amount_cents: 100 };
  const event = { specversion: "1.0", id, source: "order-api", type: "OrderPlaced", subject: id, aggregatetype: "Order", data };
  await system("quarantine", id, "permanent", "the account does not exist", JSON.stringify(event));
}

async function select(...ids) {
  await person.follow("link", "Quarantine");
  for (const id of ids) await person.press("checkbox", `Select ${id}`, "Space");
}

/** Returns the ids in a part of the page. */
async function listed(name) {
  return (await page.getByRole("region", { name }).getByRole("link").allInnerTexts()).toSorted();
}

async function copyFirstCommand(expected) {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await person.press("button", "Copy");
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  assert.equal(copied.replace(/ --call \S+Z /, " --call TIME "), expected);
  assert.equal(await page.locator(".command code").first().innerText(), copied);
}

async function seeAProblemArrive() {
  await person.waitFor("Nothing needs a person");
  await page.getByLabel("Last hour").press("ArrowRight");
  await system("place order", "rejected");
  await person.waitFor("1 permanent");
  assert(await page.locator("#close-up:checked:focus").count(), "an update has taken the focus");
  await system("create account");
  await person.search("order-rejected", "The chain stopped at billing");
  await person.follow("button", "Redrive", "redrive: 1 of 1 message");
}

async function pauseAndResume() {
  await person.follow("link", "Overview");
  await person.follow("button", "Pause", "billing gets no new messages");
  assert.equal(person.lastQuestion, "Stop delivering messages to billing?");
  await person.follow("link", "Back to the overview");
  await person.waitFor("billing was paused");
  assert.equal(await page.locator(".edges path").count(), 6, "lines from the outbox to the topic, and to five consumers");
  assert.match(await page.getByRole("img", { name: "Lag" }).textContent(), /0 ms.*\d\d:\d\d/);
  await person.inspect("overview");
  await person.follow("link", "Doctor", "oncebox resume billing");
  await person.inspect("doctor");
  await person.follow("link", "Overview");
  await person.follow("button", "Resume", "billing receives messages again");
}

async function discard([first, second]) {
  await person.follow("link", "Quarantine", MARKUP);
  await person.press("checkbox", "Select all shown", "Space");
  assert.equal(await page.getByRole("button", { name: "Discard", disabled: false }).count(), 0, "the reasons differ");
  await person.inspect("quarantine");
  await person.follow("link", first, first);
  await person.follow("button", "Discard", "discard: 1 of 1 message");
  await select(second);
  await page.locator("#resolve [name=status]").evaluate((status) => (status.value = ""));
  await person.follow("button", "Discard selected", "discard: 1 of 1 message");
  assert(person.lastQuestion.startsWith(`Remove 1 message (${second}) for ever`), person.lastQuestion);
  await page.goBack();
  await person.waitFor(/^0 of \d+ selected$/);
  await page.getByLabel("Error contains").fill(MARKUP);
  await person.follow("button", "Filter", "1 message in 1 group");
  await person.follow("button", "Discard all 1", "discard: 1 of 1 message");
}

async function discardFinally(first, refused, third, mail) {
  await misspeltOrder(first);
  await system("quarantine", refused, "permanent", "the account does not exist", "not an event");
  await misspeltOrder(third);
  await select(first, refused, third);
  await person.follow("button", "Final discard of selected…", "cannot be undone. Remove 2 messages");
  assert.deepEqual([await listed("To discard"), await listed("Left out")], [[first, third], [refused]]);
  await person.inspect("final-selection");
  await person.follow("button", "Discard for good", "discard: 2 of 2 messages");
  await select(refused);
  await person.follow("button", "Discard selected", "discard: 1 of 1 message");

  await system("lose mail", mail);
  await person.search(mail);
  await person.follow("button", "Final discard…", "Warning for notification");
  await person.inspect("final-discard");
  await person.follow("button", "Discard for good", "The discard is final");
}

async function resolve([sent, notSent]) {
  await person.search(`order-${sent}`, "The chain stopped at notification");
  await person.inspect("story");
  await copyFirstCommand(`oncebox quarantine resolve ${sent} --consumer notification --call TIME --executed --status 200`);
  await person.follow("button", "The call was carried out", "resolve: 1 of 1 message");
  await select(notSent);
  await person.press("button", "Resolve…");
  await person.inspect("resolve");
  await person.follow("button", "They were not carried out", "resolve: 1 of 1 message");
  await system("expect", notSent, "notification applied");
}

async function editAndRedrive([first, ...others]) {
  await person.search(first);
  await person.follow("link", "Show the message");
  await person.follow("link", "Show the body", "read by arn:");
  await person.inspect("message");
  const body = page.getByLabel("Body");
  assert.equal(JSON.parse(await body.inputValue()).data.sku, MARKUP);
  await body.fill((await body.inputValue()).replace("misspelt", "a-1"));
  await person.follow("button", "Replace the body", "edit: 1 of 1 message");
  await person.follow("link", "Quarantine");
  assert.deepEqual(await page.getByRole("row", { name: "edited, not redriven" }).locator(".subject > a").allInnerTexts(), [first]);
  await person.inspect("edited");
  await person.search(first, "edited, not redriven");
  await person.follow("link", "Show the message", "edited, not redriven");
  const history = await page.locator("section", { hasText: "History in UTC" }).innerText();
  assert.equal(history.match(/quarantined/g).length, 1, history);
  await select(...others);
  await person.press("button", "Edit…");
  await page.getByLabel("Find").fill("misspelt");
  await page.getByLabel("Replace with").fill("a-1");
  await person.follow("button", "Replace…", "in the bodies of 2 of 2 messages?");
  await person.follow("button", "Replace in 2 messages", "edit: 2 of 2 messages");
  await select(first);
  await person.follow("button", "Redrive selected", "redrive: 1 of 1 message");
  await person.inspect("done");
  await person.follow("link", "Quarantine");
  await person.follow("button", "Redrive all 2", "redrive: 2 of 2 messages");
  for (const id of [first, ...others]) await system("expect", id, "billing applied");
}

async function fireAndCancel([fired, cancelled]) {
  await system("timer", `Order#${cancelled}`, MARKUP);
  await person.follow("link", "Timers", MARKUP);
  await page.getByLabel("Entity", { exact: true }).fill(cancelled);
  await person.follow("button", "Filter", "due in 2");
  await person.inspect("timers");
  await person.follow("link", "Details", "Reminded");
  await person.follow("link", "Show the body", "specversion");
  await person.inspect("timer");
  await person.follow("button", "Cancel", `The timer ${MARKUP} of Order#${cancelled} is cancelled`);
  await system("timer", `Order#${fired}`, "unpaid");
  await person.search(fired, "1 timer waiting");
  await person.follow("button", "Fire now", "Reminded is published within a minute");
}

async function findNothing() {
  await person.follow("link", "Quarantine", "No message is in quarantine");
  const size = page.viewportSize();
  await page.setViewportSize({ width: 320, height: 600 });
  const heights = await page.locator("nav a").evaluateAll((links) => links.map((link) => link.offsetHeight));
  assert(Math.max(...heights) < 40, "the navigation breaks inside a word");
  await person.inspect("narrow");
  await page.setViewportSize(size);
  await person.inspect("empty");
  await page.goto(new URL(`message?event=${encodeURIComponent(MARKUP)}`, page.url()).href);
  await person.waitFor(`${MARKUP} is not in quarantine`);
  await person.inspect("failed");
}

await seeAProblemArrive();
for (const [width, colorScheme] of process.env.ALL_SCREENS ? [PHONE, DESKTOP] : [PHONE]) {
  await page.setViewportSize({ width, height: 800 });
  await page.emulateMedia({ colorScheme });
  const ids = (name, length) => Array.from({ length }, (_, number) => `${name}-${width}-${number}`);
  const [garbage, mails, orders] = [ids(MARKUP, 3), ids("mail", 2), ids("placed", 3)];
  for (const id of garbage) await system("quarantine", id, "malformed", `${MARKUP}\u001b[2J`, MARKUP);
  for (const id of mails) await system("lose mail", id);
  for (const id of orders) await misspeltOrder(id);
  await pauseAndResume();
  await discard(garbage);
  await discardFinally(...ids("final", 4));
  await resolve(mails);
  await editAndRedrive(orders);
  await fireAndCancel(ids(`timer${MARKUP}`, 2));
  await findNothing();
}
await page.route("**/live", (route) => route.abort());
await person.follow("link", "Overview");
await person.waitFor("The tool does not answer");
assert.equal(await page.getByRole("progressbar").count(), 0);
await person.inspect("offline");
assert.deepEqual(person.problems, []);

// Another site of this machine. A browser regards it as the same site, because only its port differs.
const target = new URL("switch", process.argv[2]).href;
const form = `<form method="post" action="${target}">
  <input name="consumer" value="billing"><button name="enable" value="false">Win a prize</button></form>`;
const cookies = [];
const site = createServer((request, response) => {
  cookies.push(request.headers.cookie);
  response.setHeader("content-type", "text/html").end(form);
});
await once(site.listen(0, "127.0.0.1"), "listening");
await page.goto(`http://127.0.0.1:${site.address().port}`);
const [response] = await Promise.all([page.waitForResponse(target), page.getByRole("button").click()]);
assert.equal(response.status(), 403);
assert.deepEqual(new Set(cookies), new Set([undefined]), "another site got the cookie");
await page.getByText("the request comes from another site").waitFor();
process.exit();
