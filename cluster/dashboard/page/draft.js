// Protects text that the user has typed and not yet written. Whatever would discard it asks first.

import { confirm } from "./dialog.js";
import { make } from "./dom.js";

export class Draft {
  #subject = () => null;
  #question = null;

  constructor() {
    // For a reload, another site or a closed tab, only the browser can ask.
    addEventListener("beforeunload", (event) => this.exists && event.preventDefault());
  }

  // `subject()` names what the user has changed; null = nothing. Without an argument, the protection ends.
  protect(subject = () => null) {
    this.#subject = subject;
  }

  get exists() {
    return this.#subject() !== null;
  }

  // Resolves to true if there is no draft, or the user gives it up. Callers share a question that is open.
  async mayDiscard() {
    if (!this.exists) return true;
    this.#question ??= confirm("Discard your changes?", "Discard", make("p", {}, `Your changes to ${this.#subject()} are not written.`)).finally(() => (this.#question = null));
    return this.#question;
  }
}
