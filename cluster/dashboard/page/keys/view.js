// The view "Keys": a tree or the matches of a search, one key, leases, and changes as they happen.
// "Allow changes" enables writing, if the supervisor permits it.

import { make, section, write } from "../dom.js";
import { reasonOf } from "../session.js";
import { makeChanges } from "./changes.js";
import { makeDeletions } from "./deletions.js";
import { makeFinder } from "./finder.js";
import { Keyspace } from "./keyspace.js";
import { makeLeases } from "./leases.js";
import { makeList } from "./list.js";
import { makeRecord } from "./record.js";

export function open(place, context) {
  const keyspace = new Keyspace(context.session);
  const deletions = makeDeletions(context, keyspace, refresh);
  const record = makeRecord(context, keyspace, deletions.remove, refresh);
  const changes = makeChanges(keyspace, choose);
  const leases = makeLeases(keyspace);
  const list = makeList(keyspace, choose, changes.watch);
  const changing = make("input", { type: "checkbox", onchange: permit });
  const [allow, refusal] = [make("label", { hidden: true }, changing, " Allow changes"), make("span.note")];
  const finder = makeFinder(keyspace, list, choose, allow, refusal);

  async function choose(key) {
    if (await record.show(key)) list.select(key);
  }

  function refresh() {
    list.refresh();
    record.refresh();
  }

  function permit() {
    const { actions } = context.feed;
    const mayWrite = Boolean(actions) && !actions.refused.write;
    allow.hidden = !mayWrite;
    write(refusal, actions?.refused.write ? `Read-only: ${reasonOf(actions.refused.write)}` : "");
    list.permit(mayWrite);
    record.permit(mayWrite, mayWrite && changing.checked);
  }

  place.append(
    finder.element,
    make("div.halves", {}, section("tree", "Keys", list.element), section("key", "Key", record.element, deletions.element)),
    section("changes", "Changes", changes.element),
    section("leases", "Leases", leases.element),
  );
  const unsubscribe = context.feed.subscribe(permit);
  return () => {
    unsubscribe();
    for (const part of [finder, list, record, changes, leases]) part.close();
  };
}
