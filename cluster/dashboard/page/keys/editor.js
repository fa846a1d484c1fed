// Writes and deletes a key. A write succeeds only if the key is still as it was when the editing began.
//
// The `base` is that record. While the editor is visible, a change in the cluster replaces neither the
// base nor the user's text. The editor says so, and the user chooses between the two values.

import { make, write } from "../dom.js";
import { count } from "../format.js";
import { reasonOf } from "../session.js";
import { asText, fromText, shortName } from "./binary.js";
import { SHOWN_MAX } from "./value.js";

const CONFLICT = "Conflict: another client has changed the key. Nothing was written.";

export function makeEditor({ session, notify }, keyspace, remove, onWritten) {
  const area = make("textarea", { rows: 6, "aria-label": "New value", onfocus: () => (isDeleting = false) });
  const [note, problem] = [make("p.note"), make("p.problem", { role: "alert" })];
  const button = (text, onclick) => make("button", { type: "button", onclick }, text);
  const save = button("Write", () => put(base));
  const erase = button("Delete", () => ((isDeleting = true), remove(latest)));
  const load = button("Load the new value", () => (rebase(), redraw()));
  const overwrite = button("Overwrite it", () => put(latest));
  const element = make("div.editor", { hidden: true }, area, make("p.filter", {}, save, erase, load, overwrite), problem, note);
  let [key, mayWrite, isAllowed, isBusy, limitation] = [null, false, false, false, ""];
  let isDeleting = false; // the user has chosen "Delete", and has not returned to the text
  let base, latest; // null = the key does not exist; undefined = it was not read yet

  function rebase() {
    base = latest;
    const text = base ? asText(base.value) : "";
    area.value = text?.length <= SHOWN_MAX ? text : "";
    if (text === null) limitation = "is binary";
    else if (text.length > SHOWN_MAX) limitation = `has more than ${count(SHOWN_MAX)} characters`;
    else limitation = area.value === text ? "" : "has line ends that a browser would change";
    write(problem, "");
  }

  function redraw() {
    element.hidden = latest === undefined || !(isAllowed || (mayWrite && !latest));
    if (element.hidden) return;
    const isOld = (base?.modified ?? 0) !== (latest?.modified ?? 0);
    area.hidden = Boolean(limitation);
    save.disabled = overwrite.disabled = !isAllowed || isBusy || area.hidden;
    erase.disabled = !latest;
    load.hidden = overwrite.hidden = !isOld;
    if (isOld) write(note, `The key was ${latest ? `changed at revision ${count(latest.modified)}` : "deleted"} after you began to edit it.`);
    else if (limitation) write(note, `This value ${limitation}, so only ${session.command("kv put")} can change it.`);
    else write(note, isAllowed ? "" : "To create the key, check “Allow changes”.");
  }

  async function put(expected) {
    const [own, value] = [key, fromText(area.value)];
    isBusy = true;
    redraw();
    try {
      const { isDone, record } = await keyspace.put(own, value, expected);
      if (isDone) notify(`written: ${shortName(own)}`);
      else if (own !== key) notify(`${shortName(own)}: ${CONFLICT}`, true);
      if (own === key) {
        latest = record;
        if (isDone) base = record;
        write(problem, isDone ? "" : CONFLICT);
      }
    } catch (error) {
      if (own === key) write(problem, reasonOf(error));
      else notify(`${shortName(own)}: ${reasonOf(error)}`, true);
    }
    isBusy = false;
    redraw();
    onWritten();
  }

  return {
    element,
    // Forget the previous key.
    begin(chosen) {
      [key, base, latest, isDeleting] = [chosen, undefined, undefined, false];
      redraw();
    },
    // The key's present record. Without a draft, a deletion or a creation is no conflict.
    follow(record) {
      const hasDraft = base !== undefined && !limitation && fromText(area.value) !== (base?.value ?? "");
      const isEditing = hasDraft || (isAllowed && !isDeleting && base && record);
      latest = record;
      if (!isEditing) rebase();
      redraw();
    },
    permit(may, allowed) {
      [mayWrite, isAllowed] = [may, allowed];
      redraw();
    },
  };
}
