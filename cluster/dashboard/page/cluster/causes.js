// The present causes, such as a slow disk, in the words of `conclave diagnose`.

import { align, make, write } from "../dom.js";

export function makeCauses() {
  const element = make("ul.causes", { "aria-label": "Causes", hidden: true });

  function redraw({ status, connected }) {
    const causes = (connected && status.causes) || [];
    element.hidden = !causes.length;
    const key = ({ cause, node, details }) => `${cause} ${node} ${details.link}`;
    align(element, causes, key, () => make("li", {}, make("strong"), make("p"), make("p.note")), update);
  }

  return { element, redraw };
}

function update(item, { cause, summary, text, next }) {
  item.dataset.cause = cause;
  [summary, text, next && `next: ${next}`].forEach((words, place) => write(item.children[place], words));
}
