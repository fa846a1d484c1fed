// The keys below a prefix: as a tree whose folders load when they are opened, or those that match a search.
// Each folder and each search shows one page. Whatever is visible is read again after each change of the
// cluster's revision.

import { align, make, write } from "../dom.js";
import { clockSeconds, count } from "../format.js";
import { keepLive } from "../live.js";
import { shortName } from "./notation.js";
import { makePager } from "./pager.js";

const READ_MS = 1000;
const PAGE = 100;
const SEARCHED_MAX = 200_000; // for one page
const STARTS_MAX = 10_000; // pages to which "Previous" returns

export function makeList(keyspace, choose, watch) {
  const [title, age, rows] = [make("span"), make("span.note"), make("ul")];
  const all = make("button", { type: "button", onclick: () => browse("") }, "All keys");
  const pane = make("div.pane.tree", { role: "region", tabindex: 0, "aria-label": "List of keys" }, make("div", {}, rows));
  const live = keepLive(pane, READ_MS, read);
  const starts = new Map(); // of the root and each open folder: where the pages after the first began, up to the visible one
  const pagers = new WeakMap(); // by their elements
  let [root, part, selected, mayWrite] = ["", "", null, false];
  let shownAt = null; // the state of the cluster that the rows show

  const startOf = (prefix) => starts.get(prefix)?.at(-1) ?? prefix;
  const fullName = (name) => (name.startsWith(root) ? name : root + name);
  const counted = (number, one, many) => `${count(number)} ${number === 1 ? one : many}`;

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
    const start = startOf(prefix);
    const { found, next, total } = await keyspace.list(prefix, start, PAGE, isCurrent);
    const items = [];
    for (const { path, folder } of found) {
      const children = folder && starts.has(path) && isCurrent() ? await readFolder(path, isCurrent) : [];
      items.push({ kind: folder ? "folder" : "key", path, name: path.slice(prefix.length), children });
    }
    const text = `${counted(total, "key", "keys")}${start === prefix ? "" : " from here on"}`;
    return paged(prefix, next, text, items.length ? items : [{ kind: "note", text: "no keys" }]);
  }

  async function readMatches(isCurrent) {
    const [start, name] = [startOf(root), fullName(part)];
    const isNew = mayWrite && !(await keyspace.has(name));
    const itemsOf = ({ found, next, searched, total }, end) => {
      const scope = `${next === null ? "" : `the first ${count(searched)} of `}${counted(total, "key", "keys")}${start === root ? "" : " from here on"}`;
      return [
        { kind: "note", text: `${counted(found.length, "match", "matches")} in ${scope}${end}` },
        ...(isNew ? [{ kind: "new", path: name }] : []),
        ...found.map((path) => ({ kind: "key", path, name: path })),
      ];
    };
    const isBlank = !rows.children.length; // earlier matches stay until the new ones are complete
    const result = await keyspace.search(root, start, part, PAGE, SEARCHED_MAX, isCurrent, (sofar) => isBlank && isCurrent() && show(rows, itemsOf(sofar, " …")));
    return paged(root, result.next, "", itemsOf(result, "."));
  }

  // Add the controls for the other pages, if there are any.
  function paged(prefix, next, text, items) {
    const isFirst = startOf(prefix) === prefix;
    if (isFirst && next === null) return items;
    return [{ kind: "pager", path: prefix, isFirst, next, text }, ...items, ...(next === null ? [] : [{ kind: "next", path: next, prefix }])];
  }

  const MAKERS = {
    key: ({ path, name }) => make("button.plain", { type: "button", onclick: () => choose(path) }, shortName(name) || `(the key ${shortName(path)})`),
    new: ({ path }) => make("button", { type: "button", onclick: () => choose(path) }, `New key ${shortName(path)}`),
    note: () => make("span.note"),
    pager: ({ path }) => {
      const pager = makePager(path, (change) => turn(path, change));
      pagers.set(pager.element, pager);
      return pager.element;
    },
    next: ({ path, prefix }) => {
      const onclick = async ({ currentTarget }) => {
        const pager = currentTarget.closest("ul").firstElementChild;
        await turn(prefix, (before) => [...before, path]);
        pager.scrollIntoView({ block: "nearest" });
        pager.querySelector("button:enabled")?.focus();
      };
      return make("button", { type: "button", onclick }, "Next page");
    },
    folder: ({ path, name }) => {
      const follow = make("button", { type: "button", onclick: (event) => (event.preventDefault(), watch(path)) }, "Watch");
      const toggle = ({ currentTarget: { open } }) => {
        if (open === starts.has(path)) return; // a folder that is created open reports that too
        if (open) starts.set(path, []);
        else starts.delete(path);
        refresh();
      };
      return make("details", { open: starts.has(path), ontoggle: toggle }, make("summary", {}, shortName(name), " ", follow), make("ul"));
    },
  };

  function show(list, items) {
    align(list, items, ({ kind, path }) => `${kind} ${path}`, (item) => make("li", {}, MAKERS[item.kind](item)), (row, item) => {
      if (item.kind === "note") write(row.firstElementChild, item.text);
      if (item.kind === "pager") pagers.get(row.firstElementChild).redraw(item);
      if (item.kind === "folder") show(row.querySelector("ul"), item.children);
      row.toggleAttribute("data-selected", item.kind === "key" && item.path === selected);
    });
  }

  // A second click before the page has arrived names the same page again.
  function turn(prefix, change) {
    const wanted = change(starts.get(prefix) ?? []).filter((start, at, others) => start !== others[at - 1]);
    starts.set(prefix, wanted.slice(-STARTS_MAX));
    return refresh();
  }

  function refresh(isNew = false) {
    shownAt = null;
    return live.refresh(isNew);
  }

  function change(newRoot, newPart) {
    starts.delete(root);
    [root, part] = [newRoot, newPart];
    starts.delete(root);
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
    root: () => root,
    // A name below the prefix, unless it begins with the prefix.
    fullName,
    // Those below the prefix, the last opened first.
    openFolders: () => [...starts.keys()].filter((folder) => folder.startsWith(root)).reverse(),
    select,
    refresh,
    permit: (may) => (mayWrite = may),
    close: live.close,
  };
}
