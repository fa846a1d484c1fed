// The view "Drills": run a drill, follow its output, open its report.

import { align, make, scroll, section, write } from "../dom.js";
import { count } from "../format.js";
import { keepLive } from "../live.js";
import { reasonOf } from "../session.js";
import { makeReports } from "./reports.js";
import { makeRing } from "../picture/ring.js";

const ASK_MS = 500;
const OUTCOMES = {
  0: "passed",
  10: "over budget",
  11: "a check failed",
  12: "inconclusive",
  13: "aborted",
};

export function open(place, context) {
  const { session, feed, notify } = context;
  const choice = make("select", { "aria-label": "Drill", onchange: explain }, make("option", {}, "loading drills …"));
  const warning = make("p.note");
  const title = make("p.note");
  const run = make("button", { disabled: true }, "Run");
  const stop = make("button", { type: "button", disabled: true, onclick: () => post("/drills/stop") }, "Stop");
  const state = make("p", { role: "status" });
  const output = make("pre", { hidden: true });
  const refusal = make("p.problem");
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
      notify(reasonOf(error), true);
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

  function show({ drills, running, reports: past, older_reports }) {
    const first = !known.length;
    offer(drills);
    if (first && running) choice.value = running.name;
    busy = Boolean(running && !running.over);
    explain();
    stop.disabled = !busy;
    write(state, running ? `${running.name} ${busy ? "is running" : `finished: ${OUTCOMES[running.exit_code] ?? `exit code ${running.exit_code}`}`}` : "");
    const below = output.scrollHeight - output.scrollTop - output.clientHeight < 40;
    output.hidden = !running?.lines.length;
    const cut = running?.earlier_lines ? [`(${count(running.earlier_lines)} earlier lines are left out)`] : [];
    write(output, running ? [...cut, ...running.lines].join("\n") : "");
    if (below) output.scrollTop = output.scrollHeight;
    reports.redraw(past, older_reports);
  }

  // A drill shows nothing about a cluster that was broken before.
  function warn({ health, faults }) {
    const trouble = [...health.reasons.map(({ text }) => text), ...(faults.length ? ["faults are active"] : [])].join("; ");
    write(warning, trouble && !busy ? `A drill needs a healthy cluster: ${trouble}.` : "");
  }

  const about = make("p.note", {}, "A drill injects faults into this cluster under load and reports the impact. Your own drills are the YAML files in ", make("code", {}, "drills"), " under the directory where you ran ", make("code", {}, "conclave dashboard"), ".");
  const controls = make("div", {}, make("form.filter", { onsubmit: start }, choice, run, stop), title, warning, state, scroll("Drill output", output));
  const runner = make("div.split", {}, ring.element, controls);
  const live = keepLive(make("div", {}, section("run", "Run a drill", refusal, about, runner), reports.element), ASK_MS, async (isCurrent) => {
    const document = await (await session.ask("/drills")).json();
    if (isCurrent()) show(document);
  });
  const unsubscribe = feed.subscribe(({ status, actions, isGone }) => {
    const refused = actions?.refused.drill;
    about.hidden = runner.hidden = !status || isGone || Boolean(refused);
    write(refusal, refused ? reasonOf(refused) : "");
    if (runner.hidden) return;
    ring.redraw(status);
    warn(status);
  });

  place.append(live.element);
  return () => {
    unsubscribe();
    live.close();
  };
}

// What the server calls a drill.
const idOf = (drill) => drill.file ?? drill.name;
