// One node in detail: process, view of the cluster, settings, end of the log.

import { align, make, scroll, write } from "../dom.js";
import { makeFold, writeFold } from "../fold.js";
import { bytes, count, duration, localLog, measured, percent } from "../format.js";
import { keepLive } from "../live.js";

const LOG_MS = 1000;
const CHARS_MAX = 100;
const FACTS = [
  ["Client endpoint", (node) => node.client],
  ["Member ID", (node) => node.id],
  ["Process", (node) => (node.pid ? `${node.pid}, for ${duration(node.uptime_ms)}` : "none")],
  ["Restarts", (node) => count(node.restarts)],
  ["Last exit", (node) => (node.exit ? [node.exit.reason, node.exit.signal ?? node.exit.code, node.exit.detail].filter((word) => word !== "").join(", ") : "-")],
  ["Term", (node) => count(node.term)],
  ["Leader", (node) => node.leader ?? (node.state === "running" ? "no leader" : "-")],
  ["Last heartbeat", (node) => (node.hb_age_ms === null ? "-" : `${measured(node.hb_age_ms)} ago`)],
  ["Heartbeat p50, p99, max", ({ hb_rtt: trip }) => `${[trip.p50_ms, trip.p99_ms, trip.max_ms].map(measured).join(", ")} (last ${trip.period_ms / 1000} s)`],
  ["Writes p50, p99", (node) => `${measured(node.write_p50_ms)}, ${measured(node.write_p99_ms)}`],
  ["Heartbeat delay p99", (node) => measured(node.late_p99_ms)],
  ["Disk sync p99", (node) => measured(node.fsync_p99_ms)],
  ["CPU, memory", (node) => `${percent(node.cpu_percent)}, ${bytes(node.rss_bytes)}`],
  ["Age of metrics", (node) => measured(node.age_ms)],
];

export function makePanel({ session, feed }, name, onclose) {
  const facts = make("dl.facts");
  const settings = make("dl.facts");
  const log = make("pre");
  const refusal = feed.actions.refused.logs;
  const live = refusal ? null : keepLive(scroll(`Log of ${name}`, log), LOG_MS, readLog);
  const source = refusal ? [`${refusal.message}. Try: ${refusal.hint}`] : ["For earlier lines, run ", make("code", {}, session.command(`logs ${name}`)), "."];

  function list(place, rows) {
    align(place, rows, ([title]) => title, ([title]) => make("div", {}, make("dt", {}, title), make("dd", {}, makeFold())), (row, [, value]) => writeFold(row.lastChild.firstChild, `${value}`, CHARS_MAX));
  }

  async function readLog() {
    const below = log.scrollHeight - log.scrollTop - log.clientHeight < 40;
    write(log, localLog(await (await session.ask(`/v1/nodes/${name}/log`)).text()));
    if (below) log.scrollTop = log.scrollHeight;
  }

  function redraw(status) {
    const node = status.nodes.find((candidate) => candidate.name === name);
    if (!node) return onclose();  // the node was removed
    list(facts, FACTS.map(([title, words]) => [title, words(node)]));
    return list(settings, Object.entries(status.settings));
  }

  const element = make(
    "section.panel",
    { "aria-label": `Node ${name}` },
    make("h2", {}, `Node ${name} `, make("button", { type: "button", onclick: onclose }, "Close")),
    facts,
    make("h3", {}, live ? "End of the log" : "Log"),
    make("p.note", {}, source),
    live?.element,
    make("details", {}, make("summary", {}, "Settings"), settings),
  );
  return { element, redraw, close: () => live?.close() };
}
