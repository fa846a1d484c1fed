// The supervisor's summary: Is the cluster well? Are its backups current and verified? What do repairs do?

import { align, make, write, writeWords } from "../dom.js";
import { makeFold, writeFold } from "../fold.js";
import { clockSeconds, dateAndClock } from "../format.js";

const TITLES = { health: "Health", backups: "Backups", repairs: "Repairs" };
const CHARS_MAX = 160;
const UNKNOWN = { level: "plain", text: "unknown", notes: [] };

export function makeSummary() {
  const answers = Object.entries(TITLES).map(([name, title]) => {
    const [verdict, notes] = [make("strong"), make("ul")];
    const pane = make("div.pane", {}, notes);
    return { name, verdict, notes, element: make(`div.answer.${name}`, { role: "group", "aria-label": title }, make("h2", {}, title), verdict, pane) };
  });

  function redraw({ summary, connected }) {
    for (const { name, verdict, notes, element } of answers) {
      const answer = connected ? summary[name] : UNKNOWN;
      element.dataset.level = answer.level;
      write(verdict, answer.text);
      align(notes, withKeys(answer.notes), ({ key }) => key, makeNote, updateNote);
    }
  }

  return { element: make("div.summary", {}, answers.map(({ element }) => element)), redraw };
}

// Several notes can have the same subject.
function withKeys(notes) {
  return notes.map((note, at) => ({ ...note, key: `${note.subject} ${notes.slice(0, at).filter(({ subject }) => subject === note.subject).length}` }));
}

function makeNote() {
  return make("li", {}, make("time"), makeFold(), make("p.next", {}, make("span"), make("code")));
}

function updateNote(item, { level, text, hint, time }) {
  const [moment, fold, next] = item.children;
  item.dataset.level = level;
  const isToday = new Date(time).toDateString() === new Date().toDateString();
  write(moment, time ? (isToday ? clockSeconds : dateAndClock)(time) : "");
  writeFold(fold, text, CHARS_MAX);
  next.hidden = !hint;
  write(next.firstChild, hint ? "try: " : "");
  writeWords(next.lastChild, hint ?? "");
}
