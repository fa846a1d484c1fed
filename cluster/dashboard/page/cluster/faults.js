// The active faults: those of one node or service, and the list of all, each with a button that heals it.

import { align, make, write } from "../dom.js";
import { count } from "../format.js";
import { act } from "./commands.js";

const LISTED_MAX = 4;

// The faults, with the IDs that heal each. The cut links of an isolated node are one fault of that node.
function shownFaults(status, isolated) {
  const isolations = Object.entries(isolated).map(([target, ids]) => ({ ids, target, text: "isolated" }));
  const isolates = ({ target, cuts }) => cuts && target.split(":").every((end) => status.nodes.some(({ name }) => name === end)) && target.split(":").some((end) => Object.hasOwn(isolated, end));
  return [...isolations, ...status.faults.filter((fault) => !isolates(fault)).map((fault) => ({ ...fault, ids: [fault.id] }))];
}

// The faults of a node or a service itself. Its state shows a pause, and single links have their own table.
export const faultsOf = (status, name, isolated = {}) => shownFaults(status, isolated).filter(({ target, kind }) => target === name && kind !== "pause");

export function showFaults(place, faults, context) {
  const create = ({ ids, target, text }) => {
    const heal = () => act(context, "heal", { faults: ids }, `Heal ${target} ${text}`);
    return make("button.fault", { type: "button", title: "Heal this fault", "aria-label": `Heal ${target} ${text}`, onclick: heal }, `${text}\u00a0×`);
  };
  align(place, faults, ({ ids, text }) => `${ids} ${text}`, create, () => {});
}

export function makeFaults(context) {
  const text = make("span", { role: "status" });
  const heal = make("button", { type: "button", onclick: () => act(context, "heal", {}, "Heal") }, "Heal all faults");
  const element = make("p.faults", {}, heal, text);

  function redraw(status, isolated) {
    const faults = shownFaults(status, isolated);
    const listed = faults.slice(0, LISTED_MAX).map((fault) => `${fault.target} ${fault.text}`).join(", ");
    const more = faults.length > LISTED_MAX ? ` and ${count(faults.length - LISTED_MAX)} more, which ${context.session.command("faults")} lists` : "";
    element.hidden = "heal" in context.feed.actions.refused;
    heal.disabled = !faults.length;
    text.dataset.health = faults.length ? "degraded" : "";
    write(text, faults.length ? `Active faults: ${listed}${more}` : "No active faults.");
  }

  return { element, redraw };
}
