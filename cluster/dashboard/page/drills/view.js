// The view "Drills": run a drill, follow its output, open its report.

import { align, make, repeat, scroll, section, write } from "../dom.js";
import { makeReports } from "./reports.js";
import { makeRing } from "../picture/ring.js";

const ASK_MS = 500;
const OUTCOMES = {
  0: "passed",
  10: "budget exceeded",
  11: "a check failed",
  12: "inconclusive",
  13: "aborted",
};

export function open(place, context) {
  const { session, feed, notify } = context;
  const choice = make("select", { "aria-label": "Drill", onchange: explain }, make("option", {}, "loading drills …"));
  const warning = make("p.note");
  const title = make("p.note");
  const run = make("button", {}, "Run");
  const stop = make("button", { type: "button", onclick: () => post("/drills/stop") }, "Stop");
  const state = make("p", { role: "status" });
  const output = make("pre");
  const [ring, reports] = [makeRing(), makeReports(context)];
  let known = [];
  let busy = false;

  const start = (event) => {
    event.preventDefault();
    post("/drills", { name: choice.value });
  };

  async function post(path, body = {}) {
    try {
      show(await (await session.ask(path, { method: "POST", body: JSON.stringify(body) })).json());
    } catch (error) {
      notify(`${error.message} ${error.hint ?? ""}`, true);
    }
  }

  function explain() {
    const chosen = known.find((drill) => idOf(drill) === choice.value);
    write(title, chosen?.error ?? chosen?.title ?? "");
    title.dataset.kind = chosen?.error ? "bad" : "";
    run.disabled = busy || !chosen || Boolean(chosen.error);
  }

  function offer(drills) {
    known = drills;
    const groups = [["Your drills", drills.filter((drill) => drill.file)], ["Built-in drills", drills.filter((drill) => !drill.file)]];
    align(choice, groups.filter(([, members]) => members.length), ([label]) => label, ([label]) => make("optgroup", { label }), (group, [, members]) =>
      align(group, members, idOf, (drill) => make("option", { value: idOf(drill) }), (option, drill) => write(option, drill.name)),
    );
  }

  function show({ drills, running, reports: past }) {
    const first = !known.length;
    offer(drills);
    if (first && running) choice.value = running.name;
    busy = Boolean(running && !running.over);
    explain();
    stop.hidden = !busy;
    write(state, running ? `${running.name} ${busy ? "is running" : `finished: ${OUTCOMES[running.exit_code] ?? `exit code ${running.exit_code}`}`}` : "");
    const below = output.scrollHeight - output.scrollTop - output.clientHeight < 40;
    output.hidden = !running?.lines.length;
    write(output, running ? running.lines.join("\n") : "");
    if (below) output.scrollTop = output.scrollHeight;
    reports.redraw(past);
  }

  // A drill shows nothing about a cluster that was broken before.
  function warn({ nodes, faults }) {
    const down = nodes.filter((node) => node.state !== "running").map((node) => `${node.name} is ${node.state}`);
    const trouble = [...down, ...(faults.length ? ["faults are active"] : [])].join(", ");
    write(warning, trouble && !busy ? `First start all nodes and heal all faults: ${trouble}.` : "");
  }

  const unsubscribe = feed.subscribe(({ status }) => {
    if (!status) return;
    ring.redraw(status);
    warn(status);
  });
  const ask = async () => show(await (await session.ask("/drills")).json());
  const stopAsking = repeat(ASK_MS, ask, (error) => notify(error.message, true));

  place.append(
    section(
      "run",
      "Run a drill",
      make("p.note", {}, "A drill injects faults into this cluster under load and reports the impact. Your own drills are the YAML files in ", make("code", {}, "drills"), " under the directory where you ran ", make("code", {}, "conclave dashboard"), "."),
      make("div.split", {}, ring.element, make("div", {}, make("form.filter", { onsubmit: start }, choice, run, stop), title, warning, state, scroll("Drill output", output))),
    ),
    reports.element,
  );
  return () => {
    unsubscribe();
    stopAsking();
  };
}

// What the server calls a drill.
const idOf = (drill) => drill.file ?? drill.name;
