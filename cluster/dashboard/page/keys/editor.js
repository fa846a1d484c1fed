// Writes and deletes a key. A write succeeds only if the key is still as it was when the editing began.
//
// The `base` is that record. While the editor is visible, a change in the cluster replaces neither the
// base nor the user's text. The editor says so, and the user chooses between the two values.

import { make, write } from "../dom.js";
import { count } from "../format.js";
import { reasonOf } from "../session.js";
import { asText } from "./binary.js";
import { NOTATIONS, shortName } from "./notation.js";
import { SHOWN_MAX } from "./value.js";

const CONFLICT = "Conflict: another client has changed the key. Nothing was written.";

export function makeEditor({ session, notify, draft }, keyspace, remove, onWritten) {
  const area = make("textarea", { rows: 6, spellcheck: "false", "aria-label": "New value", onfocus: () => (isDeleting = false) });
  const choice = make("select", { "aria-label": "Notation", onchange: convert }, Object.keys(NOTATIONS).map((name) => make("option", {}, name)));
  const [help, note, problem] = [make("span.note"), make("p.note"), make("p.problem", { role: "alert" })];
  const button = (text, onclick) => make("button", { type: "button", onclick }, text);
  const save = button("Write", () => put(base));
  const erase = button("Delete", () => ((isDeleting = true), remove(latest)));
  const load = button("Load the new value", async () => (await draft.mayDiscard()) && (rebase(), redraw()));
  const overwrite = button("Overwrite it", () => put(latest));
  const element = make("div.editor", { hidden: true }, area, make("p.filter", {}, save, erase, load, overwrite, choice, help), problem, note);
  let [key, mayWrite, isAllowed, isBusy, isTooLong] = [null, false, false, false, false];
  let notation = "Text"; // of the text in the area
  let isDeleting = false; // the user has chosen "Delete", and has not returned to the text
  let base, latest; // null = the key does not exist; undefined = it was not read yet

  const typed = () => NOTATIONS[notation].parse(area.value);

  function hasDraft() {
    try {
      return base !== undefined && !isTooLong && typed() !== (base?.value ?? "");
    } catch {
      return true; // the stored value was valid in its notation
    }
  }

  function fill(value, name) {
    choice.value = notation = name;
    area.value = NOTATIONS[name].format(value);
    write(help, NOTATIONS[name].help);
    write(problem, "");
  }

  function rebase() {
    base = latest;
    const value = base?.value ?? "";
    isTooLong = (asText(value) ?? value).length > SHOWN_MAX;
    if (isTooLong) fill("", "Text");
    else fill(value, NOTATIONS[notation].format(value) === null ? "Escaped" : notation);
  }

  // Show the same bytes in the chosen notation.
  function convert() {
    try {
      const value = typed();
      if (NOTATIONS[choice.value].format(value) === null) throw new Error("This value has bytes that a text field would change, such as CR or invalid UTF-8.");
      fill(value, choice.value);
    } catch (error) {
      choice.value = notation;
      write(problem, error.message);
    }
  }

  function redraw() {
    element.hidden = latest === undefined || !(isAllowed || (mayWrite && !latest) || hasDraft());
    if (element.hidden) return;
    const isOld = (base?.modified ?? 0) !== (latest?.modified ?? 0);
    area.hidden = choice.hidden = isTooLong;
    save.disabled = overwrite.disabled = !isAllowed || isBusy || area.hidden;
    erase.disabled = !isAllowed || !latest;
    load.hidden = overwrite.hidden = !isOld;
    if (isOld) write(note, `The key was ${latest ? `changed at revision ${latest.modified}` : "deleted"} after you began to edit it.`);
    else if (isTooLong) write(note, `This value has more than ${count(SHOWN_MAX)} characters, so only ${session.command("kv put")} can change it.`);
    else write(note, isAllowed || !mayWrite ? "" : `To ${latest ? "write" : "create"} the key, check “Allow changes”.`);
  }

  async function put(expected) {
    const own = key;
    isBusy = true;
    redraw();
    try {
      const { isDone, record } = await keyspace.put(own, typed(), expected);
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

  draft.protect(() => (hasDraft() ? shortName(key) : null));
  return {
    element,
    // Forget the previous key.
    begin(chosen) {
      [key, base, latest, isDeleting, notation] = [chosen, undefined, undefined, false, "Text"];
      redraw();
    },
    // The key's present record. Without a draft, a deletion or a creation is no conflict.
    follow(record) {
      const isEditing = hasDraft() || (isAllowed && !isDeleting && base && record);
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
