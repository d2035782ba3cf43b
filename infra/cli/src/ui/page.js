// The server renders everything. This script keeps the overview live, draws the lines of its map, and helps with forms.

const live = document.getElementById("live");
const selection = document.getElementById("selection");
const switched = document.querySelector("[action=switch] select");

/** Makes `old` equal to `fresh` in place, so that focus, selected text and opened details survive an update. */
function update(old, fresh) {
  const children = [...fresh.childNodes];
  while (old.childNodes.length > children.length) old.lastChild.remove();
  for (const [index, next] of children.entries()) {
    const node = old.childNodes[index];
    if (!node) old.append(next);
    else if (node.nodeName !== next.nodeName) node.replaceWith(next);
    else if (node instanceof Element) {
      for (const { name } of Array.from(node.attributes)) if (name !== "open" && !next.hasAttribute(name)) node.removeAttribute(name);
      for (const { name, value } of next.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
      update(node, next);
    } else if (node.data !== next.data) node.data = next.data;
  }
}

/** Connects each part of the map with those from which it gets events. */
function drawEdges() {
  const edges = live.querySelector(".edges");
  if (!edges) return;
  const origin = edges.getBoundingClientRect();
  const point = (node, side) => {
    const box = node.getBoundingClientRect();
    return [box[side] - origin.left, box.top + box.height / 2 - origin.top];
  };
  const edge = (from, to) => {
    const [[x1, y1], [x2, y2]] = [point(from, "right"), point(to, "left")];
    const middle = (x1 + x2 - 8) / 2;
    const path = document.createElementNS(edges.namespaceURI, "path");
    path.setAttribute("d", `M${x1},${y1} C${middle},${y1} ${middle},${y2} ${x2 - 8},${y2} h6 m-4,-4 l4,4 l-4,4`);
    return path;
  };
  const sources = (node) => node.dataset.from.split(" ").flatMap((id) => document.getElementById(id) ?? []);
  edges.replaceChildren(...[...live.querySelectorAll("[data-from]")].flatMap((to) => sources(to).map((from) => edge(from, to))));
}

function watch() {
  const offline = document.getElementById("offline");
  let events;
  // AWS bills the requests, so a hidden tab causes none.
  const connect = () => {
    events?.close();
    if (document.hidden) return;
    events = new EventSource("live");
    events.addEventListener("error", () => (offline.hidden = false));
    events.addEventListener("message", ({ data }) => {
      offline.hidden = true;
      update(live, new DOMParser().parseFromString(JSON.parse(data), "text/html").body);
      drawEdges();
    });
  };
  document.addEventListener("visibilitychange", connect);
  new ResizeObserver(drawEdges).observe(live);
  connect();
}

/** Counts the selected messages, and offers only what fits all of them. */
function showSelection({ target }) {
  const all = document.getElementById("all");
  const boxes = [...document.querySelectorAll("[data-reason]")];
  if (target === all) for (const box of boxes) box.checked = all.checked;
  const checked = boxes.filter((box) => box.checked);
  const reasons = new Set(checked.map((box) => box.dataset.reason));
  const isMixed = reasons.size > 1;
  all.checked = checked.length === boxes.length;
  all.indeterminate = checked.length > 0 && !all.checked;
  selection.querySelector("output").value = `${checked.length} of ${boxes.length} selected${isMixed ? ", with different reasons" : ""}`;
  selection.querySelector("fieldset").disabled = checked.length === 0;
  for (const button of selection.querySelectorAll("[value$=discard]")) button.disabled = isMixed;
  document.getElementById("providers").textContent = SELECTED.providers();
  selection.querySelector("[popovertarget=resolve]").disabled = isMixed || !reasons.has("unknown");
}

function offerReplacement() {
  selection.querySelector("[value=edit]").disabled = !selection.elements.find.value;
}

/** Remembers the list and its ticks while a question about them is open. */
function noteSelection(form) {
  if (form === selection) {
    const names = [...document.querySelectorAll("[data-id]:checked")].map((box) => box.name);
    sessionStorage.setItem("selection", JSON.stringify({ search: location.search, names }));
  } else if (form.getAttribute("action") !== "replace") sessionStorage.removeItem("selection");
}

/** Lets Cancel lead back to that list, and ticks its messages again. A message that has changed since has another name. */
function restoreSelection() {
  const noted = JSON.parse(sessionStorage.getItem("selection"));
  if (!noted) return;
  for (const link of document.querySelectorAll("[data-back-to-selection]")) link.href = `quarantine${noted.search}#selection`;
  if (location.hash !== "#selection") return;
  for (const box of document.querySelectorAll("[data-id]")) box.checked = noted.names.includes(box.name);
  // After an action, the key Back must show no ticks.
  history.replaceState(null, "", `quarantine${noted.search}`);
}

/** Selects the consumer that was last chosen in this tab, so that Resume after Pause is about the same one. */
function keepConsumer() {
  const last = sessionStorage.getItem("consumer");
  if ([...switched.options].some(({ value }) => value === last)) switched.value = last;
  switched.addEventListener("change", () => sessionStorage.setItem("consumer", switched.value));
}

/** Returns the different values that the selected messages have in a data attribute. */
function selectedValues(name) {
  return [...new Set([...document.querySelectorAll("[data-id]:checked")].map((box) => box.dataset[name]))].filter(Boolean);
}

const firstOf = (names) => `${names.slice(0, 3).join(", ")}${names.length > 3 ? ", …" : ""}`;

/** What replaces each placeholder in a question about the selected messages. */
const SELECTED = {
  selected() {
    const ids = [...document.querySelectorAll("[data-id]:checked")].map((box) => box.dataset.id);
    return `${ids.length} message${ids.length === 1 ? "" : "s"} (${firstOf(ids)})`;
  },
  providers: () => selectedValues("provider").join(" and ") || "the provider",
  entities: () => (selectedValues("entity").length > 0 ? ` about ${firstOf(selectedValues("entity"))}` : ""),
};

/** Says so if a repair has stopped because its page was left. The tool answers when that repair has ended. */
async function showStoppedWork() {
  const notice = new DOMParser().parseFromString(await (await fetch("stopped")).text(), "text/html").body;
  document.querySelector("main > .title").after(...notice.childNodes);
}

if (live) watch();
restoreSelection();
if (selection) for (const name of ["change", "pageshow"]) addEventListener(name, showSelection);
if (selection) for (const name of ["input", "pageshow"]) addEventListener(name, offerReplacement);
if (switched) keepConsumer();
// The overview has its own warning for a tool that does not answer.
showStoppedWork().catch(() => {});

// The second click of a double click would send the form again, and its answer would replace the first.
const DOUBLE_CLICK_MS = 5000;
let sentAt = -Infinity;
addEventListener("pageshow", () => (sentAt = -Infinity));

addEventListener("submit", (event) => {
  if (event.target.method !== "post") return;
  if (performance.now() - sentAt < DOUBLE_CLICK_MS) return event.preventDefault();

  let question = event.submitter?.dataset.confirm;
  const { status } = event.target.elements;
  if (status) question = question?.replaceAll("{status}", status.value);
  if (event.target === selection) question = question?.replace(/\{(\w+)\}/g, (_, name) => SELECTED[name]());
  const consumer = event.target.querySelector("select[name=consumer]");
  if (consumer) question = question?.replace("{selected}", () => consumer.value);
  if (question && !confirm(question)) return event.preventDefault();
  sentAt = performance.now();
  noteSelection(event.target);
});

addEventListener("click", async ({ target }) => {
  if (!target.matches("[data-copy]")) return;
  await navigator.clipboard.writeText(target.dataset.copy);
  target.textContent = "Copied";
  setTimeout(() => (target.textContent = "Copy"), 1500);
});

addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches(":read-write")) return;
  event.preventDefault();
  document.getElementById("search").focus();
  document.getElementById("search").select();
});

// Enter would press the form's first button, which is disabled.
document.getElementById("edit")?.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || event.isComposing || !event.target.matches("input")) return;
  event.preventDefault();
  selection.querySelector("[value=edit]").click();
});
