// The controls above a folder or a search that has several pages.

import { make, write } from "../dom.js";
import { unescaped } from "./notation.js";

// `turn(change)` replaces the list of the pages' first keys by `change(starts)`.
export function makePager(prefix, turn) {
  const button = (text, change) => make("button", { type: "button", onclick: () => turn(change) }, text);
  const [first, previous] = [button("First", () => []), button("Previous", (starts) => starts.slice(0, -1))];
  const forward = button("Next", (starts) => [...starts, next]);
  const from = make("input", { size: 14, spellcheck: "false", placeholder: "skip to a name", "aria-label": "Skip to a name", oninput: () => from.setCustomValidity("") });
  const note = make("span.note");
  let next = null;

  function skip(event) {
    event.preventDefault();
    try {
      const name = unescaped(from.value);
      turn((starts) => (name ? [...starts, name.startsWith(prefix) ? name : prefix + name] : []));
    } catch (error) {
      from.setCustomValidity(error.message);
      from.reportValidity();
    }
  }

  function redraw(page) {
    next = page.next;
    first.disabled = previous.disabled = page.isFirst;
    forward.disabled = next === null;
    write(note, page.text);
  }

  return { element: make("form.filter.pager", { onsubmit: skip }, first, previous, forward, from, note), redraw };
}
