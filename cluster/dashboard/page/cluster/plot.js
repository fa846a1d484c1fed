// A chart over time on a canvas, with axes and a legend. All charts of the page mark the time under the
// pointer, and their legends show the values of that time.
//
// makePlot takes the definition of a chart:
//   title
//   lines         [label, colour, format] for each column of values
//   scale         optional: [label, opacity] for the legend of a heat map
//   rows()        optional: names of horizontal bands, from the bottom, instead of an axis of numbers
//   paint(area)   optional: draws behind the lines; `area.x` converts a time to a position

import { make, write } from "../dom.js";
import { clockSeconds, count } from "../format.js";

const HEIGHT_MIN = 150;
const ROW = 14; // the least height of a band, which its name needs
const LEFT_MIN = 72;
const RIGHT = 6;
const TOP = 6;
const BOTTOM = 20;
const SHOWN_MIN_S = 60;
const TIME_STEPS_S = [5, 10, 15, 30, 60, 120, 300];
const TIME_WIDTH = 80; // of a time below the axis, with its margin
const VALUES = 5; // at most this many numbers on the axis

const drawings = new Set();
let pointed = null; // the time under the pointer

export function makePlot({ title, lines, scale = [], rows, paint = () => {} }) {
  const canvas = make("canvas", { role: "img", onpointermove: (event) => point(timeAt(event.offsetX)), onpointerleave: () => point(null) });
  const moment = make("span");
  const values = lines.map(([label, name]) => makeKey("span.line", label, `var(${name})`, 1));
  const legend = make("p.values", {}, moment, values, scale.map(([label, opacity]) => makeKey("span.area", label, "var(--blue)", opacity)));
  const element = make("figure", {}, make("figcaption", {}, title), canvas, legend);
  let times = [];
  let columns = [];
  let left = LEFT_MIN;

  function show(newTimes, newColumns, description) {
    times = newTimes;
    columns = newColumns;
    canvas.setAttribute("aria-label", `${title}: ${description}`);
    redraw();
  }

  const first = () => Math.min(times[0], times.at(-1) - SHOWN_MIN_S);
  const innerWidth = () => element.clientWidth - left - RIGHT;
  const timeAt = (x) => first() + ((x - left) / innerWidth()) * (times.at(-1) - first());

  function redraw() {
    const names = rows?.();
    const context = canvas.getContext("2d");
    const font = (context.font = `12px ${getComputedStyle(element).fontFamily}`);
    const widest = Math.max(0, ...(names ?? []).map((name) => context.measureText(name).width));
    left = Math.max(LEFT_MIN, Math.min(widest + 10, element.clientWidth / 2));
    if (times.length < 2 || innerWidth() <= 0) return;
    const [width, height] = [innerWidth(), Math.max(HEIGHT_MIN - TOP - BOTTOM, ROW * (names?.length ?? 0))];
    const top = names ? Math.max(1, names.length) : 1.1 * Math.max(1, ...columns.flat());
    const begin = first();
    canvas.width = element.clientWidth * devicePixelRatio;
    canvas.height = (TOP + height + BOTTOM) * devicePixelRatio;
    canvas.style.height = `${TOP + height + BOTTOM}px`;
    context.scale(devicePixelRatio, devicePixelRatio);
    context.font = font; // a change of the size resets it
    const area = {
      context,
      left,
      top: TOP,
      height,
      x: (time) => left + ((time - begin) / (times.at(-1) - begin)) * width,
      y: (value) => TOP + height - (value / top) * height,
    };
    paint(area);
    drawValues(area, width, names ? names.map((name, row) => [row + 0.5, name]) : numbers(top), !names);
    drawTimes(area, width, begin, times.at(-1));
    lines.forEach(([, name], at) => drawLine(area, colour(name), times, columns[at]));
    const at = pointed === null ? times.length - 1 : nearest(times, pointed);
    if (pointed !== null) drawMark(area, area.x(times[at]), colour("--muted"), 1);
    write(moment, lines.length ? clockSeconds(times[at] * 1000) : "");
    lines.forEach(([label, , format], line) => write(values[line], `${label} ${format(columns[line][at])}`));
  }

  drawings.add(redraw);
  return { element, show, redraw, close: () => drawings.delete(redraw) };
}

// A vertical mark, such as an election.
export function drawMark({ context, top, height }, x, style, width) {
  context.fillStyle = style;
  context.fillRect(x, top, width, height);
}

// The browser has to resolve light-dark(), because a canvas only accepts plain colours.
export function colour(name) {
  const probe = make("span", { hidden: true });
  probe.style.color = `var(${name})`;
  document.body.append(probe);
  const found = getComputedStyle(probe).color;
  probe.remove();
  return found;
}

function point(time) {
  pointed = time;
  for (const redraw of drawings) redraw();
}

function nearest(times, time) {
  const after = times.findIndex((each) => each >= time);
  if (after < 1) return after === 0 ? 0 : times.length - 1;
  return times[after] - time < time - times[after - 1] ? after : after - 1;
}

// Round numbers from 0 to `top`, with their texts.
function numbers(top) {
  const size = 10 ** Math.floor(Math.log10(top / VALUES));
  const step = [1, 2, 5, 10].map((each) => each * size).find((each) => top / each <= VALUES);
  return Array.from({ length: Math.floor(top / step) + 1 }, (_, at) => [at * step, count(at * step)]);
}

function drawValues({ context, left, y }, width, labels, withGrid) {
  const [muted, line] = [colour("--muted"), colour("--line")];
  context.textAlign = "right";
  context.textBaseline = "middle";
  for (const [value, text] of labels) {
    context.fillStyle = muted;
    context.fillText(text, left - 8, y(value), left - 8);
    context.fillStyle = line;
    if (withGrid) context.fillRect(left, Math.round(y(value)), width, 1);
  }
}

function drawTimes({ context, left, height, x }, width, begin, end) {
  const fits = (step) => (step * width) / (end - begin) >= TIME_WIDTH;
  const step = TIME_STEPS_S.find(fits) ?? TIME_STEPS_S.at(-1);
  context.textAlign = "center";
  context.textBaseline = "bottom";
  context.fillStyle = colour("--muted");
  for (let time = Math.ceil(begin / step) * step; time <= end; time += step) {
    if (x(time) + TIME_WIDTH / 2 < left + width + RIGHT) context.fillText(clockSeconds(time * 1000), x(time), TOP + height + BOTTOM);
  }
}

// A missing value interrupts the line.
function drawLine({ context, x, y }, style, times, values) {
  context.strokeStyle = style;
  context.lineWidth = 1.5;
  context.beginPath();
  values.forEach((value, at) => {
    if (value === null) return;
    if (at === 0 || values[at - 1] === null) context.moveTo(x(times[at]), y(value));
    else context.lineTo(x(times[at]), y(value));
  });
  context.stroke();
}

// An entry of the legend. The style sheet draws its sample.
function makeKey(kind, label, color, opacity) {
  const key = make(kind, {}, label);
  key.style.setProperty("--sample", color);
  key.style.setProperty("--opacity", opacity);
  return key;
}
