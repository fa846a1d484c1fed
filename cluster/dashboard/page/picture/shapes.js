// The shapes of the picture: nodes on a circle, programs in rows below, and links between them.

import { draw, write } from "../dom.js";
import { shortNames } from "../format.js";

const [WIDTH, NODE, ROW, GAP] = [340, 24, 40, 8];
const COLUMNS_MAX = 3;
const NAME_CHARACTERS_MAX = 14;
const FAULT_CHARACTERS = 19;
const [RADIUS_MIN, RADIUS_PER_NODE] = [108, 8];
const [NAME_CHARACTER, WORDS_CHARACTER] = [7, 4.6]; // average widths
const LONG_NAME_CHARACTER = 7.4;

// A picture with these names. `places` has the position of each.
export function arrange(nodes, programs) {
  const radius = nodes.length > 1 ? Math.max(RADIUS_MIN, RADIUS_PER_NODE * nodes.length) : 0;
  const places = new Map(
    nodes.map((name, at) => {
      const angle = (2 * Math.PI * at) / nodes.length - Math.PI / 2;
      return [name, [WIDTH / 2 + radius * Math.cos(angle), NODE + GAP + radius * (1 + Math.sin(angle))]];
    }),
  );
  const bottom = Math.max(0, ...[...places.values()].map(([, y]) => y)) + NODE + 2 * GAP;
  const columns = Math.min(programs.length, COLUMNS_MAX);
  programs.forEach((name, at) => {
    const row = Math.floor(at / columns);
    places.set(name, [((at % columns) + 0.5) * (WIDTH / columns), bottom + 3 * GAP + (row + 0.5) * ROW]);
  });
  const rows = Math.ceil(programs.length / (columns || 1));
  const height = bottom + (rows && 3 * GAP + rows * ROW);
  const apart = nodes.length > 1 ? 2 * radius * Math.sin(Math.PI / nodes.length) : WIDTH;
  const labels = shortNames(nodes, Math.max(6, Math.min(NAME_CHARACTERS_MAX, Math.floor((apart - 2 * GAP) / LONG_NAME_CHARACTER))));
  return { places, labels, programs: new Set(programs), viewBox: `0 0 ${WIDTH} ${Math.ceil(height)}`, boxWidth: Math.min(200, WIDTH / (columns || 1) - GAP) };
}

export function makeNode() {
  return draw("g.node", {}, draw("rect", { y: -NODE, height: 2 * NODE, rx: NODE }), draw("text.name", { y: -1 }), draw("text.term", { y: 11 }), draw("text.fault", { y: NODE + 12 }), draw("title"));
}

// `faults` are the descriptions of the node's own.
export function showNode(group, { name, role, state, term }, { places, labels }, faults = []) {
  const label = labels.get(name);
  const width = Math.max(2 * NODE, label.length * LONG_NAME_CHARACTER + 1.5 * GAP); // a circle, unless the name is long
  group.children[0].setAttribute("x", -width / 2);
  group.children[0].setAttribute("width", width);
  write(group.children[1], label);
  group.toggleAttribute("data-long", width > 2 * NODE);
  group.toggleAttribute("data-faulty", faults.length > 0);
  group.setAttribute("transform", `translate(${places.get(name).join(" ")})`);
  group.dataset.role = role;
  group.dataset.state = state;
  write(group.children[2], state === "running" ? `term ${term ?? "-"}` : state);
  write(group.children[3], shorten(faults.join(", "), FAULT_CHARACTERS));
  write(group.children[4], [name, ...faults].join(", "));
}

export function makeProgram() {
  return draw("g.program", {}, draw("rect", { y: 4 - ROW / 2, height: ROW - 8, rx: 6 }), draw("text.name", { y: -2 }), draw("text.term", { y: 11 }), draw("title"));
}

// `kind` is good, bad, or empty for unknown.
export function showProgram(group, { name, words, kind }, { places, boxWidth }) {
  group.setAttribute("transform", `translate(${places.get(name).join(" ")})`);
  group.dataset.kind = kind;
  const [box, title, state, whole] = group.children;
  box.setAttribute("x", -boxWidth / 2);
  box.setAttribute("width", boxWidth);
  write(title, shorten(name, boxWidth / NAME_CHARACTER));
  write(state, shorten(words, boxWidth / WORDS_CHARACTER));
  write(whole, `${name}: ${words}`);
}

function shorten(text, characters) {
  const kept = Math.floor(characters);
  return text.length > kept ? `${text.slice(0, kept - 1)}…` : text;
}

export function makeLink() {
  return draw("g.link", {}, draw("line"), draw("text"), draw("title"));
}

// `kind` is cut, impaired, heartbeat or quiet.
export function showLink(group, { one, other, kind, label, title }, { places, programs }) {
  const [[x1, y1], [x2, y2]] = [places.get(one), places.get(other)];
  const [line, text, whole] = group.children;
  for (const [name, value] of Object.entries({ x1, y1, x2, y2 })) line.setAttribute(name, value);
  // Links from programs to the lowest nodes cross in the middle. Their labels are beside the program.
  const low = Math.abs(y1 - y2) < RADIUS_MIN;
  const share = low && programs.has(one) ? 0.3 : low && programs.has(other) ? 0.7 : 0.5;
  text.setAttribute("x", x1 + (x2 - x1) * share);
  text.setAttribute("y", y1 + (y2 - y1) * share - 5);
  group.dataset.kind = kind;
  write(text, label);
  write(whole, title);
}
