// The view "Keys": a tree or the matches of a search, one key, leases, and changes as they happen.
// "Allow changes" enables writing, if the supervisor permits it.

import { make, section, write } from "../dom.js";
import { reasonOf } from "../session.js";
import { fromText } from "./binary.js";
import { makeChanges } from "./changes.js";
import { makeDeletions } from "./deletions.js";
import { Keyspace } from "./keyspace.js";
import { makeLeases } from "./leases.js";
import { makeList } from "./list.js";
import { makeRecord } from "./record.js";

const TYPING_MS = 200;

export function open(place, context) {
  const keyspace = new Keyspace(context.session);
  const deletions = makeDeletions(context, keyspace, refresh);
  const record = makeRecord(context, keyspace, deletions.remove, refresh);
  const changes = makeChanges(keyspace, choose);
  const leases = makeLeases(keyspace);
  const list = makeList(keyspace, choose, changes.watch);
  const changing = make("input", { type: "checkbox", onchange: permit });
  const [allow, refusal] = [make("label", { hidden: true }, changing, " Allow changes"), make("span.note")];
  const path = make("input", { type: "search", size: 40, placeholder: "a part of a name, a key, or a prefix/", "aria-label": "A key, a part of its name, or a prefix that ends in /", oninput: search });
  let typing = 0;

  function choose(key) {
    list.select(key);
    record.show(key);
  }

  function refresh() {
    list.refresh();
    record.refresh();
  }

  function search() {
    clearTimeout(typing);
    typing = setTimeout(() => list.search(fromText(path.value)), TYPING_MS);
  }

  function go(event) {
    event.preventDefault();
    clearTimeout(typing);
    const typed = fromText(path.value);
    if (!typed || typed.endsWith("/")) return list.browse(typed);
    list.search(typed);
    choose(typed);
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
    make("form.filter", { onsubmit: go }, path, make("button", {}, "Go"), allow, refusal),
    make("div.halves", {}, section("tree", "Keys", list.element), section("key", "Key", record.element, deletions.element)),
    section("changes", "Changes", changes.element),
    section("leases", "Leases", leases.element),
  );
  const unsubscribe = context.feed.subscribe(permit);
  return () => {
    unsubscribe();
    clearTimeout(typing);
    for (const part of [list, record, changes, leases]) part.close();
  };
}
