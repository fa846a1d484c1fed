// The table of past drills, with what each cost clients and services.

import { align, make, scroll, section, write } from "../dom.js";
import { dateAndClock, measured } from "../format.js";

const COLUMNS = ["Started", "Drill", "Outcome", "Longest outage", "Duration", "Nodes", "Seed", "Report"];

const KINDS = { passed: "good", void: "" };
const WORDS = { void: "inconclusive", budget: "over budget" };

export const outcomeOf = ({ outcome }) => WORDS[outcome] ?? outcome;

export function makeReports({ session, notify }) {
  const body = make("tbody");
  const head = make("thead", {}, make("tr", {}, COLUMNS.map((name) => make("th", { scope: "col" }, name))));
  const note = make("p.note", {}, "loading reports …");
  const element = section("reports", "Reports", note, scroll("Reports", make("table.reports", {}, head, body)));

  function makeRow(report, cluster) {
    const view = make("button", { type: "button", onclick: () => openReport(report.run) }, "Open");
    const remarks = [report.reason, ...report.warnings.map((text) => `warning: ${text}`), report.more_warnings && `${report.more_warnings} more in the report`].filter(Boolean).map((text) => make("p.note", {}, text));
    const outcome = make("td", { "data-kind": KINDS[report.outcome] ?? "bad" }, outcomeOf(report), remarks);
    const cells = [outageText(report), measured(report.duration_ms), report.nodes || "-", report.seed].map((value) => make("td", {}, `${value}`));
    const where = report.cluster && report.cluster !== cluster ? make("p.note", {}, "on its own cluster") : null;
    return make("tr", {}, make("td", {}, dateAndClock(report.began)), make("th", { scope: "row" }, report.name, where), outcome, cells, make("td", {}, view, " ", make("a", { href: replayOf(report) }, "Replay")));
  }

  // The click itself opens the tab, because browsers block tabs that open later.
  async function openReport(name) {
    const tab = window.open("about:blank");
    try {
      const answer = await session.ask("/ticket", { method: "POST", body: JSON.stringify({ path: `/drills/reports/${name}/report.html` }) });
      tab.location.replace((await answer.json()).path);
    } catch (error) {
      tab.close();
      notify(error.message, true);
    }
  }

  function redraw(reports, older, cluster) {
    write(note, older ? olderText(older, session) : reports.length ? "" : "No drill has run on this cluster yet.");
    align(body, reports, (report) => report.run, (report) => makeRow(report, cluster), () => {});
  }

  return { element, redraw, open: openReport };
}

export const olderText = (older, session) => `${older} older ${older === 1 ? "report is" : "reports are"} not shown: ${session.command("drill reports")}`;

// The address of a recorded run in the view "Replay".
export const replayOf = ({ run }) => `#/replay?${new URLSearchParams({ run })}`;

function outageText({ unavailable_max_ms, services }) {
  const clients = unavailable_max_ms === null ? [] : [["clients", unavailable_max_ms]];
  const rows = [...clients, ...Object.entries(services)];
  return rows.map(([name, value]) => `${name} ${measured(value)}`).join(", ") || "-";
}
