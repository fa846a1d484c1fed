// Commands for nodes and links, and their buttons. The node's state decides which buttons are shown. A
// notice shows the result.

import { make } from "../dom.js";
import { milliseconds } from "../format.js";

const RUNS = new Set(["starting", "running"]);
const DOWN = new Set(["stopped", "exited", "failed", "backoff"]);

// [label, method, condition, parameters]
const COMMANDS = [
  ["Kill", "kill", (node) => RUNS.has(node.state) || node.state === "paused", (name) => ({ nodes: [name] })],
  ["Pause", "pause", (node) => node.state === "running", (name) => ({ nodes: [name] })],
  ["Resume", "resume", (node) => node.state === "paused", (name) => ({ nodes: [name] })],
  ["Restart", "restart", (node) => node.state === "running", (name) => ({ nodes: [name] })],
  ["Stop", "stop", (node) => RUNS.has(node.state), (name) => ({ nodes: [name] })],
  ["Start", "start", (node) => DOWN.has(node.state), (name) => ({ nodes: [name] })],
  ["Make leader", "transfer", (node) => node.state === "running" && node.role === "follower", (name) => ({ to: name })],
];

// Buttons for one node. `update(node)` shows those that fit its state. A member of an external etcd,
// which has the field `reachable`, gets none.
export function nodeButtons(name, context) {
  const buttons = COMMANDS.map(([word, method, , params]) =>
    make("button", { type: "button", "aria-label": `${word} ${name}`, onclick: () => act(context, method, params(name), `${word} ${name}`) }, word),
  );
  const update = (node) => COMMANDS.forEach(([, , when], at) => (buttons[at].hidden = "reachable" in node || !when(node)));
  return { element: make("div.verbs", { role: "group", "aria-label": `Actions for ${name}` }, buttons), update };
}

// Call a command and show its result.
export async function act({ session, notify }, method, params, text) {
  const began = performance.now();
  try {
    const result = await session.call(method, params);
    const failed = Object.entries(result.failed ?? {});
    if (failed.length) notify(`${text}: ${failed.map(([name, reason]) => `${name}: ${reason}`).join("; ")}`, true);
    else notify(`${text}: done in ${milliseconds(performance.now() - began)}`);
    if (result.warning) notify(result.warning, true);
  } catch (error) {
    notify(`${text}: ${error.message}${error.hint ? ` (${error.hint})` : ""}`, true);
  }
}
