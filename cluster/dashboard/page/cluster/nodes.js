// The table of nodes: role, state, position in the log, figures and actions.

import { align, make, scroll, write } from "../dom.js";
import { bytes, count, measured, namesOf, percent } from "../format.js";
import { nodeButtons } from "./commands.js";
import { faultsOf, showFaults } from "./faults.js";

const TITLES = ["Node", "Role", "State", "Health", "Log", "Write p99", "Fsync p99", "CPU", "Memory", "Actions"];
const [NAME_CHARS_MAX, NAME_CHARS_BESIDE_FAULTS] = [26, 10]; // the buttons of faults need the room
const WINDOW_MIN = 20;  // minimum range of the bars, in entries

export function makeNodes(context, select) {
  const body = make("tbody");
  const head = make("thead", {}, make("tr", {}, TITLES.map((title) => make("th", { scope: "col" }, title))));
  const buttons = new Map();

  function create(node) {
    const verbs = nodeButtons(node.name, context);
    buttons.set(node.name, verbs);
    const name = make("button.name", { type: "button", title: node.name, "aria-label": node.name, onclick: () => select(node.name) });
    const bar = make("span.log", { role: "img" }, make("span.applied"), make("span.committed"));
    const cells = TITLES.slice(1, -1).map((title) => title === "State" ? make("td.state", {}, make("span"), make("div")) : make("td", {}, title === "Log" && [bar, make("div.index")]));
    return make("tr", {}, make("th", { scope: "row" }, name), cells, make("td", {}, verbs.element));
  }

  function update(row, { node, label, faults, first, last }) {
    const [name, role, state, health, log, writes, syncs, cpu, memory] = row.cells;
    const running = node.state === "running";
    write(name.firstChild, label);
    row.dataset.role = running ? node.role : "";
    row.dataset.state = node.state;
    write(role, running ? node.role : "-");  // the last one it had is not true any more
    const stalled = node.disk_stalled_ms ? ["disk stalled"] : [];
    write(state.firstChild, [node.state, ...stalled, ...node.faults.filter((fault) => fault !== "pause")].join(", "));
    showFaults(state.lastChild, faults, context);
    write(health, node.health);
    health.dataset.health = node.health;
    placeBar(log, node, first, last);
    write(writes, measured(node.write_p99_ms));
    write(syncs, node.disk_stalled_ms ? `> ${measured(node.disk_stalled_ms)}` : measured(node.fsync_p99_ms));
    syncs.dataset.health = node.disk_stalled_ms ? "unavailable" : "";
    write(cpu, percent(node.cpu_percent));
    write(memory, bytes(node.rss_bytes));
    buttons.get(node.name).update();
  }

  function redraw(status, isolated) {
    const known = status.nodes.filter(isBehind).map((node) => node.applied);
    const last = Math.max(status.commit, 1);
    const first = Math.min(last - WINDOW_MIN, ...known);
    const hasFaults = status.nodes.some(({ name }) => "kill" in (context.feed.actions.subjects[name] ?? {}));
    const short = namesOf(status, hasFaults ? NAME_CHARS_BESIDE_FAULTS : NAME_CHARS_MAX);
    const items = status.nodes.map((node) => ({ node, label: short(node.name), faults: faultsOf(status, node.name, isolated), first, last }));
    align(body, items, ({ node }) => node.name, ({ node }) => create(node), update);
  }

  return { element: scroll("Nodes", make("table.nodes", {}, head, body)), redraw };
}

// Nodes report at different moments, so under load even a healthy one seems to lack entries.
const isBehind = (node) => node.health !== "healthy" && node.lag > 0;

// The bar shows applied entries, then committed ones that the node knows of.
function placeBar(cell, node, first, last) {
  const [bar, index] = cell.children;
  const share = (value) => `${(100 * Math.max(0, (value ?? first) - first)) / (last - first)}%`;
  bar.children[0].style.width = share(node.applied === null || isBehind(node) ? node.applied : last);
  bar.children[1].style.width = share(Math.min(node.commit ?? first, last));
  const behind = isBehind(node) ? ` (${count(node.lag)}\u00a0behind)` : "";
  bar.setAttribute("aria-label", `applied ${count(node.applied)} of ${count(last)}`);
  write(index, `${count(node.applied)}${behind}`);
}
