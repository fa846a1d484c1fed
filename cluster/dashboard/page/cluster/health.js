// The health of the cluster and its reasons, in the words of `conclave health`.

import { align, make, write } from "../dom.js";

export function makeHealth() {
  const [verdict, reasons] = [make("strong"), make("ul")];
  const element = make("div.health", { role: "group", "aria-label": "Health" }, verdict, reasons);

  function redraw({ status, connected }) {
    const health = connected ? status.health : null;
    element.dataset.health = health?.state ?? "";
    write(verdict, health ? verdictOf(health) : "health unknown");
    const key = ({ member, code, text }) => (member ? `${member} ${code}` : text);
    const notSeen = (health?.not_seen ?? []).map((text) => ({ text: `not monitored: ${text}` }));
    const warnings = (health?.warnings ?? []).map(({ text }) => ({ text: `warning: ${text}` }));
    align(reasons, [...(health?.reasons ?? []), ...notSeen, ...warnings], key, () => make("li"), (item, { text }) => write(item, text));
  }

  return { element, redraw };
}

function verdictOf({ state, may_fail, refusal }) {
  if (state === "unavailable") return state;
  return refusal ? `${state}, ${refusal}` : `${state}, tolerates ${may_fail || "no"} ${may_fail === 1 ? "failure" : "failures"}`;
}
