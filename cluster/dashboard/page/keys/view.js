// The view "Keys": prefixes as a tree, one key with its value and revisions, leases, and changes as
// they happen. "Allow changes" enables writing.

import { asHex, asText, excerpt, fromText, shown } from "./binary.js";
import { align, make, repeat, scroll, section, write } from "../dom.js";
import { bytes, clock, count, duration } from "../format.js";
import { Keyspace } from "./keyspace.js";

const PAGE = 100;
const SHOWN_MAX = 100_000;  // characters of a value before "Show all"
const CHANGES_MAX = 500;
const LEASES_MAX = 100;
const REVISIONS_MAX = 20;
const LEASES_MS = 2000;
const JSON_PART = /"(?:[^"\\]+|\\.)*"|\{\s*\}|\[\s*\]|[[\]{}:,]|[^\s"[\]{}:,]+/g;  // strings, brackets, other values
const JSON_DEPTH = { "{": 1, "[": 1, ",": 0, "}": -1, "]": -1 };  // change of the depth; a new line

export function open(place, { session, notify }) {
  const keyspace = new Keyspace(session);
  const details = make("div.record", { "aria-live": "off" }, make("p.note", {}, "Select a key."));
  const changing = make("input", { type: "checkbox", onchange: () => details.classList.toggle("fixed", !changing.checked) });
  const failed = (error) => notify(error.message, true);
  details.classList.add("fixed");

  const choose = (key) => showRecord(details, keyspace, key, notify).catch(failed);
  const changes = makeChanges(keyspace, choose, failed);
  const leases = makeLeases(keyspace);
  const tree = makeTree(keyspace, choose, changes.watch, failed);
  const path = make("input", { type: "search", size: 40, placeholder: "/registry/pods/", "aria-label": "A key, or a prefix that ends in /" });
  const go = (event) => {
    event.preventDefault();
    if (path.value.endsWith("/") || !path.value) tree.show(fromText(path.value));
    else choose(fromText(path.value));
  };

  place.append(
    make("form.filter", { onsubmit: go }, path, make("button", {}, "Go"), make("label", {}, changing, " Allow changes")),
    make("div.halves", {}, section("tree", "Keys", tree.element), section("key", "Key", details)),
    section("changes", "Changes", changes.element),
    section("leases", "Leases", leases.element),
  );
  tree.show("");
  return () => {
    changes.close();
    leases.close();
  };
}

// Folders load when they are opened, one page at a time.
function makeTree(keyspace, choose, watch, failed) {
  const element = make("div.tree");

  async function read(list, prefix, after) {
    const { found, next } = await keyspace.list(prefix, after, PAGE);
    for (const { path, folder } of found) list.append(folder ? makeFolder(path, prefix) : makeKey(path, prefix));
    if (!list.children.length) list.append(make("li.note", {}, "no keys"));
    if (next === null) return;
    const more = make("li", {}, make("button", { type: "button", onclick: () => (more.remove(), read(list, prefix, next).catch(failed)) }, "More"));
    list.append(more);
  }

  const makeKey = (path, prefix) =>
    make("li", {}, make("button.plain", { type: "button", onclick: () => choose(path) }, shown(path.slice(prefix.length)) || "(empty)"));

  function makeFolder(path, prefix) {
    const list = make("ul");
    const load = ({ currentTarget }) => {
      if (currentTarget.open && !list.children.length) read(list, path, null).catch(failed);
    };
    const follow = make("button", { type: "button", onclick: (event) => (event.preventDefault(), watch(path)) }, "Watch");
    return make("li", {}, make("details", { ontoggle: load }, make("summary", {}, shown(path.slice(prefix.length)), " ", follow), list));
  }

  function show(prefix) {
    const list = make("ul");
    const follow = make("button", { type: "button", onclick: () => watch(prefix) }, "Watch");
    element.replaceChildren(make("p", {}, shown(prefix) || "all keys", " ", follow), list);
    read(list, prefix, null).catch(failed);
  }
  return { element, show };
}

async function showRecord(place, keyspace, key, notify) {
  const record = await keyspace.get(key);
  if (!record) {
    place.replaceChildren(make("p", {}, `${shown(key)} not found.`));
    return;
  }
  const left = record.lease === "0" ? "none" : `${record.lease}, ${count(await keyspace.left(record.lease))} s left`;
  const again = () => showRecord(place, keyspace, key, notify).catch((error) => notify(error.message, true));
  place.replaceChildren(
    make("h3", {}, shown(key)),
    make("p.note", {}, `version ${count(record.version)}, created at revision ${count(record.created)}, lease ${left}, ${bytes(record.value.length)}`),
    makeValue(record),
    makeEditor(record, keyspace, again, notify),
    makeRevisions(record, keyspace, notify),
  );
}

// A value as JSON if possible, as text, or as bytes.
function makeValue({ value }) {
  const text = asText(value);
  const forms = { Text: () => text, JSON: () => indented(text), Hex: () => asHex(value.slice(0, SHOWN_MAX)) };
  const possible = Object.keys(forms).filter((form) => form === "Hex" || forms[form]() !== null);
  const content = make("pre");
  const whole = make("button", { type: "button", onclick: () => show(Infinity) }, "Show all");
  const choice = make("select", { "aria-label": "Show the value as", onchange: () => show(SHOWN_MAX) }, possible.map((form) => make("option", {}, form)));
  choice.value = possible.includes("JSON") ? "JSON" : possible[0];

  function show(limit) {
    const full = forms[choice.value]();
    write(content, full.slice(0, limit));
    whole.hidden = full.length <= limit;
  }
  show(SHOWN_MAX);
  return make("div", {}, choice, scroll("Value", content), whole);
}

// JSON with indentation; null if the text is not an object or a list. Numbers stay as written, because
// JavaScript rounds long ones.
function indented(text) {
  try {
    if (!/^\s*[[{]/.test(text) || !JSON.parse(text)) return null;
  } catch {
    return null;
  }
  let depth = 0;
  const layOut = (part) => {
    if (!(part in JSON_DEPTH)) return part === ":" ? ": " : part.replace(/^([[{])\s+/, "$1");
    depth += JSON_DEPTH[part];
    const line = `\n${"  ".repeat(depth)}`;
    return JSON_DEPTH[part] < 0 ? line + part : part + line;
  };
  return text.match(JSON_PART).map(layOut).join("");
}

function makeEditor(record, keyspace, again, notify) {
  const run = (work, words) => async () => {
    try {
      await work();
      notify(`${words} ${shown(record.key)}`);
      again();
    } catch (error) {
      notify(error.message, true);
    }
  };
  const text = asText(record.value);
  const area = make("textarea", { rows: 6, "aria-label": "New value" });
  area.value = text ?? "";
  const editable = text !== null && text.length <= SHOWN_MAX && area.value === text;  // a text area changes line ends
  const save = run(() => keyspace.put(record.key, fromText(area.value), record.lease), "written:");
  const remove = run(() => keyspace.remove(record.key), "deleted:");
  return make(
    "div.editor",
    {},
    !editable ? null : [area, make("button", { type: "button", onclick: save }, "Write")],
    make("button", { type: "button", onclick: remove }, "Delete"),
  );
}

// Earlier revisions of the key, unless compacted.
function makeRevisions(record, keyspace, notify) {
  const list = make("ol.revisions", { reversed: true });
  let oldest = record;
  const add = ({ modified, value }) => list.append(make("li", {}, `${count(modified)}  `, make("code", {}, excerpt(value))));
  const older = make("button", {
    type: "button",
    onclick: async () => {
      try {
        for (let step = 0; step < REVISIONS_MAX && oldest.version > 1; step++) {
          oldest = await keyspace.get(record.key, oldest.modified - 1);
          add(oldest);
        }
        older.hidden = oldest.version <= 1;
      } catch (error) {
        older.hidden = true; // compacted
        notify(error.message);
      }
    },
  }, "Older revisions");
  add(record);
  older.hidden = record.version <= 1;
  return make("div", {}, make("h4", {}, "Revisions"), list, older);
}

function makeChanges(keyspace, choose, failed) {
  const title = make("p.note", {}, "No active watch. Click Watch next to a prefix.");
  const list = make("ol.events");
  let abort = new AbortController();

  function watch(prefix) {
    abort.abort();
    abort = new AbortController();
    const { signal } = abort;
    list.replaceChildren();
    write(title, `Live changes to ${shown(prefix) || "all keys"}, newest first`);
    const addGap = (reason) => signal.aborted || list.prepend(make("li", {}, make("time", {}, clock(Date.now())), make("span.type", { "data-kind": "bad" }, "gap"), make("span"), make("span.facts", {}, reason)));
    keyspace.watch(prefix, signal, add, addGap).catch((error) => signal.aborted || (write(title, `The watch was closed: ${error.message}`), failed(error)));
  }

  function add({ type, key, value, revision }) {
    const name = make("button.plain", { type: "button", onclick: () => choose(key) }, shown(key));
    list.prepend(make("li", {}, make("time", {}, clock(Date.now())), make("span.type", { "data-kind": type === "DELETE" ? "bad" : "" }, `${type.toLowerCase()} ${count(revision)}`), make("span"), make("span.facts", {}, name, " ", excerpt(value))));
    while (list.children.length > CHANGES_MAX) list.lastElementChild.remove();
  }
  return { element: make("div", {}, title, list), watch, close: () => abort.abort() };
}

function makeLeases(keyspace) {
  const body = make("tbody");
  const titles = ["Lease", "Remaining", "Granted TTL", "Keys"].map((title) => make("th", { scope: "col" }, title));
  const none = make("p.note", {}, "No leases.");
  const update = (row, lease) => {
    const cells = [lease.id, duration(1000 * Math.max(0, lease.left)), duration(1000 * lease.granted), count(lease.keys)];
    cells.forEach((text, at) => write(row.cells[at], text));
  };
  async function read() {
    const leases = await keyspace.leases(LEASES_MAX);
    none.hidden = leases.length > 0;
    align(body, leases, (lease) => lease.id, () => make("tr", {}, make("th", { scope: "row" }), make("td"), make("td"), make("td")), update);
  }
  const close = repeat(LEASES_MS, read);
  return { element: make("div", {}, none, scroll("Leases", make("table", {}, make("thead", {}, make("tr", {}, titles)), body))), close };
}
