// The table of leases. Each row costs a request, so only some are shown.

import { align, make, scroll, write } from "../dom.js";
import { count, duration, leaseId } from "../format.js";
import { keepLive } from "../live.js";

const READ_MS = 2000;
const PAGE = 20;
const ROWS_MAX = 200;

export function makeLeases(keyspace) {
  const [body, note] = [make("tbody"), make("span.note")];
  const titles = ["Lease", "Remaining", "Granted TTL", "Keys"].map((title) => make("th", { scope: "col" }, title));
  const more = make("button", { type: "button", hidden: true, onclick: () => ((limit += PAGE), live.refresh()) }, "More leases");
  const table = scroll("Leases", make("table", {}, make("thead", {}, make("tr", {}, titles)), body));
  const live = keepLive(make("div", {}, make("p.filter", {}, more, note), table), READ_MS, read);
  let limit = PAGE;

  async function read(isCurrent) {
    const { found, total } = await keyspace.leases(limit, isCurrent).catch((error) => {
      if (!body.children.length) write(note, ""); // "No leases." may not be true any more
      throw error;
    });
    if (!isCurrent()) return;
    write(note, total > limit ? `The first ${limit} of ${count(total)} leases are shown.` : total ? "" : "No leases.");
    [more.hidden, more.disabled] = [total <= limit, limit >= ROWS_MAX];
    align(body, found, (lease) => lease.id, () => make("tr", {}, make("th", { scope: "row" }), make("td"), make("td"), make("td")), update);
  }

  return live;
}

function update(row, { id, left, granted, keys }) {
  [leaseId(id), duration(1000 * Math.max(0, left)), duration(1000 * granted), count(keys)].forEach((text, at) => write(row.cells[at], text));
}
