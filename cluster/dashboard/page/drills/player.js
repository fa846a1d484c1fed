// Plays a recorded run step by step: the state of each node, its log, and the messages between nodes.
//
// The position in the list of steps is the time; messages move between two steps. The state at a
// position is computed from all steps before it, which is fast enough for dragging the slider.

import { align, draw, make, scroll, section, write } from "../dom.js";
import { count, sinceBegin } from "../format.js";
import { faultOf } from "../picture/link_state.js";
import { arrange, makeLink, makeNode, makeProgram, showLink, showNode, showProgram } from "../picture/shapes.js";

const SPEEDS = [0.5, 1, 2, 5, 20]; // steps a second
const NEAR = 9;  // steps listed before and after the current one
const DOTS_MAX = 200;
const NODE_NAME = /^n\d+$/; // of a node that the simulator adds during a run
const GOOD = new Set(["running", "available"]);

// Show a run at its first step; returns a function that stops it.
export function play(place, replay) {
  const { steps, messages, title, note = "" } = replay;
  const names = namesOf(replay);
  const picture = arrange(names.nodes, names.programs);
  const [links, dots, nodes, programs] = [draw("g"), draw("g.dots"), draw("g"), draw("g")];
  const ring = draw("svg.ring", { viewBox: picture.viewBox, role: "img" }, links, nodes, programs, dots);
  const logs = make("tbody");
  const list = make("ol.events.steps");
  const slider = make("input.time", { type: "range", min: 0, max: steps.length - 1, step: "any", value: 0, "aria-label": "Step", oninput: () => show(Number(slider.value)) });
  const speed = make("select", { "aria-label": "Speed" }, SPEEDS.map((value) => make("option", { selected: value === 1, value }, `${value} ${value === 1 ? "step" : "steps"} per second`)));
  const button = make("button.play", { type: "button", onclick: () => (timer ? pause() : start()) }, "Play");
  const where = make("output");
  let [position, timer, before] = [0, 0, 0];

  function show(next) {
    position = Math.min(Math.max(0, next), steps.length - 1);
    slider.value = position;
    skip.disabled = nextElection() === undefined;
    skip.title = skip.disabled ? "No election follows" : "";
    const step = Math.floor(position);
    const { states, votes, cut } = stateAt(steps, step);
    const now = names.nodes.map((name) => ({ ...nodeOf(name, states.get(name)), vote: votes.get(name) }));
    const flying = messages.filter((message) => message.sent <= position && position < (message.arrived ?? message.sent + 1));
    write(where, `step ${count(step)} of ${count(steps.length - 1)}, ${sinceBegin(steps[step].at_ms)}${flying.length > DOTS_MAX ? `; ${DOTS_MAX} of ${count(flying.length)} messages are drawn` : ""}`);
    align(nodes, now, (node) => node.name, makeNode, (group, node) => showNode(group, node, picture));
    align(programs, names.programs, (name) => name, makeProgram, (group, name) => showProgram(group, programOf(name, states.get(name)), picture));
    align(links, pairsOf(cut), ({ key }) => key, makeLink, (group, pair) => showLink(group, pair, picture));
    align(dots, flying.slice(-DOTS_MAX), (message) => `${messages.indexOf(message)}`, makeDot, (group, message) => move(group, message, position, picture));
    align(logs, now, (node) => node.name, makeLog, showLog);
    align(list, around(steps, step), ({ at }) => `${at}`, makeStep, (item, { at }) => item.toggleAttribute("aria-current", at === step));
    ring.setAttribute("aria-label", `${steps[step].node ?? ""} ${steps[step].text}`);
  }

  const makeStep = ({ at, at_ms, node, text }) =>
    make("li", { title: text }, make("time", {}, sinceBegin(at_ms)), make("button.plain", { type: "button", onclick: () => show(at) }, node || "cluster"), make("span.facts", {}, text));

  function frame(time) {
    show(position + ((time - before) / 1000) * Number(speed.value));
    before = time;
    if (position >= steps.length - 1) pause();
    else timer = requestAnimationFrame(frame);
  }
  function start() {
    if (position >= steps.length - 1) position = 0;
    before = performance.now();
    timer = requestAnimationFrame(frame);
    write(button, "Pause");
  }
  function pause() {
    cancelAnimationFrame(timer);
    timer = 0;
    write(button, "Play");
  }
  const go = (text, target) => make("button", { type: "button", onclick: () => (pause(), show(target())) }, text);
  const elections = electionsOf(steps);
  const nextElection = () => elections.find((at) => at > position);
  const skip = go("Next election", nextElection);

  place.replaceChildren(
    make("h2", {}, title),
    make("div.filter", {}, button, go("Step back", () => Math.ceil(position) - 1), go("Step forward", () => Math.floor(position) + 1), skip, speed, where),
    slider,
    make("p.note", {}, note),
    make("div.split", {}, make("div", {}, ring, scroll("Logs", make("table", {}, logs))), section("steps", "Steps", list)),
  );
  show(0);
  return pause;
}

// Nodes, and everything else that has events or cut links: services and clients.
function namesOf({ nodes, services = [], steps }) {
  const ends = steps.flatMap((step) => step.cut ?? []).flatMap((link) => link.split(":"));
  const all = [...new Set([...nodes, ...services, ...ends])];
  const isNode = (name) => nodes.includes(name) || NODE_NAME.test(name);
  return { nodes: all.filter(isNode), programs: all.filter((name) => !isNode(name)) };
}

// The steps at which elections begin, one for each term that has a candidate or a leader. An election begins
// with the pre-vote of its first candidate. A pre-vote that fails starts no term, and is no election.
function electionsOf(steps) {
  const [begins, terms, termOf, campaigns] = [[], new Set(), new Map(), new Map()];
  steps.forEach(({ node, state, at_ms }, at) => {
    if (!state) return;
    const { role, term = termOf.get(node) } = state;
    const isStanding = role === "leader" || (role === "candidate" && term > (termOf.get(node) ?? 0));
    if (isStanding && !terms.has(term)) {
      const isFirstLeader = role === "leader" && at_ms === steps[0].at_ms;
      if (!isFirstLeader) begins.push(campaigns.get(node) ?? at);
      terms.add(term);
      campaigns.clear();
    }
    if (role !== "candidate" || isStanding) campaigns.delete(node);
    else if (!campaigns.has(node)) campaigns.set(node, at);
    termOf.set(node, term);
  });
  return begins;
}

// The states and the last votes after a step by name, and the links that were cut. What the first moment
// tells of a node is known from the beginning.
function stateAt(steps, last) {
  const begin = steps.filter(({ at_ms, state }) => state && at_ms === steps[0].at_ms);
  const states = new Map(begin.reverse().map(({ node, state }) => [node, state]));
  const votes = new Map();
  let cut = [];
  for (const { node, state, vote, cut: links } of steps.slice(0, last + 1)) {
    if (state) states.set(node, { ...states.get(node), ...state });
    if (vote) votes.set(node, vote);
    if (links) cut = links;
  }
  return { states, votes, cut };
}

function nodeOf(name, state = { role: "unknown" }) {
  const ended = state.role === "down" || state.role === "paused";
  return { name, ...state, state: ended ? state.role : "running" };
}

function programOf(name, state) {
  return { name, words: state?.role ?? "", kind: state ? (GOOD.has(state.role) ? "good" : "bad") : "" };
}

// The steps around one, always equally many, so that the current one stays in view.
function around(steps, step) {
  const first = Math.max(0, Math.min(step - NEAR, steps.length - 2 * NEAR - 1));
  return steps.slice(first, first + 2 * NEAR + 1).map((each, at) => ({ ...each, at: first + at }));
}

// One line for both directions of a link.
function pairsOf(cut) {
  return [...new Set(cut.map((link) => link.split(":").sort().join(":")))].map((key) => {
    const [one, other] = key.split(":");
    const directions = [key, `${other}:${one}`].filter((link) => cut.includes(link));
    const fault = faultOf(directions.map((link) => [link, "cut"]));
    return { key, one, other, ...fault, title: `${one} and ${other}: ${fault.label}` };
  });
}

function makeDot({ text, arrived }) {
  return draw("g", { "data-kind": arrived === undefined ? "lost" : "" }, draw("circle", { r: 4 }), draw("text", { y: -7 }, text.split(/[(;]/)[0]), draw("title", {}, text));
}

// A lost message disappears half-way.
function move(group, { sender, to, sent, arrived }, position, { places }) {
  const share = arrived === undefined ? (position - sent) / 2 : (position - sent) / (arrived - sent);
  const [[x1, y1], [x2, y2]] = [places.get(sender), places.get(to)];
  group.setAttribute("transform", `translate(${x1 + (x2 - x1) * share} ${y1 + (y2 - y1) * share})`);
}

function makeLog({ name }) {
  return make("tr", {}, make("th", { scope: "row" }, name), make("td"), make("td.entries"));
}

// Entries have the colour of their term, and a frame once they are known to be committed.
function showLog(row, { role, term, commit, vote, log = [] }) {
  const voted = vote && vote[1] === term ? `, voted for ${vote[0]}` : "";
  write(row.cells[1], term === undefined ? role : `${role}, term ${term}${voted}`);
  align(row.cells[2], log, ([index, term]) => `${index}.${term}`, ([index, term]) => {
    const entry = make("span", { title: `entry ${index} of term ${term}` }, `${index}`);
    entry.style.setProperty("--term", (term * 67) % 360);
    return entry;
  }, (entry, [index]) => entry.classList.toggle("committed", index <= (commit ?? 0)));
}
