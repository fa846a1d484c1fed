// The view "Cluster": the summary, the last outage, faults, nodes, causes, links, events and charts.
//
// A stopped cluster has no state, so only its events stay.

import { isUnseen } from "../contact.js";
import { make, section, write } from "../dom.js";
import { count, duration, namesOf, totalSeconds } from "../format.js";
import { makeRing } from "../picture/ring.js";
import { makeCauses } from "./causes.js";
import { makeCharts } from "./charts.js";
import { makeEvents } from "./events.js";
import { makeFaults } from "./faults.js";
import { makeLinks } from "./links.js";
import { makeNodes } from "./nodes.js";
import { makeOutage } from "./outage.js";
import { makePanel } from "./panel.js";
import { makeServices } from "./services.js";
import { makeSummary } from "./summary.js";

const LEGEND = { heartbeat: "heartbeats", impaired: "slow or lossy", cut: "cut" };

export function open(place, context) {
  const headline = make("p.headline");
  const details = make("div");
  const legend = make("p.legend", {}, Object.entries(LEGEND).map(([kind, text]) => make("span", { "data-kind": kind }, text)));
  const [ring, links, charts, events] = [makeRing(), makeLinks(context), makeCharts(context), makeEvents(context)];
  const [summary, causes, outage, faults] = [makeSummary(), makeCauses(), makeOutage(context), makeFaults(context)];
  const nodes = makeNodes(context, select);
  const services = makeServices(context);
  const story = section("story", "Events", events.element);
  const beside = make("div.beside", {}, section("links", "Links", links.element));
  const tables = make("div", {}, section("nodes-now", "Nodes", nodes.element), services.element, causes.element);
  const overview = make("div.overview", {}, make("div", {}, ring.element, legend), tables);
  const trend = section("trend", "Last 15 minutes", charts.element);
  let panel = null;
  let isWhole = null;

  function select(name) {
    panel?.close();
    panel = name ? makePanel(context, name, () => select(null)) : null;
    details.replaceChildren(...(panel ? [panel.element] : []));
    panel?.element.scrollIntoView({ block: "nearest" });
  }

  function arrange(whole) {
    if (whole === isWhole) return;
    isWhole = whole;
    if (whole) beside.append(story);
    place.replaceChildren(...(whole ? [summary.element, outage.element, headline, faults.element, overview, details, beside, trend] : [story]));
  }

  const unsubscribe = context.feed.subscribe((feed) => {
    arrange(Boolean(feed.status) && !feed.isGone);
    events.redraw(feed);
    if (!isWhole) return;
    summary.redraw(feed);
    causes.redraw(feed);
    write(headline, sentence(feed.status));
    for (const part of [outage, faults, ring, nodes, services, links, charts, panel]) part?.redraw(feed.status, feed.actions.isolated);
  });
  return () => {
    unsubscribe();
    charts.close();
    panel?.close();
  };
}

function sentence(status) {
  const { quorum, elections } = status;
  const age = `${status.connection ? "observed" : "up"} for ${duration(status.uptime_ms)}`;
  if (isUnseen(status)) return `no member responds, so the leader and the quorum are unknown · ${age}`;
  const hasSeenLeader = status.leader || status.leaderless_ms;
  return [
    `${namesOf(status)(status.leader) ?? "no node"} is the leader${status.term ? ` in term ${count(status.term)}` : ""}`,
    `${quorum.up} of ${quorum.voters} voters up, ${quorum.needed} needed`,
    status.commit && `${count(status.commit)} entries committed`,
    hasSeenLeader && `${elections} ${elections === 1 ? "election" : "elections"}, ${totalSeconds(status.leaderless_ms)} without a leader`,
    age,
  ].filter(Boolean).join(" · ");
}
