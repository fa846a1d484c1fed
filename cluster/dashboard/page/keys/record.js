// One key: its facts, its value, its editor and its revisions. All but the editor follow the cluster.

import { make, write } from "../dom.js";
import { bytes, count, leaseId } from "../format.js";
import { keepLive } from "../live.js";
import { reasonOf } from "../session.js";
import { makeEditor } from "./editor.js";
import { excerpt, shown } from "./notation.js";
import { makeValue } from "./value.js";

const READ_MS = 1000;
const REVISIONS_PER_CLICK = 20;
const REVISIONS_MAX = 500;

export function makeRecord(context, keyspace, remove, onWritten) {
  const [title, facts, history] = [make("h3"), make("p.note", {}, "Select a key, or type a name."), make("div")];
  const value = makeValue();
  const editor = makeEditor(context, keyspace, remove, onWritten);
  const live = keepLive(make("div.record", {}, title, facts, value.element, editor.element, history), READ_MS, read);
  let key = null;
  let record; // null = the key does not exist; undefined = it must be read

  async function read(isCurrent) {
    if (key === null) return;
    const known = record;
    record = undefined; // after a failure, a restore may have reused the revision
    const isSame = known !== undefined && (await keyspace.modified(key)) === (known?.modified ?? 0);
    const found = isSame ? known : await keyspace.get(key);
    const lease = found && (await describeLease(found.lease));
    if (!isCurrent()) return;
    record = found;
    write(facts, found ? `version ${count(found.version)}, created at revision ${found.created}, changed at ${found.modified}, ${lease}, ${bytes(found.value.length)}` : "This key does not exist.");
    if (isSame) return;
    value.show(found?.value ?? null);
    editor.follow(found);
    history.replaceChildren(...(found ? [makeRevisions(found, keyspace)] : []));
  }

  async function describeLease(id) {
    return id === "0" ? "no lease" : `lease ${leaseId(id)} with ${count(Math.max(0, await keyspace.left(id)))} s left`;
  }

  // Resolves to false if the user keeps the draft of another key.
  async function show(chosen) {
    if (chosen === key && context.draft.exists) return true;
    if (!(await context.draft.mayDiscard())) return false;
    [key, record] = [chosen, undefined];
    write(title, shown(key));
    write(facts, "Reading …");
    value.show(null);
    editor.begin(key);
    history.replaceChildren();
    live.refresh(true).then(reveal);
    return true;
  }

  // In a narrow window the key is below the list.
  function reveal() {
    const { top } = live.element.getBoundingClientRect();
    if (top < 0 || top > innerHeight * 0.6) live.element.closest("section")?.scrollIntoView();
  }

  return { element: live.element, show, refresh: live.refresh, permit: editor.permit, close: live.close };
}

// Earlier revisions of the key, unless compacted.
function makeRevisions(record, keyspace) {
  const [list, note] = [make("ol.revisions", { reversed: true }), make("span.note")];
  const older = make("button", { type: "button", hidden: record.version <= 1, onclick: readOlder }, "Older revisions");
  const add = ({ modified, value }) => list.append(make("li", {}, `${modified}  `, make("code", {}, excerpt(value))));
  let oldest = record;

  async function readOlder() {
    older.disabled = true;
    try {
      for (let step = 0; step < REVISIONS_PER_CLICK && oldest.version > 1; step++) add((oldest = await keyspace.get(record.key, oldest.modified - 1)));
      write(note, `${count(list.children.length)} of ${count(record.version)} versions are shown.`);
    } catch (error) {
      write(note, reasonOf(error));
    }
    older.disabled = oldest.version <= 1 || list.children.length >= REVISIONS_MAX;
  }

  add(record);
  return make("div", {}, make("h4", {}, "Revisions"), make("p.filter", {}, older, note), list);
}
