// Asks the user before an action, in a modal dialog.

import { make } from "./dom.js";

// Resolves to true if the user clicks `verb`, and the fields in `children` are valid.
export function confirm(title, verb, ...children) {
  const cancel = make("button", { type: "button", onclick: () => dialog.close() }, "Cancel");
  const accept = (event) => {
    event.preventDefault();
    dialog.close(verb);
  };
  const form = make("form", { onsubmit: accept }, make("h2", {}, title), children, make("p.filter", {}, cancel, make("button", {}, verb)));
  const dialog = make("dialog", { "aria-label": title }, form);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) =>
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === verb);
    }),
  );
}
