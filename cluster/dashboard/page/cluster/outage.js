// The supervisor's last outage as a sentence: "n1 killed → n2 elected after 41 ms → writes resume after
// 58 ms, lockd recovers after 1.4 s".

import { make, write } from "../dom.js";
import { duration, milliseconds } from "../format.js";

export function makeOutage({ session }) {
  const [title, story] = [make("span.note"), make("span.story", { role: "status" })];

  function redraw({ last_outage: outage, uptime_ms, connection }) {
    const goesOn = outage && ((outage.of_cluster && outage.resumed_ms === null) || Object.values(outage.services).includes(null));
    const age = outage && duration(uptime_ms - outage.began_ms);
    write(title, !outage ? "" : goesOn ? `Outage for ${age}: ` : `Last outage, ${age} ago: `);
    write(story, outage ? tell(outage) : connection ? `An external etcd. ${session.command("history")} lists its leaders.` : "No outage yet. Kill the leader to see the impact.");
  }

  return { element: make("p.outage", {}, title, story), redraw };
}

function tell({ cause, of_cluster, elected, elected_ms, resumed_ms, services }) {
  const users = [
    of_cluster && (resumed_ms === null ? "no writes" : `writes resume ${after(resumed_ms)}`),
    ...Object.entries(services).map(([name, ms]) => (ms === null ? `${name} is still unavailable` : `${name} recovers ${after(ms)}`)),
  ];
  return [cause, elected && `${elected} elected ${after(elected_ms)}`, users.filter(Boolean).join(", ")].filter(Boolean).join(" → ");
}

const after = (ms) => `after ${ms < 1000 ? milliseconds(ms) : duration(ms)}`;
