// The table of links, with the leader's heartbeat round trips or the link's fault. A click cuts a link,
// or heals it.
//
// Between nodes, each cell is one direction. A service, or all clients, are cut off in both.

import { act } from "./commands.js";
import { align, make, scroll, write } from "../dom.js";
import { milliseconds } from "../format.js";
import { CLIENT, faultyLinks, heartbeats } from "../picture/link_state.js";

export function makeLinks(context) {
  const head = make("tr");
  const body = make("tbody");
  const table = make("table.links", {}, make("thead", {}, head), body);

  function cell({ from, to, targets }) {
    const press = (event) => {
      const link = `${from} to ${to}`;
      if (event.currentTarget.dataset.kind) act(context, "heal", { ways: targets }, `Heal ${link}`);
      else act(context, "link", { ways: targets, blocked: true }, `Cut ${link}`);
    };
    return make("td", {}, make("button", { type: "button", hidden: from === to, onclick: press }));
  }

  function redraw(status) {
    const names = status.nodes.map((node) => node.name);
    const [faults, trips] = [faultyLinks(status), heartbeats(status)];
    const fill = (item, { from, to, targets }) => {
      const button = item.firstElementChild;
      const fault = targets.map((target) => faults.get(target)).find(Boolean);
      const trip = trips.get(targets[0]);
      button.dataset.kind = fault ? (fault === "cut" ? "cut" : "impaired") : "";
      write(button, fault ?? (trip ? `${milliseconds(trip.p50_ms)} / ${milliseconds(trip.p99_ms)}` : "·"));
      button.setAttribute("aria-label", `${from} to ${to}: ${button.textContent}; ${fault ? "heal" : "cut"}`);
    };
    const ends = [...names, ...status.services.map((service) => service.name), CLIENT];
    align(head, ["from \\ to", ...names], (name) => name, () => make("th", { scope: "col" }), write);
    align(body, ends, (name) => name, (name) => make("tr", {}, make("th", { scope: "row", "data-key": name }, name)), (row, from) => {
      const cells = names.map((to) => ({ key: `${from}:${to}`, from, to, targets: targetsOf(from, to, names) }));
      align(row, [{ key: from }, ...cells], (item) => item.key, cell, (item, link) => link.to && fill(item, link));
    });
  }

  return { element: scroll("Links", table), redraw };
}

function targetsOf(from, to, nodes) {
  return nodes.includes(from) ? [`${from}:${to}`] : [`${from}:${to}`, `${to}:${from}`];
}
