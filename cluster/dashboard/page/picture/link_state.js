// The state of links: injected faults, and the leader's heartbeats. The picture and the table use both.
//
// One end of a link may be a service, or "client" for all clients.

const HEARD_MS_MAX = 2000; // since the last answer; then the link counts as silent

export const CLIENT = "client";

// From "n1:n2" to the description of its fault.
export function faultyLinks({ faults }) {
  const links = faults.filter((fault) => fault.kind === "link");
  return new Map(links.map(({ target, text }) => [target, text === "blocked" ? "cut" : text]));
}

// From "n1:n2" to its round trips, for links on which a running node answers the leader now.
export function heartbeats({ leader, nodes, links }) {
  const running = new Set(nodes.filter((node) => node.state === "running").map((node) => node.name));
  const heard = links.filter(
    ({ from, to, p50_ms, age_ms }) => from === leader && running.has(from) && running.has(to) && p50_ms !== null && age_ms < HEARD_MS_MAX,
  );
  return new Map(heard.map((link) => [`${link.from}:${link.to}`, link]));
}

// The fault of a pair, from one or two of its directions with their descriptions.
export function faultOf(directions) {
  const texts = new Set(directions.map(([, text]) => text));
  const both = directions.length === 2 && texts.size === 1;
  const label = both ? directions[0][1] : directions.map(([target, text]) => `${target.replace(":", "→")} ${text}`).join(", ");
  return { kind: texts.size === 1 && texts.has("cut") ? "cut" : "impaired", label };
}
