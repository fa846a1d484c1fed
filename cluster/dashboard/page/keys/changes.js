// The changes below a prefix as they happen, newest first.

import { make, write } from "../dom.js";
import { clock, count } from "../format.js";
import { reasonOf } from "../session.js";
import { excerpt, shortName } from "./notation.js";

const CHANGES_MAX = 500;

export function makeChanges(keyspace, choose) {
  const title = make("p.note", {}, "No active watch. Click Watch next to a prefix.");
  const [problem, list] = [make("p.problem", { role: "alert" }), make("ol.events")];
  const pane = make("div.pane", { hidden: true, role: "region", tabindex: 0, "aria-label": "List of changes" }, list);
  let abort = new AbortController();

  function watch(prefix) {
    abort.abort();
    abort = new AbortController();
    const { signal } = abort;
    const heading = `Changes to ${shortName(prefix) || "all keys"}, newest first`;
    let total = 0;

    function add(type, isBad, ...facts) {
      list.prepend(make("li", {}, make("time", {}, clock(Date.now())), make("span.type", { "data-kind": isBad ? "bad" : "" }, type), make("span"), make("span.facts", {}, facts)));
      list.children[CHANGES_MAX]?.remove();
      if (++total > CHANGES_MAX) write(title, `${heading}. The last ${CHANGES_MAX} of ${count(total)} are shown.`);
    }

    const listeners = {
      onChange({ type, key, value, revision }) {
        const name = make("button.plain", { type: "button", onclick: () => choose(key) }, shortName(key));
        add(`${type.toLowerCase()} ${revision}`, type === "DELETE", name, " ", excerpt(value));
      },
      onGap: (reason) => signal.aborted || add("gap", true, reason),
      onPause: (reason) => signal.aborted || write(problem, reason && `The watch is interrupted, and will resume: ${reason}`),
    };
    list.replaceChildren();
    pane.hidden = false;
    write(title, heading);
    write(problem, "");
    keyspace.watch(prefix, signal, listeners).catch((error) => signal.aborted || write(problem, `The watch was closed: ${reasonOf(error)}`));
  }

  return { element: make("div", {}, title, problem, pane), watch, close: () => abort.abort() };
}
