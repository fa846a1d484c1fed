// The list of events, newest first, with filters by group and text.

import { align, make, write } from "../dom.js";
import { makeFold, writeFold } from "../fold.js";
import { clock, count, namesOf } from "../format.js";

const ALL = "all";
const KNOWN = new Set(["seq", "ts", "t_ms", "type", "node", "request"]);
const PAGE = 100;
const CHARS_MAX = 130;
const BAD = /lost|exited|failed|quarantined|corrupt|differs|refused|degraded|unavailable/;
const GOOD = /elected|regained|serving|ready|healthy/;

export function makeEvents({ session }) {
  const list = make("ol.events.columns", { reversed: true });
  const group = make("select", { "aria-label": "Event type" }, make("option", { "data-key": ALL }, ALL));
  const words = make("input", { type: "search", placeholder: "filter, for example n2", "aria-label": "Filter events" });
  const more = make("button", { type: "button", onclick: () => show((shown += PAGE)) }, "Older events");
  const total = make("output");
  let shown = PAGE;
  let seen = 0;
  let all = [];
  let short = (name) => name;

  function show() {
    const wanted = all.filter(matches);
    const rows = wanted.slice(-shown).reverse();
    align(list, rows, (event) => `${event.seq}`, (event) => makeRow(event, short), () => {});
    const lacksSome = all.length > 0 && all.length < all.at(-1).seq;
    write(total, `${count(rows.length)} of ${count(wanted.length)} shown${lacksSome ? `; ${session.command("events")} has earlier ones` : ""}`);
    more.hidden = wanted.length <= shown;
  }

  function matches(event) {
    const kind = group.value === ALL || event.type.startsWith(`${group.value}.`);
    return kind && (!words.value || textOf(event).toLowerCase().includes(words.value.toLowerCase()));
  }

  function redraw({ events, status }) {
    const last = events.at(-1)?.seq ?? 0;
    if (last === seen && events.length === all.length) return;
    [seen, all] = [last, events.slice()];
    if (status) short = namesOf(status);
    const groups = new Set(all.map((event) => event.type.split(".")[0]));
    align(group, [ALL, ...[...groups].sort()], (name) => name, (name) => make("option", {}, name), () => {});
    show();
  }

  const filter = make("form.filter", { oninput: () => show((shown = PAGE)), onsubmit: (event) => event.preventDefault() }, group, words, total);
  return { element: make("div", {}, filter, make("div.pane", { role: "region", tabindex: 0, "aria-label": "List of events" }, make("div", {}, list, more))), redraw };
}

function makeRow(event, short) {
  const facts = makeFold();
  writeFold(facts, factsOf(event), CHARS_MAX);
  const kind = BAD.test(event.type) ? "bad" : GOOD.test(event.type) ? "good" : "";
  return make(
    "li",
    {},
    make("time", { datetime: event.ts }, clock(event.ts)),
    make("span.type", { "data-kind": kind }, event.type),
    make("span.node", { title: event.node }, short(event.node ?? "")),
    facts,
  );
}

function factsOf(event) {
  const facts = Object.entries(event).filter(([name, value]) => !KNOWN.has(name) && value !== null && value !== "");
  return facts.map(([name, value]) => `${name}=${typeof value === "object" ? JSON.stringify(value) : value}`).join(" ");
}

function textOf(event) {
  return `${event.type} ${event.node ?? ""} ${factsOf(event)}`;
}
