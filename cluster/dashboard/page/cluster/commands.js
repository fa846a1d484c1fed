// Commands for nodes and services, and their buttons. The supervisor says which are permitted, and which
// apply now. The others are disabled but keep their places. A notice shows the result.

import { make } from "../dom.js";
import { measured } from "../format.js";
import { reasonOf } from "../session.js";
import { askSlow, maySlow } from "./slow.js";

const LABELS = { kill: "Kill", pause: "Pause", resume: "Resume", restart: "Restart", stop: "Stop", start: "Start", transfer: "Make leader" };

// Buttons for one node or service. Call `update()` after each change of the feed.
export function nodeButtons(name, context) {
  const permitted = () => context.feed.actions.subjects[name] ?? {};
  const button = (label, onclick, text = label) => make("button", { type: "button", "aria-label": `${label} ${name}`, onclick }, text);
  const buttons = Object.entries(LABELS).map(([method, label]) => {
    const params = method === "transfer" ? { to: name } : { nodes: [name] };
    return [method, button(label, () => act(context, method, params, `${label} ${name}`))];
  });
  const slow = button("Slow", async () => {
    const params = await askSlow(name, permitted());
    if (params) act(context, "slow", { nodes: [name], ...params }, `Slow ${name}`);
  }, "Slow…");
  const isolate = button("Isolate", () => act(context, "partition", { groups: [[name]] }, `Isolate ${name}`));
  const all = [...buttons, ["isolate", isolate]];

  function update() {
    const now = permitted();
    for (const [method, each] of all) [each.hidden, each.disabled] = [!(method in now), !now[method]];
    slow.hidden = !maySlow(now);
  }
  return { element: make("div.verbs", { role: "group", "aria-label": `Actions for ${name}` }, buttons.map(([, each]) => each), slow, isolate), update };
}

// Call a command and show its result.
export async function act({ session, notify }, method, params, text) {
  const began = performance.now();
  try {
    const result = await session.call(method, params);
    notify(`${text}: done in ${measured(performance.now() - began)}`);
    if (result.warning) notify(result.warning, true);
  } catch (error) {
    notify(`${text}: ${reasonOf(error)}`, true);
  }
}
