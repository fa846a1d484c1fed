// Deletes a key after a question, and offers to undo that with `kv restore`.

import { confirm } from "../dialog.js";
import { make, write } from "../dom.js";
import { bytes, count } from "../format.js";
import { reasonOf } from "../session.js";
import { toBase64 } from "./binary.js";
import { shortName } from "./notation.js";

const KEPT = 20;
// The field of the restore's report that counts the key → why it was not restored.
const REASONS = {
  expired: "its lease has expired",
  newer: "it was written again after the deletion",
  unchanged: "it has this value already",
  conflicts: "it was written during the restore",
  too_large: "it is larger than the cluster permits",
};

const rows = make("ul.deletions", { "aria-label": "Deletions" }); // outlives the view
let onChange = () => {};

export function makeDeletions({ session, notify }, keyspace, onWritten) {
  const note = make("p.note", { hidden: rows.children.length < KEPT }, `The last ${KEPT} deletions are shown.`);
  onChange = onWritten;

  async function remove(record) {
    const name = shortName(record.key);
    const text = `Version ${count(record.version)}, ${bytes(record.value.length)}. You can undo the deletion until the history is compacted.`;
    if (!(await confirm(`Delete ${name}?`, "Delete", make("p", {}, text)))) return;
    try {
      const { isDone, revision } = await keyspace.remove(record);
      if (isDone) await offerUndo(record.key, revision);
      else notify(`Conflict: another client has changed ${name}. Nothing was deleted.`, true);
    } catch (error) {
      notify(`Delete ${name}: ${reasonOf(error)}`, true);
    }
    onChange();
  }

  async function offerUndo(key, revision) {
    const { command, params } = await (await session.ask("/undo", { method: "POST", body: JSON.stringify({ key: toBase64(key), revision }) })).json();
    const outcome = make("span", { role: "status" }, `Deleted ${shortName(key)} at revision ${revision}.`);
    const button = make("button", { type: "button", onclick: undo }, "Undo");

    async function undo() {
      button.disabled = true;
      try {
        const report = await session.call("kv.restore", params);
        const reason = REASONS[Object.keys(REASONS).find((field) => report[field])];
        write(outcome, report.created ? `Restored ${shortName(key)}.` : `${shortName(key)} was not restored: ${reason ?? report.advice}`);
      } catch (error) {
        write(outcome, `${shortName(key)} was not restored: ${reasonOf(error)}`);
        button.disabled = false;
      }
      onChange();
    }

    rows.prepend(make("li", {}, button, " ", outcome, make("code", {}, command)));
    rows.children[KEPT]?.remove();
    note.hidden = rows.children.length < KEPT;
  }

  return { element: make("div", {}, rows, note), remove };
}
