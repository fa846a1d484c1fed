// The last fault and its cost as a sentence: "n1 killed → n2 elected after 41 ms → writes resume after
// 58 ms, lockd recovers after 1.4 s". It follows from the supervisor's events alone.

import { make, write } from "../dom.js";
import { duration, milliseconds } from "../format.js";

const TOGETHER_MS = 100;  // one command, such as a partition, can set several faults
const killed = ({ node, signal }) => signal === "SIGKILL" && `${node} killed`;
const paused = ({ node }) => `${node} paused`;

// Type of event → what happened; falsy if it is no fault.
const FAULTS = {
  "node.signalled": killed,
  "node.paused": paused,
  "node.stopping": ({ node }) => `${node} stopped`,
  "node.exited": ({ node, expected, reason }) => !expected && `${node} exited (${reason})`,
  "service.signalled": killed,
  "service.paused": paused,
  "fault.set": ({ target, text }) => `${target} ${text}`,
};

export function makeLastFault() {
  const element = make("p.last-fault", { role: "status" });
  return { element, redraw: ({ events, status }) => status && write(element, tell(events, status)) };
}

function tell(events, { leader, connection }) {
  if (connection) return "An external etcd. This page only observes it.";  // its events are too late for these times
  const run = events.slice(events.findLastIndex(({ type }) => type === "cluster.starting") + 1);
  const last = run.findLast(isFault);
  if (!last) return "No fault yet. Kill the leader to see the impact.";
  const at = run.findIndex((event) => isFault(event) && event.t_ms > last.t_ms - TOGETHER_MS);
  const [fault, after] = [run[at], run.slice(at + 1)];
  const since = ({ t_ms }) => `after ${t_ms - fault.t_ms < 1000 ? milliseconds(t_ms - fault.t_ms) : duration(t_ms - fault.t_ms)}`;
  const others = after.filter(isFault).length;
  const lost = after.find(({ type }) => type === "leader.lost");
  const elected = after.findLast(({ type }) => type === "leader.elected");
  const writes = elected && after.find(({ type, term }) => type === "cluster.ready" && term === elected.term);
  const users = [
    writes && `writes resume ${since(writes)}`,
    ...outages(after).map(({ node, type, ...event }) => (type === "service.available" ? `${node} recovers ${since(event)}` : `${node} is still unavailable`)),
  ];
  return [
    FAULTS[fault.type](fault) + (others ? ` and ${others} more` : ""),
    elected ? `${elected.node} elected ${since(elected)}` : lost ? "no leader" : leader ? `${leader} is still the leader` : "no leader",
    users.filter(Boolean).join(", "),
  ].filter(Boolean).join(" → ");
}

const isFault = (event) => Boolean(FAULTS[event.type]?.(event));

// The last event about the answers of each service.
function outages(events) {
  const answers = events.filter(({ type }) => type === "service.unavailable" || type === "service.available");
  return [...new Map(answers.map((event) => [event.node, event])).values()];
}
