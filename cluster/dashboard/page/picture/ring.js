// The picture of the cluster: nodes, services, and the state of their links.
//
// Links between nodes are always shown. Services and clients can reach every node, so their links are
// shown only while they have a fault.

import { isUnseen } from "../contact.js";
import { align, draw } from "../dom.js";
import { measured } from "../format.js";
import { CLIENT, faultOf, faultyLinks, heartbeats } from "./link_state.js";
import { faultsOf } from "../cluster/faults.js";
import { describeService } from "../cluster/services.js";
import { arrange, makeLink, makeNode, makeProgram, showLink, showNode, showProgram } from "./shapes.js";

export function makeRing() {
  const [lines, nodes, programs] = [draw("g"), draw("g"), draw("g")];
  const element = draw("svg.ring", { role: "img" }, lines, nodes, programs);

  // `isolated` is as in the permitted actions.
  function redraw(status, isolated = {}) {
    const beside = programsOf(status);
    const links = linksOf(status, isolated);
    const picture = arrange(status.nodes.map((node) => node.name), beside.map((program) => program.name));
    element.setAttribute("viewBox", picture.viewBox);
    align(nodes, status.nodes, (node) => node.name, makeNode, (group, node) => showNode(group, node, picture, faultsOf(status, node.name, isolated).map((fault) => fault.text)));
    align(programs, beside, (program) => program.name, makeProgram, (group, program) => showProgram(group, program, picture));
    align(lines, links, (link) => `${link.one}:${link.other}`, makeLink, (group, link) => showLink(group, link, picture));
    element.setAttribute("aria-label", describe(status, beside));
  }

  return { element, redraw };
}

// The services, and whatever else is the end of a faulty link.
function programsOf({ nodes, services, faults, uptime_ms }) {
  const known = new Set([...nodes, ...services].map((row) => row.name));
  const ends = [...faultyLinks({ faults }).keys()].flatMap((target) => target.split(":"));
  const others = [...new Set(ends)].filter((end) => !known.has(end));
  return [
    ...services.map((service) => ({ name: service.name, ...describeService(service, uptime_ms) })),
    ...others.map((name) => ({ name, words: name === CLIENT ? "all clients" : "", kind: "" })),
  ];
}

// One line for both directions of a link. An isolated node has one label for all of its links.
function linksOf(status, isolated) {
  const names = status.nodes.map((node) => node.name);
  const [faults, trips] = [faultyLinks(status), heartbeats(status)];
  const between = names.flatMap((one, at) => names.slice(at + 1).map((other) => `${one}:${other}`));
  const beside = [...faults.keys()].map((target) => target.split(":")).filter((ends) => !ends.every((end) => names.includes(end)));
  return [...new Set([...between, ...beside.map((ends) => ends.sort().join(":"))])].map((key) => {
    const [one, other] = key.split(":");
    const targets = [key, `${other}:${one}`];
    const wrong = targets.filter((target) => faults.has(target)).map((target) => [target, faults.get(target)]);
    const trip = targets.map((target) => trips.get(target)).find(Boolean);
    const state = wrong.length ? faultOf(wrong) : trip ? { kind: "heartbeat", label: measured(trip.p50_ms) } : { kind: "quiet", label: "" };
    const isAtNode = state.kind === "cut" && names.includes(one) && names.includes(other) && [one, other].some((end) => Object.hasOwn(isolated, end));
    return { one, other, ...state, label: isAtNode ? "" : state.label, title: `${one} and ${other}: ${state.label || "no heartbeats"}` };
  });
}

function describe(status, programs) {
  const { leader, nodes, faults } = status;
  const down = nodes.filter((node) => node.state !== "running").map((node) => `${node.name} is ${node.state}`);
  return [
    leader ? `${leader} is the leader of ${nodes.length} nodes` : isUnseen(status) ? "leader unknown" : "no leader",
    ...down,
    ...programs.map(({ name, words }) => `${name}: ${words}`),
    ...faults.map((fault) => `${fault.target}: ${fault.text}`),
  ].join("; ");
}
