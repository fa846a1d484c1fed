// The keys below a prefix: as a tree whose folders load when they are opened, or those that match a search.
// Whatever is visible is read again after each change of the cluster's revision.

import { align, make, write } from "../dom.js";
import { clockSeconds, count } from "../format.js";
import { keepLive } from "../live.js";
import { shortName } from "./binary.js";

const READ_MS = 1000;
const PAGE = 100;
const ROWS_MAX = 2000; // of a folder or a search
const SEARCHED_MAX = 200_000;

export function makeList(keyspace, choose, watch) {
  const [title, age, rows] = [make("span"), make("span.note"), make("ul")];
  const all = make("button", { type: "button", onclick: () => browse("") }, "All keys");
  const pane = make("div.pane.tree", { role: "region", tabindex: 0, "aria-label": "List of keys" }, make("div", {}, rows));
  const live = keepLive(pane, READ_MS, read);
  const limits = new Map(); // of the open folders and the root, by prefix
  let [root, part, selected, mayWrite] = ["", "", null, false];
  let shownAt = null; // the state of the cluster that the rows show

  async function read(isCurrent) {
    const known = shownAt;
    shownAt = null; // after a failure, a restore may have reused the revision
    const [now, time] = [await keyspace.state(root), Date.now()];
    const found = now === known ? null : await (part ? readMatches(isCurrent) : readFolder(root, isCurrent));
    if (!isCurrent()) return;
    if (found) show(rows, found);
    shownAt = now;
    write(age, `as of ${clockSeconds(time)}`);
  }

  async function readFolder(prefix, isCurrent) {
    const limit = limits.get(prefix) ?? PAGE;
    const { found, more, total } = await keyspace.list(prefix, limit, isCurrent);
    const items = [];
    for (const { path, folder } of found) {
      const children = folder && limits.has(path) && isCurrent() ? await readFolder(path, isCurrent) : [];
      items.push({ kind: folder ? "folder" : "key", path, name: path.slice(prefix.length), children });
    }
    if (more) items.push(rest(prefix, `The first ${count(limit)} entries are shown. There are ${count(total)} keys here.`));
    return items.length ? items : [{ kind: "note", text: "no keys" }];
  }

  async function readMatches(isCurrent) {
    const limit = limits.get(root) ?? PAGE;
    const { found, matches, searched, total, exists } = await keyspace.search(root, part, limit, SEARCHED_MAX, isCurrent);
    const scope = searched < total ? `the first ${count(searched)} of ${count(total)} keys. To search the others, go to their prefix` : `${count(total)} ${total === 1 ? "key" : "keys"}`;
    return [
      { kind: "note", text: `${count(matches)} ${matches === 1 ? "match" : "matches"} in ${scope}.` },
      ...(mayWrite && !exists && searched >= total && part.startsWith(root) ? [{ kind: "new", path: part }] : []),
      ...found.map((path) => ({ kind: "key", path, name: path })),
      ...(matches > limit ? [rest(root, `The first ${count(limit)} matches are shown.`)] : []),
    ];
  }

  const rest = (prefix, text) =>
    (limits.get(prefix) ?? PAGE) < ROWS_MAX ? { kind: "more", path: prefix, text } : { kind: "limit", text: `${text} To find others, type more of a name.` };

  const MAKERS = {
    key: ({ path, name }) => make("button.plain", { type: "button", onclick: () => choose(path) }, shortName(name) || "(empty)"),
    new: ({ path }) => make("button", { type: "button", onclick: () => choose(path) }, `New key ${shortName(path)}`),
    note: () => make("span.note"),
    limit: () => make("span.note"),
    more: ({ path }) => [make("button", { type: "button", onclick: () => limit(path, Math.min(ROWS_MAX, 2 * (limits.get(path) ?? PAGE))) }, "More"), " ", make("span.note")],
    folder: ({ path, name }) => {
      const follow = make("button", { type: "button", onclick: (event) => (event.preventDefault(), watch(path)) }, "Watch");
      const toggle = ({ currentTarget }) => limit(path, currentTarget.open ? (limits.get(path) ?? PAGE) : 0);
      return make("details", { open: limits.has(path), ontoggle: toggle }, make("summary", {}, shortName(name), " ", follow), make("ul"));
    },
  };

  function show(list, items) {
    align(list, items, ({ kind, path }) => `${kind} ${path}`, (item) => make("li", {}, MAKERS[item.kind](item)), (row, { kind, path, text, children }) => {
      if (text) write(row.lastElementChild, text);
      if (kind === "folder") show(row.querySelector("ul"), children);
      row.toggleAttribute("data-selected", kind === "key" && path === selected);
    });
  }

  // 0 closes a folder.
  function limit(prefix, entries) {
    if (entries) limits.set(prefix, entries);
    else limits.delete(prefix);
    refresh();
  }

  function refresh(isNew = false) {
    shownAt = null;
    live.refresh(isNew);
  }

  function change(newRoot, newPart) {
    [root, part] = [newRoot, newPart];
    limits.delete(root);
    all.hidden = !root;
    write(title, shortName(root) || "all keys");
    write(age, "");
    rows.replaceChildren();
    refresh(true);
  }

  const browse = (prefix) => change(prefix, "");

  function select(key) {
    selected = key;
    for (const row of rows.querySelectorAll("li")) row.toggleAttribute("data-selected", row.dataset.key === `key ${key}`);
  }

  browse("");
  const head = make("p.filter", {}, make("button", { type: "button", onclick: () => watch(root) }, "Watch"), all, title, age);
  return {
    element: make("div", {}, head, live.element),
    browse,
    search: (text) => text === part || change(root, text),
    select,
    refresh,
    permit: (may) => (mayWrite = may),
    close: live.close,
  };
}
