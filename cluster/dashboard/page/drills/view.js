// The view "Drills": run a drill, follow its output, open its report.

import { align, make, scroll, section, write } from "../dom.js";
import { count } from "../format.js";
import { keepLive } from "../live.js";
import { reasonOf } from "../session.js";
import { makeReports, outcomeOf } from "./reports.js";
import { makeRing } from "../picture/ring.js";

const ASK_MS = 500;

export function open(place, context) {
  const { session, feed, notify } = context;
  const choice = make("select", { "aria-label": "Drill", onchange: explain }, make("option", {}, "loading drills …"));
  const warning = make("p.note");
  const title = make("p.note");
  const run = make("button", { disabled: true }, "Run");
  const stop = make("button", { type: "button", disabled: true, onclick: () => post("/drills/stop") }, "Stop");
  const state = make("p", { role: "status" });
  const openReport = make("button", { type: "button", hidden: true, onclick: () => reports.open(last.report) }, "Open the report");
  const [about, folderProblem, elsewhere] = [make("p.note"), make("p.problem"), make("p.elsewhere", { hidden: true })];
  const output = make("pre", { hidden: true });
  const refusal = make("p.problem");
  const [ring, reports] = [makeRing(), makeReports(context)];
  let known = [];
  let last = null; // the run that this page has started last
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
    live.refresh(); // a response to an earlier request must not replace this one
  }

  function explain() {
    const chosen = known.find((drill) => idOf(drill) === choice.value);
    write(title, chosen?.error ?? chosen?.title ?? "");
    title.dataset.kind = chosen?.error ? "bad" : "";
    run.disabled = busy || !chosen || Boolean(chosen.error);
    const isElsewhere = Boolean((busy ? last : chosen)?.own_cluster);
    elsewhere.hidden = !isElsewhere;
    picture.hidden = warning.hidden = isElsewhere;
  }

  function offer(drills) {
    known = drills;
    const groups = [["Your drills", drills.filter((drill) => drill.file)], ["Built-in drills", drills.filter((drill) => !drill.file)]];
    align(choice, groups.filter(([, members]) => members.length), ([label]) => label, ([label]) => make("optgroup", { label }), (group, [, members]) =>
      align(group, members, idOf, (drill) => make("option", { value: idOf(drill) }), (option, drill) => write(option, drill.name)),
    );
  }

  function show({ cluster, drills, folder, folder_problem, running, reports: past, older_reports }) {
    const first = !known.length;
    offer(drills);
    if (first && running) choice.value = running.name;
    last = running;
    busy = running?.state === "running" || running?.state === "stopping";
    explain();
    stop.disabled = running?.state !== "running";
    openReport.hidden = !running?.report;
    write(about, `A drill injects faults under load and reports the impact. Your own drills are the YAML files in ${folder ?? `the directory that you name with ${session.command("dashboard --drills DIRECTORY")}`}.`);
    write(folderProblem, folder_problem ? `Your drills are not listed. ${folder_problem}` : "");
    write(elsewhere, `This drill starts its own temporary cluster, which is not shown here. Cluster ${cluster} is not affected.`);
    write(state, running ? describe(running, past.find((report) => report.run === running.report)) : "");
    const below = output.scrollHeight - output.scrollTop - output.clientHeight < 40;
    output.hidden = !running?.lines.length;
    const cut = running?.earlier_lines ? [`(${count(running.earlier_lines)} earlier lines are left out)`] : [];
    write(output, running ? [...cut, ...running.lines].join("\n") : "");
    if (below) output.scrollTop = output.scrollHeight;
    reports.redraw(past, older_reports, cluster);
  }

  // A drill shows nothing about a cluster that was broken before.
  function warn({ health, faults }) {
    const trouble = [...health.reasons.map(({ text }) => text), ...(faults.length ? ["faults are active"] : [])].join("; ");
    write(warning, trouble && !busy ? `A drill needs a healthy cluster: ${trouble}.` : "");
  }

  const controls = make("div", {}, make("form.filter", { onsubmit: start }, choice, run, stop, openReport), title, warning, state, scroll("Drill output", output));
  const picture = make("div", {}, ring.element);
  const runner = make("div.split", {}, make("div", {}, picture, elsewhere), controls);
  const live = keepLive(make("div", {}, section("run", "Run a drill", refusal, about, folderProblem, runner), reports.element), ASK_MS, async (isCurrent) => {
    const document = await (await session.ask("/drills")).json();
    if (isCurrent()) show(document);
  }, 0);
  const unsubscribe = feed.subscribe(({ status, actions, isGone }) => {
    const refused = actions?.refused.drill;
    about.hidden = folderProblem.hidden = runner.hidden = !status || isGone || Boolean(refused);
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

function describe({ name, state, own_cluster }, report) {
  const subject = own_cluster ? `On its own cluster, ${name}` : name;
  if (state === "running") return `${subject} is running`;
  if (state === "stopping") return `${subject} is stopping: it undoes its faults and writes its report`;
  if (state === "finished") return `${subject} finished: ${report ? outcomeOf(report) : "it could not run, and its output says why"}`;
  if (!report) return `${subject} stopped before it had anything to report`;
  return `${subject} stopped${report.outcome === "aborted" ? "" : `: ${outcomeOf(report)}`}`;
}

// What the server calls a drill.
const idOf = (drill) => drill.file ?? drill.name;
