// The view "Replay": choose a recorded run, and play it.
//
// A run is that of a drill on this cluster (#/replay?run=…), or a file from the simulator.

import { make } from "../dom.js";
import { dateAndClock } from "../format.js";
import { play } from "./player.js";
import { olderText, replayOf } from "./reports.js";

const NO_CHOICE = "#/replay";

export function open(place, { session, notify }) {
  const run = new URLSearchParams(location.hash.split("?")[1]).get("run");
  const body = make("div");
  const choice = make("select", { "aria-label": "Recorded drill", onchange: () => (location.hash = choice.value) });
  const file = make("input", { type: "file", accept: ".json", "aria-label": "A replay", onchange: () => read(() => file.files[0].text()) });
  let stop = () => {};

  async function read(load) {
    try {
      const replay = JSON.parse(await load());
      if (replay.schema !== "conclave/replay.v1") throw new Error("this file is not a replay");
      if (!replay.steps.length) throw new Error("nothing was recorded in this run");
      stop();
      stop = play(body, replay);
    } catch (error) {
      notify(error.message, true);
    }
  }

  async function offer() {
    const { reports, older_reports } = await (await session.ask("/drills")).json();
    const options = reports.map((report) => make("option", { value: replayOf(report), selected: report.run === run }, `${dateAndClock(report.began)} ${report.name}`));
    choice.replaceChildren(make("option", { value: NO_CHOICE }, reports.length ? "choose a drill" : "no drill has run yet"), ...options);
    if (older_reports) choice.append(make("option", { disabled: true }, olderText(older_reports, session)));
  }

  offer().catch((error) => notify(error.message, true));
  if (run) read(async () => (await session.ask(`/drills/reports/${encodeURIComponent(run)}/replay.json`)).text());
  place.append(
    make("p.filter.source", {}, make("label", {}, "Recorded drill ", choice), make("label", {}, "or a simulator file ", file)),
    body,
  );
  return () => stop();
}
