// A text of any length. A long one shows only its beginning, and the rest on request.

import { make, write, writeWords } from "./dom.js";

export const makeFold = () => make("div.fold");

// A text is long if it has several lines, or more than `charsMax` characters. It stays open if it changes.
export function writeFold(fold, text, charsMax) {
  const lines = text.trim().split("\n");
  if (lines.length === 1 && text.length <= charsMax) return writeWords(fold, text);
  if (!fold.querySelector("details")) fold.replaceChildren(make("details", {}, make("summary", {}, make("span")), make("pre", { tabindex: 0 })));
  write(fold.querySelector("summary span"), lines[0]);
  return write(fold.querySelector("pre"), text);
}
