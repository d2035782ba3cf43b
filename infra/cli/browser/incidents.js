// What a person sees while AWS is slow or denies a request, and in a long list. ../tests/operator/incidents.rs starts it with a
// scripted account, and changes that as each printed line says.

import assert from "node:assert/strict";

import { open } from "./page.js";
import { Person } from "./person.js";
import { system } from "./system.js";

const page = await open(process.argv[2], 1280, 600);
const person = new Person(page);
const shown = () => page.locator("main").innerText();
const button = (name) => page.getByRole("button", { name, exact: true });

async function visit(address) {
  await page.goto(new URL(address, page.url()).href);
}

async function click(name) {
  await Promise.all([page.waitForEvent("load"), button(name).click()]);
  return shown();
}

const message = (id) => visit(`message?event=api%23${id}&consumer=billing`);
const history = () => page.locator("section", { hasText: "History in UTC" }).innerText();

const headline = () => page.locator(".banner h2").last().innerText();
const ticked = () => page.locator("[data-id]:checked").evaluateAll((boxes) => boxes.map((box) => box.dataset.id));

async function selectAll() {
  await visit("quarantine");
  await page.getByLabel("Select all shown").check();
}

async function followAHealthyOrder() {
  await system("write event", "1");
  for (const next of ["apply event", "mark as published"]) {
    await visit("trace?event=Order%23o-0");
    assert.equal(await headline(), "Being published: 1 of 1 event");
    assert.doesNotMatch(await shown(), /stopped/i);
    assert.equal(await page.locator("main .bad").count(), 0);
    await system(next);
  }
  await person.inspect("being-published");
  await visit("trace?event=Order%23o-0");
  assert.doesNotMatch(await shown(), /stopped|being published/i);

  await system("write event", "120");
  await visit("trace?event=Order%23o-0");
  assert.equal(await headline(), "The chain stopped at shop-relay");
}

async function searchForAnIdWithoutItsSource() {
  await system("quarantine", "0");
  await system("apply event");
  await visit("trace?event=e-0");
  assert.match(await shown(), /The inboxes were not searched[^]*search for SOURCE#ID/);
  assert.doesNotMatch(await shown(), /no consumer has applied/);
}

async function followAnEditedMessage() {
  await system("quarantine", "1");
  await message("e-0");
  await person.follow("link", "Show the body");
  const body = page.getByLabel("Body");
  await body.fill((await body.inputValue()).replace('"e-0"', '"e-new"'));
  await click("Replace the body");
  // The scripted account carries out only the deletes of a transaction.
  await system("quarantine again", "e-0");
  await message("e-0");
  assert.match(await history(), /edit with the new id api#e-new by/);
  assert.match(await click("Redrive"), /redrive: 1 of 1/);
  await system("forget the inbox");
  await system("quarantine again", "e-new");

  await visit("trace?event=api%23e-0");
  assert.equal(await headline(), "The result of a message is not known");
  assert.doesNotMatch(await shown(), /No problem|nothing needs a person/);
  await person.inspect("edited");
  await person.follow("link", "api#e-new", "The chain stopped at billing");
}

async function cancelAReplacement() {
  await system("quarantine", "3");
  await visit("quarantine?consumer=billing");
  for (const id of ["api#e-0", "api#e-1"]) await page.getByLabel(`Select ${id}`).check();
  for (const find of ['"o-1"', "nowhere"]) {
    await button("Edit…").click();
    await page.getByLabel("Find").fill(find);
    await click("Replace…");
    await person.follow("link", "Cancel", "2 of 3 selected");
    assert.deepEqual((await ticked()).toSorted(), ["api#e-0", "api#e-1"]);
    assert.equal(await page.getByLabel("Consumer").inputValue(), "billing");
  }
  await visit("quarantine");
  assert.deepEqual(await ticked(), []);
}

async function denyACallWithoutAStatus() {
  const status = page.getByLabel("Status of the response");
  await system("unknown call");
  await message("e-0");
  await status.fill("");
  assert.match(await click("The call was not carried out"), /resolve: 1 of 1/);

  await system("unknown call");
  await selectAll();
  await button("Resolve…").click();
  await status.fill("");
  assert.match(await click("They were not carried out"), /resolve: 1 of 1/);

  const refused = "The call was refused, so send it again";
  await system("unknown call");
  await system("response", "200");
  await message("e-0");
  assert.equal(await button(refused).count(), 0, "a success without a body is no refusal");
  await system("response", "402");
  await message("e-0");
  await person.inspect("stored-refusal");
  assert.match(await click(refused), /resolve: 1 of 1/);
  assert.match(person.lastQuestion, /^Has bank confirmed that it refused the call of .* status 402 is then deleted/);
  await visit("trace?event=api%23e-0");
  assert.match(await shown(), /resolved as refused/);
}

async function resumeWhereItSaysPaused() {
  await system("write event", "120");
  await system("mark as published");
  await visit("./");
  await page.getByLabel("Consumer").selectOption("billing");
  assert.match(await click("Pause"), /Paused billing/);
  await system("pause");
  await person.inspect("paused");
  assert.match(await click("Resume billing"), /Resumed billing/);
  for (const address of ["trace?event=api%23e-0", "./"]) {
    await visit(address);
    await button("Resume billing").waitFor();
    await person.inspect(`paused-${address.replace(/\W/g, "")}`);
    assert.match(await click("Resume billing"), /Resumed billing/);
  }
}

async function scrollOnAPhone() {
  await system("quarantine", "15");
  await page.setViewportSize({ width: 360, height: 640 });
  await visit("quarantine");
  const last = page.locator("[data-id]").last();
  await last.check();
  await last.scrollIntoViewIfNeeded();
  for (const one of await page.locator("#selection fieldset > button").all()) {
    const { x, y, width, height } = await one.boundingBox();
    assert(x >= 0 && x + width <= 360 && y >= 0 && y + height <= 640 / 3, `${await one.innerText()} is not at the top`);
  }
  await page.setViewportSize({ width: 1280, height: 600 });
}

async function askBeforeAReplacement() {
  await system("quarantine", "3");
  await selectAll();
  await button("Edit…").click();
  await page.getByLabel("Replace with").fill('"corrected"');
  person.posts = [];
  await page.getByLabel("Find").press("Enter");
  assert(await button("Replace…").isDisabled(), "there is no text to find");
  await page.getByLabel("Find").fill('"O-1"');
  assert.match(await click("Replace…"), /No body would change[^]*3 messages: the body does not contain this text[^]*selection of 3 messages is kept/);
  assert.doesNotMatch(await shown(), /failed/);
  assert.equal(person.posts.length, 1);
  assert.equal(await page.getByLabel("Replace with").inputValue(), '"corrected"');
  await person.inspect("nothing-to-replace");
  await page.getByLabel("Find").fill('"o-1"');
  assert.match(await click("Replace…"), /in the bodies of 1 of 3 messages\?[^]*keeps no copy[^]*quarantine show list-\w+ --body --json/);
  await person.inspect("replace");
  await system("expect writes", "0");
  assert.match(await click("Replace in 1 message"), /edit: 1 of 1 message/);
}

async function warnBeforeBrokenJson() {
  await system("quarantine", "1");
  await message("e-0");
  await person.follow("link", "Show the body");
  const body = page.getByLabel("Body");
  const broken = '{\n  "id": </textarea>';
  await system("forget requests");
  await body.fill(broken);
  assert.match(await click("Replace the body"), /not valid JSON[^]*line 2, column 9[^]*quarantine show 'api#e-0' --consumer billing --body/);
  assert.equal(await body.inputValue(), broken);
  await person.inspect("broken-json");

  const refused = '{"id": "\uffff"}';
  await body.fill(refused);
  assert.match(await click("Replace the body"), /Nothing was done[^]*U\+FFFF/);
  assert.equal(await body.inputValue(), refused);
  await system("expect writes", "0");

  await body.fill(broken);
  await click("Replace the body");
  assert.match(await click("Replace it with invalid JSON"), /edit: 1 of 1 message/);
}

async function leaveWhileTheBodiesAreCounted() {
  await system("quarantine", "30");
  await selectAll();
  await button("Edit…").click();
  await page.getByLabel("Find").fill("acme");
  await system("delay", "GetItem", "500");
  await page.getByLabel("Find").press("Enter", { noWaitAfter: true });
  await page.getByText(/^[1-9]\d* of 30 done/).filter({ visible: true }).waitFor();
  const result = page.url();
  await page.getByRole("link", { name: "Doctor" }).click();
  // This request ends with the count.
  await page.evaluate(() => fetch("stopped"));
  await visit(result);
  assert.match(await shown(), /The count was interrupted/);
  assert.doesNotMatch(await shown(), /of 30/);
  assert.equal(await page.locator("main form").count(), 0);
}

async function failAgainAtOnce() {
  await system("quarantine", "1");
  await system("fail again");
  await message("e-0");
  assert.match(await click("Redrive"), /was sent, but failed again at once/);
  assert.doesNotMatch(await shown(), /table/);
  await message("e-0");
  assert.match(await history(), /redrive by/);
}

async function pasteAnOldCommand() {
  await system("quarantine", "1");
  await visit("quarantine");
  assert.doesNotMatch(await shown(), /\bEVENT\b(?!\t)/);
  const save = await page.locator(".command code", { hasText: "--body --json" }).first().innerText();
  await page.evaluate(async () => {
    for (let views = 0; views < 21; views += 1) await (await fetch("quarantine")).text();
  });
  await system("expect error", save, "has expired");
}

async function seeTheToolEnd() {
  await system("quarantine", "230");
  await visit("quarantine");
  await system("delay", "TransactWriteItems", "1000");
  await button("Discard all 230").click({ noWaitAfter: true });
  const progress = page.getByText(/of 230 done/).filter({ visible: true });
  await progress.waitFor();
  await system("end the tool");
  await page.getByText("The tool has gone silent").filter({ visible: true }).waitFor();
  assert.equal(await progress.count(), 0);
  assert.equal(await page.getByRole("progressbar").count(), 0);
}

async function leaveWhileTheWorkRuns() {
  await system("quarantine", "230");
  await visit("quarantine");
  await system("delay", "TransactWriteItems", "1000");
  await button("Discard all 230").click({ noWaitAfter: true });
  const progress = page.locator(".progress").filter({ visible: true });
  await progress.getByText(/^[1-9]\d* of 230 done. The work stops if you leave this page/).waitFor();
  assert.equal(await progress.count(), 1);

  await page.getByRole("link", { name: "Doctor" }).click();
  await person.waitFor("The work has stopped");
  const [, done, left] = (await shown()).match(/discard: (\d+) of 230 messages, and (\d+) left/);
  assert(Number(left) > 0 && Number(done) + Number(left) === 230);
  await system("expect messages", left);
  await person.inspect("stopped");
  await person.follow("link", "See the result", `discard: ${done} of 230`);
  assert.match(await shown(), /select the remaining messages/);
  assert.doesNotMatch(await shown(), /command/);
  assert.equal(await page.evaluate(async () => (await fetch("stopped")).text()), "", "the notice stays");
}

async function seeOnlyWhatHasCounted() {
  await system("quarantine", "1");
  await system("deny", "TransactWriteItems");
  await message("e-0");
  assert.match(await click("Discard"), /discard: 0 of 1/);
  await system("deny", "SendMessageBatch");
  await message("e-0");
  assert.match(await click("Redrive"), /redrive: 0 of 1/);
  await message("e-0");
  assert.doesNotMatch(await history(), /discard|redrive by/);
  assert.match(await history(), /redrive requested by \S+, but AWS did not confirm it/);
}

async function resolveAfterADenial() {
  await system("unknown call");
  await system("deny", "TransactWriteItems");
  await message("e-0");
  assert.match(await shown(), /Ask bank whether it carried out the call of .* about o-0\./);
  await person.inspect("unknown-call");
  assert.match(await click("The call was carried out"), /could not resolve/);
  assert.match(person.lastQuestion, /^Has bank confirmed that it carried out the call of .* about o-0 with status 200\?/);
  await visit("trace?event=api%23e-0");
  assert.match(await shown(), /Ask bank whether/);
  assert.doesNotMatch(await shown(), /resolved as/);

  await system("deny", "nothing");
  await selectAll();
  assert.match(await click("Redrive selected"), /ask the provider, and then resolve the message/);
  assert.doesNotMatch(await shown(), /EVENT|oncebox/);
  await selectAll();
  await button("Resolve…").click();
  await person.waitFor("What does bank say");
  assert.match(await click("They were not carried out"), /resolve: 1 of 1/);
  assert.match(person.lastQuestion, /^Has bank confirmed .* 1 message \(api#e-0\) about o-0\?/);
}

async function correctAResolution() {
  await system("unknown call");
  await selectAll();
  await button("Resolve…").click();
  await page.getByLabel("Status of the response").fill("500");
  assert.match(await click("They were carried out"), /resolve: 1 of 1/);
  assert.match(person.lastQuestion, /about o-0 with status 500\?/);
  await visit("trace?event=api%23e-0");
  assert.match(await shown(), /resolved as executed[^]*with status 500 by/);

  await system("unknown call");
  await system("response", "500");
  await visit("trace?event=api%23e-0");
  assert.match(await shown(), /The stored response has status 500/);
  await person.inspect("wrong-resolution");
  await message("e-0");
  await person.follow("link", "Show the body", "Stored response");
  assert.match(await shown(), /Stored response\s+Status\s+500\s+Its body is empty/);
  await person.inspect("stored-response");
  const status = page.getByLabel("Status of the response");
  assert.equal(await status.inputValue(), "", "one click would erase the stored response");

  // A colleague is faster.
  await system("response", "201");
  await status.fill("202");
  assert.match(await click("Replace the response"), /Nothing was done[^]*the stored response has changed/);
  await message("e-0");
  await status.fill("202");
  await system("forget requests");
  assert.match(await click("Replace the response"), /resolve: 1 of 1/);
  assert.match(person.lastQuestion, /with status 202\? The stored response with status 201 is then deleted/);
  await system("expect request", '{"N":"202"}');
}

async function loseTheAnswerOfARedrive() {
  await system("quarantine", "1");
  await system("forget requests");
  await system("lose answer", "SendMessageBatch");
  await message("e-0");
  assert.match(await click("Redrive"), /0 of 1 message, 1 not known[^]*not known: 1 message: it is not known whether the message has arrived/);
  assert.doesNotMatch(await shown(), /not accepted|failed/);
  await person.inspect("not-known");
  await system("expect sent", "e-0");
  await person.follow("link", "api#e-0", "its event has been applied since");
}

async function followALinkInARefusal() {
  await system("quarantine", "1");
  await message("e-0");
  await system("quarantine", "0");
  assert.match(await click("Redrive"), /api#e-0 is not in quarantine/);
  assert.doesNotMatch(await shown(), /oncebox/);
  await person.inspect("link");
  await person.follow("link", "the story of api#e-0", "was found for api#e-0");
}

async function seeWhatATimerDid() {
  const story = async () => {
    await visit("trace?event=Order%23o-1");
    return shown();
  };
  await system("timer");
  await visit("timers?entity=o-11");
  assert.match(await shown(), /No timer matches/);
  assert.doesNotMatch(await shown(), /No timer is waiting/);
  await person.inspect("no-timer");

  await story();
  assert.match(await click("Fire now"), /within a minute, unless a commit cancels the timer/);
  await person.follow("link", "Order#o-1", "The timer is still waiting.");
  await system("a consumer cancels");
  assert.match(await story(), /a timer was cancelled[^]*timers fire [^]*The timer was cancelled before any consumer had acted on its event/);
  await person.inspect("cancelled-timer");
  await system("deny", '"TableName":"timers"');
  assert.doesNotMatch(await story(), /cancelled/, "a table that cannot be read proves no cancel");

  await system("timer");
  await system("deny", "TransactWriteItems");
  await story();
  assert.match(await click("Cancel"), /could not cancel the timer/);
  assert.match(await story(), /1 timer waiting/);
  assert.doesNotMatch(await shown(), /timers cancel/);

  await system("timer");
  await system("lose answer", "TransactWriteItems");
  await story();
  assert.match(await click("Cancel"), /AWS did not confirm the request to cancel the timer/);
  await person.follow("link", "the story of Order#o-1", "AWS did not confirm this request. The timer was cancelled");
  await person.inspect("unconfirmed-cancel");
  await system("no timers");
}

async function keepThePausedConsumer() {
  await visit("./");
  await page.getByLabel("Consumer").selectOption("loyalty_notification");
  assert.match(await click("Pause"), /Paused loyalty_notification/);
  await person.follow("link", "Back to the overview");
  assert.equal(await page.getByLabel("Consumer").inputValue(), "loyalty_notification");
}

async function clickTwice() {
  await system("quarantine", "1");
  await message("e-0");
  person.posts = [];
  // The first answer is slow enough for the second click.
  await page.route("**/act", (route) => setTimeout(() => route.continue().catch(() => {}), 1000));
  const twice = (redrive) => {
    redrive.click();
    setTimeout(() => redrive.click(), 100);
  };
  await Promise.all([page.waitForEvent("load"), button("Redrive").evaluate(twice)]);
  assert.match(await shown(), /redrive: 1 of 1/);
  assert.equal(person.posts.length, 1);
  await page.unrouteAll();
}

async function seeThatAwsHangs() {
  await visit("./");
  await person.waitFor("Updated");
  await system("delay", "shop-quarantine", "20000");
  await person.waitFor("AWS is slow to answer");
  await system("delay", "nothing", "0");
  await page.getByText("AWS is slow to answer").waitFor({ state: "hidden" });
}

async function keepThePlace() {
  await system("quarantine", "15");
  await message("e-0");
  await person.follow("link", "Show the body");
  await page.locator("textarea:focus").waitFor();
  const body = await page.getByLabel("Body").boundingBox();
  assert(body.y >= 0 && body.y < 600, "the body is out of sight");

  await person.search("mistyped");
  assert.equal(await page.getByLabel("Event or entity").inputValue(), "mistyped");
  await person.search("api#e-1", "The chain stopped at billing");

  await visit("quarantine");
  await page.getByLabel("Error contains").fill("ACCOUNT Does Not");
  await page.getByLabel("Event type").fill("orderplaced");
  await person.follow("button", "Filter", "15 messages in 1 group");
  await page.getByLabel("Body contains (case-sensitive)").fill("ACME");
  await person.follow("button", "Filter", "No message matches");
  await person.inspect("case");
}

async function tabBackwardsUnderTheBar() {
  await selectAll();
  for (const width of [360, 1280, 900]) {
    await page.setViewportSize({ width, height: 600 });
    await page.locator("tbody a").last().focus();
    for (const focused = page.locator("tbody :focus"); await focused.count(); await page.keyboard.press("Shift+Tab")) {
      const [control, bar] = [await focused.boundingBox(), await page.locator("#selection").boundingBox()];
      assert(control.y >= bar.y + bar.height, `the bar hides a control at a width of ${width}`);
    }
  }
}

async function readLongNames() {
  await system("long names");
  for (const address of ["quarantine", "trace?event=o-0", "doctor", "./"]) {
    await visit(address);
    if (address === "./") await person.waitFor("Updated");
    await person.inspect(`long-${address.replace(/\W/g, "")}`);
  }
}

await followAHealthyOrder();
await searchForAnIdWithoutItsSource();
await followAnEditedMessage();
await cancelAReplacement();
await denyACallWithoutAStatus();
await resumeWhereItSaysPaused();
await scrollOnAPhone();
await askBeforeAReplacement();
await warnBeforeBrokenJson();
await leaveWhileTheBodiesAreCounted();
await leaveWhileTheWorkRuns();
await failAgainAtOnce();
await pasteAnOldCommand();
await seeOnlyWhatHasCounted();
await resolveAfterADenial();
await correctAResolution();
await loseTheAnswerOfARedrive();
await followALinkInARefusal();
await seeWhatATimerDid();
await clickTwice();
await seeThatAwsHangs();
await keepThePlace();
await tabBackwardsUnderTheBar();
await readLongNames();
await keepThePausedConsumer();
await seeTheToolEnd();
assert.deepEqual(person.problems, []);
process.exit();
