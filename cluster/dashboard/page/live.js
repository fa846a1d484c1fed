// Keeps a part of the page current by reading its data again and again. If a reading fails or hangs,
// the part says why, and is marked as old.

import { make, write } from "./dom.js";
import { clockSeconds } from "./format.js";
import { reasonOf } from "./session.js";

const PATIENCE_MS = 3000;
const REST = 4; // a pause lasts at least this many times as long as the reading, which limits the load
const PAUSE_MS_MAX = 15_000;

// `read(isCurrent)` loads and shows the data in `content`. It must show nothing once `isCurrent()` is
// false. `element` has the content below the warning. `refresh(true)` says that the content is new.
// `rest` is 0 for data whose slow readings do not repeat.
export function keepLive(content, pauseMs, read, rest = REST) {
  const warning = make("p.problem", { role: "alert" });
  const element = make("div.live", {}, warning, content);
  let [round, timer, readAt, isClosed] = [0, 0, null, false];

  function mark(reason) {
    write(warning, reason && `${reason}.${readAt ? ` The data below is from ${clockSeconds(readAt)}.` : ""}`);
    element.toggleAttribute("data-old", Boolean(reason));
  }

  async function refresh(isNew = false) {
    if (isClosed) return; // a request has outlasted its view
    clearTimeout(timer);
    if (isNew) {
      readAt = null;
      mark("");
    }
    const [own, began] = [++round, performance.now()];
    const isCurrent = () => own === round;
    const patience = setTimeout(() => isCurrent() && !warning.textContent && mark("Waiting for a response"), PATIENCE_MS);
    let restMs = 0;
    try {
      await read(isCurrent);
      restMs = Math.min(PAUSE_MS_MAX, rest * (performance.now() - began));
      if (isCurrent()) {
        readAt = Date.now();
        mark("");
      }
    } catch (error) {
      if (isCurrent()) mark(reasonOf(error));
    }
    clearTimeout(patience);
    if (isCurrent()) timer = setTimeout(() => document.hidden || refresh(), Math.max(pauseMs, restMs));
  }

  const onVisible = () => document.hidden || refresh();
  document.addEventListener("visibilitychange", onVisible);
  timer = setTimeout(refresh);
  return {
    element,
    refresh,
    close() {
      isClosed = true;
      round++;
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", onVisible);
    },
  };
}
