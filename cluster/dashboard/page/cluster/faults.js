// The active faults: those of one node or service, and the list of all, each with a button that heals it.

import { align, make, write } from "../dom.js";
import { count } from "../format.js";
import { act } from "./commands.js";

const LISTED_MAX = 4;

// The faults of a node or a service itself. Its state shows a pause, and the links have their own table.
export const faultsOf = ({ faults }, name) => faults.filter(({ target, kind }) => target === name && kind !== "pause");

export function showFaults(place, faults, context) {
  const create = ({ id, target, text }) => {
    const heal = () => act(context, "heal", { faults: [id] }, `Heal ${target} ${text}`);
    return make("button.fault", { type: "button", title: "Heal this fault", "aria-label": `Heal ${target} ${text}`, onclick: heal }, `${text}\u00a0×`);
  };
  align(place, faults, ({ id, text }) => `${id} ${text}`, create, () => {});
}

export function makeFaults(context) {
  const text = make("span", { role: "status" });
  const heal = make("button", { type: "button", onclick: () => act(context, "heal", {}, "Heal") }, "Heal all faults");
  const element = make("p.faults", {}, heal, text);

  function redraw({ faults }) {
    const listed = faults.slice(0, LISTED_MAX).map((fault) => `${fault.target} ${fault.text}`).join(", ");
    const more = faults.length > LISTED_MAX ? ` and ${count(faults.length - LISTED_MAX)} more, which ${context.session.command("faults")} lists` : "";
    element.hidden = "heal" in context.feed.actions.refused;
    heal.disabled = !faults.length;
    text.dataset.health = faults.length ? "degraded" : "";
    write(text, faults.length ? `Active faults: ${listed}${more}` : "No active faults.");
  }

  return { element, redraw };
}
