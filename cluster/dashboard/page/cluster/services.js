// The table of services: programs of the user beside the nodes, and what their users noticed.

import { align, make, scroll, section, write } from "../dom.js";
import { makeFold, writeFold } from "../fold.js";
import { measured } from "../format.js";
import { nodeButtons } from "./commands.js";
import { faultsOf, showFaults } from "./faults.js";

const TITLES = ["Service", "State", "Port", "Probe", "Unavailable", "Longest outage", "Actions"];
const ERROR_CHARS_MAX = 110;

export function makeServices(context) {
  const body = make("tbody");
  const head = make("thead", {}, make("tr", {}, TITLES.map((title) => make("th", { scope: "col" }, title))));
  const element = section("services-now", "Services", scroll("Services", make("table.services", {}, head, body)));
  const buttons = new Map();

  function create({ name }) {
    const verbs = nodeButtons(name, context);
    buttons.set(name, verbs);
    return make("tr", {}, make("th", { scope: "row" }, name), TITLES.slice(1, -1).map((title) => (title === "State" ? make("td.state", {}, make("span"), make("div")) : make("td"))), make("td", {}, verbs.element));
  }

  function update(row, service, status) {
    const [, state, port, probe, total, longest] = row.cells;
    row.dataset.state = service.state;
    write(state.firstChild, service.state);
    showFaults(state.lastChild, faultsOf(status, service.name), context);
    write(port, String(service.port || "-"));
    write(probe, probeText(service));
    probe.dataset.kind = service.available === false ? "bad" : "";
    const probed = service.available !== null;
    write(total, measured(probed ? service.unavailable_total_ms : null));
    write(longest, measured(probed ? service.unavailable_max_ms : null));
    buttons.get(service.name).update();
  }

  function redraw(status) {
    element.hidden = !status.services.length;
    // The probe of replicas is in the row of their group.
    const rows = [...status.groups, ...status.services].flatMap((service) => [{ service }, ...(probeText(service) === "failing" ? [{ service, isError: true }] : [])]);
    const key = ({ service, isError }) => (isError ? `error of ${service.name}` : service.name);
    const fill = (row, { service, isError }) => (isError ? writeFold(row.querySelector(".fold"), service.outages.at(-1).error, ERROR_CHARS_MAX) : update(row, service, status));
    align(body, rows, key, ({ service, isError }) => (isError ? makeErrorRow() : create(service)), fill);
  }

  return { element, redraw };
}

const makeErrorRow = () => make("tr.error", {}, make("td", { colspan: TITLES.length, "data-kind": "bad" }, makeFold()));

function probeText({ available, probes }) {
  if (available === null) return "none";
  if (!probes) return "not yet";
  return available ? "ok" : "failing";
}

// State and availability in a few words. `now_ms` is on the clock of events.
export function describeService({ state, available, probes, outages }, now_ms) {
  const runs = state === "running";
  if (!probes) return { words: state, kind: runs || state === "starting" ? "" : "bad" };
  if (available) return { words: `${state}, available`, kind: runs ? "good" : "bad" };
  const lasting = measured(now_ms - outages.at(-1).began_ms);
  return { words: runs ? `failing for ${lasting}` : `${state}, down for ${lasting}`, kind: "bad" };
}
