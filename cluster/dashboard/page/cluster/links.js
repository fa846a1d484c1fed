// The table of links, with the leader's heartbeat round trips or the link's fault. A click cuts a link,
// or heals it.
//
// Between nodes, each cell is one direction. A service, or all clients, are cut off in both.

import { act } from "./commands.js";
import { align, make, scroll, write } from "../dom.js";
import { measured, namesOf } from "../format.js";
import { CLIENT, faultyLinks, heartbeats } from "../picture/link_state.js";

export function makeLinks(context) {
  const head = make("tr");
  const body = make("tbody");
  const table = make("table.links", {}, make("thead", {}, head), body);
  const advice = make("p.note");

  function cell({ from, to, targets }) {
    const press = (event) => {
      const link = `${from} to ${to}`;
      if (event.currentTarget.dataset.kind) act(context, "heal", { ways: targets }, `Heal ${link}`);
      else act(context, "link", { ways: targets, blocked: true }, `Cut ${link}`);
    };
    return make("td", {}, make("button", { type: "button", onclick: press }), make("span"));
  }

  function redraw(status) {
    const names = status.nodes.map((node) => node.name);
    const [faults, trips] = [faultyLinks(status), heartbeats(status)];
    const { subjects, refused } = context.feed.actions;
    const fill = (item, { from, to, targets }) => {
      const [button, plain] = item.children;
      const fault = targets.map((target) => faults.get(target)).find(Boolean);
      const trip = trips.get(targets[0]);
      button.dataset.kind = fault ? (fault === "cut" ? "cut" : "impaired") : "";
      const text = fault ?? (trip ? `${measured(trip.p50_ms)} / ${measured(trip.p99_ms)}` : "·");
      button.hidden = from === to || !subjects[from]?.link;
      write(button, text);
      write(plain, button.hidden && from !== to ? text : "");
      button.setAttribute("aria-label", `${from} to ${to}: ${button.textContent}; ${fault ? "heal" : "cut"}`);
    };
    const ends = [...names, ...[...status.services.map((service) => service.name), CLIENT].filter((name) => subjects[name]?.link)];
    write(advice, `Recent heartbeat round-trip times, median / p99.${refused.link ? "" : " Click a link to cut it, and again to heal it."}`);
    const short = namesOf(status);
    table.style.setProperty("--columns", names.length);
    for (const [property, list] of [["--from-chars", ends], ["--to-chars", names]]) table.style.setProperty(property, Math.max(0, ...list.map((name) => short(name).length)));
    align(head, ["from \\ to", ...names], (name) => name, (name) => make("th", { scope: "col", title: name }), (item, name) => write(item, short(name)));
    align(body, ends, (name) => name, (name) => make("tr", {}, make("th", { scope: "row", "data-key": name, title: name })), (row, from) => {
      write(row.firstChild, short(from));
      const cells = names.map((to) => ({ key: `${from}:${to}`, from, to, targets: targetsOf(from, to, names) }));
      align(row, [{ key: from }, ...cells], (item) => item.key, cell, (item, link) => link.to && fill(item, link));
    });
  }

  return { element: make("div", {}, advice, scroll("Links", table)), redraw };
}

function targetsOf(from, to, nodes) {
  return nodes.includes(from) ? [`${from}:${to}`] : [`${from}:${to}`, `${to}:${from}`];
}
