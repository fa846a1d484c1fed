// The supervisor's last outage as a sentence: "n1 killed → n2 elected after 41 ms → writes resume after
// 58 ms. Meanwhile, lockd recovers after 1.4 s".
//
// An arrow means "caused", so only a cause that the supervisor has established gets one.

import { make, write } from "../dom.js";
import { duration, measured } from "../format.js";

export function makeOutage({ session }) {
  const [title, story] = [make("span.note"), make("span.story", { role: "status" })];
  const element = make("p.outage", {}, title, story);

  function redraw({ last_outage: outage, uptime_ms }) {
    const goesOn = outage && ((outage.of_cluster && outage.resumed_ms === null) || Object.values(outage.services).includes(null));
    const age = outage && duration(uptime_ms - outage.began_ms);
    const none = outage === null ? "No outage since the supervisor started." : `Outages of an external etcd are not timed. ${session.command("history")} lists its leaders.`;
    write(title, !outage ? none : goesOn ? `Outage for ${age}: ` : `Last outage, ${age} ago: `);
    element.toggleAttribute("data-goes-on", Boolean(goesOn));
    write(story, outage ? tell(outage) : "");
  }

  return { element, redraw };
}

function tell({ cause, established, of_cluster, elected, elected_ms, resumed_ms, services }) {
  const probes = Object.entries(services).map(([name, ms]) => `${name} ${ms === null ? "is still unavailable" : `recovers ${after(ms)}`}`);
  const writes = resumed_ms === null ? "no writes" : `writes resume ${after(resumed_ms)}`;
  // Without the cluster, the first service is the one that the cause is about.
  const effects = of_cluster ? [elected && `${elected} elected ${after(elected_ms)}`, writes] : probes.splice(0, 1);
  const chain = [established && cause, ...effects].filter(Boolean).join(" → ");
  return [chain, probes.length && `Meanwhile, ${probes.join(", ")}`, !established && "The cause is not established."].filter(Boolean).join(". ");
}

const after = (ms) => `after ${measured(ms)}`;
