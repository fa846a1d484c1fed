// The view "Cluster": the health and its causes, the last fault, nodes, links, events and charts.

import { makeCauses } from "./causes.js";
import { makeCharts } from "./charts.js";
import { make, section, write } from "../dom.js";
import { makeEvents } from "./events.js";
import { count, duration } from "../format.js";
import { makeHealth } from "./health.js";
import { makeLastFault } from "./outage.js";
import { makeLinks } from "./links.js";
import { makeNodes } from "./nodes.js";
import { makePanel } from "./panel.js";
import { makeRing } from "../picture/ring.js";
import { makeServices } from "./services.js";
import { act } from "./commands.js";

const LEGEND = { heartbeat: "heartbeats", impaired: "slow or lossy", cut: "cut" };

export function open(place, context) {
  const headline = make("p.headline");
  const heal = make("button", { type: "button", onclick: () => act(context, "heal", {}, "Heal") }, "Heal all faults");
  const advice = make("span", {}, "Click a link to cut it, and again to heal it. ", heal);
  const details = make("div");
  const legend = make("p.legend", {}, ["heartbeat", "impaired", "cut"].map((kind) => make("span", { "data-kind": kind }, LEGEND[kind])));
  const [ring, links, charts, events] = [makeRing(), makeLinks(context), makeCharts(context), makeEvents()];
  const health = makeHealth();
  const causes = makeCauses();
  const lastFault = makeLastFault();
  const nodes = makeNodes(context, select);
  const services = makeServices(context);
  let panel = null;

  function select(name) {
    panel?.close();
    panel = name ? makePanel(context, name, () => select(null)) : null;
    details.replaceChildren(...(panel ? [panel.element] : []));
    panel?.element.scrollIntoView({ block: "nearest" });
  }

  place.append(
    health.element,
    causes.element,
    headline,
    lastFault.element,
    make("div.overview", {}, make("div", {}, ring.element, legend), make("div", {}, section("nodes-now", "Nodes", nodes.element), services.element)),
    details,
    make(
      "div.beside",
      {},
      section("links", "Links", make("p.note", {}, "Recent heartbeat round-trip times, median / p99. ", advice), links.element),
      section("story", "Events", events.element),
    ),
    section("trend", "Last 15 minutes", charts.element),
  );
  const unsubscribe = context.feed.subscribe((feed) => {
    events.redraw(feed);
    health.redraw(feed);
    causes.redraw(feed);
    lastFault.redraw(feed);
    if (!feed.status) return;
    write(headline, sentence(feed.status));
    advice.hidden = Boolean(feed.status.connection);
    heal.disabled = !feed.status.faults.length;
    for (const part of [ring, nodes, services, links, charts, panel]) part?.redraw(feed.status);
  });
  return () => {
    unsubscribe();
    charts.close();
    panel?.close();
  };
}

function sentence(status) {
  const { quorum, elections } = status;
  return [
    `${status.leader ?? "no node"} is the leader in term ${count(status.term)}`,
    `${quorum.up} of ${quorum.voters} voters up, ${quorum.needed} needed`,
    `${count(status.commit)} entries committed`,
    `${elections} ${elections === 1 ? "election" : "elections"}, ${duration(status.leaderless_ms)} without a leader`,
    `up for ${duration(status.uptime_ms)}`,
  ].join(" · ");
}
