// A value as JSON if possible, as text, or as bytes.

import { align, make, scroll, write } from "../dom.js";
import { count } from "../format.js";
import { asHex, asText } from "./binary.js";

export const SHOWN_MAX = 100_000; // characters or bytes before "Show all"
const DEPTH_MAX = 40; // of the indentation, whose size grows with the square of the depth
const JSON_PART = /"(?:[^"\\]+|\\.)*"|\{\s*\}|\[\s*\]|[[\]{}:,]|[^\s"[\]{}:,]+/g; // strings, brackets, other values
const JSON_DEPTH = { "{": 1, "[": 1, ",": 0, "}": -1, "]": -1 }; // change of the depth; a new line

export function makeValue() {
  const [content, note] = [make("pre"), make("span.note")];
  const whole = make("button", { type: "button", onclick: () => draw(Infinity) }, "Show all");
  const choice = make("select", { "aria-label": "Show the value as", onchange: () => ((chosen = choice.value), draw(SHOWN_MAX)) });
  const element = make("div", { hidden: true }, make("p.filter", {}, choice, whole, note), scroll("Value", content));
  let [forms, chosen] = [{}, ""];

  function draw(limit) {
    const [full, isHex] = [forms[choice.value], choice.value === "Hex"];
    write(content, isHex ? asHex(full.slice(0, limit)) : full.slice(0, limit));
    whole.hidden = full.length <= limit;
    write(note, whole.hidden ? "" : `The first ${count(limit)} of ${count(full.length)} ${isHex ? "bytes" : "characters"} are shown.`);
  }

  // null = there is no value.
  function show(value) {
    element.hidden = value === null;
    if (value === null) {
      chosen = "";
      return write(content, "");
    }
    const text = asText(value);
    forms = { JSON: indented(text), Text: text, Hex: value };
    const possible = Object.keys(forms).filter((form) => forms[form] !== null);
    align(choice, possible, (form) => form, (form) => make("option", {}, form), () => {});
    choice.value = possible.includes(chosen) ? chosen : possible[0];
    draw(SHOWN_MAX);
  }

  return { element, show };
}

// JSON with indentation; null if the text is not an object or a list. Numbers stay as written, because
// JavaScript rounds long ones.
function indented(text) {
  try {
    if (!/^\s*[[{]/.test(text) || !JSON.parse(text)) return null;
  } catch {
    return null;
  }
  let depth = 0;
  const layOut = (part) => {
    if (!Object.hasOwn(JSON_DEPTH, part)) return part === ":" ? ": " : part.replace(/^([[{])\s+/, "$1");
    depth += JSON_DEPTH[part];
    const line = `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
    return JSON_DEPTH[part] < 0 ? line + part : part + line;
  };
  return text.match(JSON_PART).map(layOut).join("");
}
