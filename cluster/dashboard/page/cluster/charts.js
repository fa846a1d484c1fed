// The charts of the last 15 minutes: writes, their latency, and heartbeats by link. Elections are marked,
// and times without a leader are shaded.
//
// The samples come from the supervisor (`/v1/trend`). In each chart, `columns` returns the values of the
// lines, and `describe` returns a text for screen readers.

import { make } from "../dom.js";
import { count, measured, shortNames } from "../format.js";
import { keepLive } from "../live.js";
import { colour, drawMark, makePlot } from "./plot.js";

const KEPT_MS = 900_000;
const ASK_MS = 1000;
const NAME_CHARS_MAX = 16;
const HEAT_MS = [0.2, 0.5, 1, 2, 5, 10, 20, 50]; // above each bound a stronger colour

const opacityOf = (level) => (1 + level) / (1 + HEAT_MS.length);

const RATE = {
  title: "Committed entries per second",
  lines: [["entries", "--blue", (value) => count(Math.round(value))]],
  columns: (samples) => [
    samples.map((sample, at) => {
      const before = samples[at - 1];
      return before ? Math.max(0, (1000 * (sample.commit - before.commit)) / (sample.t_ms - before.t_ms)) : null;
    }),
  ],
  describe: (samples) => `${count(Math.round(RATE.columns(samples.slice(-2))[0][1]))} entries per second`,
};

const WRITES = {
  title: "Client write latency, in milliseconds",
  lines: [["median", "--blue", measured], ["p99", "--yellow", measured]],
  columns: (samples) => ["write_p50_ms", "write_p99_ms"].map((field) => samples.map((sample) => worst(sample, field))),
  describe: (samples) => `median ${measured(worst(samples.at(-1), "write_p50_ms"))}, p99 ${measured(worst(samples.at(-1), "write_p99_ms"))}`,
};

const HEARTBEATS = {
  title: "Heartbeat round trips by link, p99",
  scale: [0, 3, 6, HEAT_MS.length].map((level) => [level ? `over ${HEAT_MS[level - 1]} ms` : `up to ${HEAT_MS[0]} ms`, opacityOf(level)]),
  lines: [],
  columns: () => [],
  describe: (samples) => Object.entries(samples.at(-1).links).map(([link, trip]) => `${link} ${measured(trip[1])}`).join(", "),
};

function worst(sample, field) {
  const known = Object.values(sample.nodes).map((node) => node[field]).filter((value) => value !== null);
  return known.length ? Math.max(...known) : null;
}

export function makeCharts({ session }) {
  const heat = { ...HEARTBEATS, rows: () => labelsOf(linksOf(samples)), paint: (area) => [drawHeat, markElections].forEach((draw) => draw(area, samples)) };
  const charts = [RATE, WRITES].map((chart) => ({ ...chart, paint: (area) => markElections(area, samples) })).concat(heat);
  const plots = charts.map(makePlot);
  const element = make("div.charts", {}, ...plots.map((plot) => plot.element));
  const marks = make("p.legend.marks", {}, make("span", { "data-kind": "election" }, "election"), make("span", { "data-kind": "leaderless" }, "no leader"));
  const live = keepLive(make("div", {}, marks, element), ASK_MS, ask);
  const redrawAll = () => plots.forEach((plot) => plot.redraw());
  const resized = new ResizeObserver(redrawAll);
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  let samples = [];
  let status = null;
  let began = 0;  // start of the supervisor's clock, in seconds

  function show() {
    if (samples.length < 2) return;
    const times = samples.map((sample) => sample.time);
    charts.forEach((chart, at) => plots[at].show(times, chart.columns(samples), chart.describe(samples)));
  }

  async function ask(isCurrent) {
    if (!status) return;
    if (status.uptime_ms < (samples.at(-1)?.t_ms ?? 0)) samples = [];  // a new supervisor with a new clock
    const seen = samples.at(-1)?.t_ms ?? 0;
    const answer = await session.ask(`/v1/trend?since_ms=${Math.floor(seen)}`);
    const lines = (await answer.text()).split("\n").filter(Boolean).map((line) => JSON.parse(line));
    if (!isCurrent()) return;
    const fresh = lines.filter((sample) => sample.t_ms > seen).map((sample) => ({ ...sample, time: began + sample.t_ms / 1000 }));
    samples = [...samples, ...fresh].filter((sample) => sample.t_ms > status.uptime_ms - KEPT_MS);
    show();
  }

  function redraw(now) {
    if (now === status) return;
    status = now;
    began = (Date.now() - now.uptime_ms) / 1000;
  }

  resized.observe(element);
  scheme.addEventListener("change", redrawAll);
  const close = () => {
    live.close();
    resized.disconnect();
    scheme.removeEventListener("change", redrawAll);
    plots.forEach((plot) => plot.close());
  };
  return { element: live.element, redraw, close };
}

// Links with heartbeats, from bottom to top.
function linksOf(samples) {
  return [...new Set(samples.flatMap((sample) => Object.keys(sample.links)))].sort().reverse();
}

function labelsOf(links) {
  const ends = links.map((link) => link.split(":"));
  const short = shortNames([...new Set(ends.flat())], NAME_CHARS_MAX);
  return ends.map((names) => names.map((name) => short.get(name)).join(" → "));
}

function drawHeat({ context, top, height, x }, samples) {
  const links = linksOf(samples);
  const row = height / Math.max(1, links.length);
  context.fillStyle = colour("--blue");
  samples.forEach((sample, at) => {
    const left = x(samples[at - 1]?.time ?? sample.time - 1);
    for (const [link, [, p99]] of Object.entries(sample.links)) {
      context.globalAlpha = opacityOf(HEAT_MS.filter((bound) => p99 > bound).length);
      context.fillRect(left, top + height - row * (links.indexOf(link) + 1), x(sample.time) - left + 0.5, row - 1);
    }
  });
  context.globalAlpha = 1;
}

function markElections(area, samples) {
  const [red, green] = [colour("--red"), colour("--green")];
  samples.slice(1).forEach((sample, at) => {
    const before = samples[at];
    const [left, right] = [area.x(before.time), area.x(sample.time)];
    if (!sample.leader) {
      area.context.globalAlpha = 0.2;
      drawMark(area, left, red, right - left);
      area.context.globalAlpha = 1;
    } else if (sample.leader !== before.leader || sample.term !== before.term) drawMark(area, right, green, 2);
  });
}
