// The present causes, such as a slow disk, in the words of `conclave diagnose`.

import { align, make, writeWords } from "../dom.js";
import { makeFold, writeFold } from "../fold.js";

const CHARS_MAX = 400;

export function makeCauses() {
  const element = make("ul.causes", { "aria-label": "Causes", hidden: true });

  function redraw({ status, connected }) {
    const causes = (connected && status.causes) || [];
    element.hidden = !causes.length;
    const key = ({ cause, node, details }) => `${cause} ${node} ${details.link}`;
    align(element, causes, key, () => make("li", {}, make("strong"), makeFold(), make("p.note")), update);
  }

  return { element, redraw };
}

function update(item, { cause, summary, text, next }) {
  item.dataset.cause = cause;
  writeWords(item.children[0], summary);
  writeFold(item.children[1], text, CHARS_MAX);
  writeWords(item.children[2], next && `next: ${next}`);
}
