// The frame of the page: authorisation, choice of the view, and connection state.
//
// A view is a module with `open(place, { session, feed, notify })`, which fills `place` and returns a
// function that closes the view. Views do not depend on each other.

import * as cluster from "./cluster/view.js";
import { makeContact } from "./contact.js";
import { make } from "./dom.js";
import * as drills from "./drills/view.js";
import { Feed } from "./feed.js";
import * as keys from "./keys/view.js";
import * as replay from "./drills/replay.js";
import { Session } from "./session.js";
import { holdControls } from "./steady.js";

const VIEWS = {
  "#/": { title: "Cluster", open: cluster.open, isLive: true },
  "#/keys": { title: "Keys", open: keys.open, isLive: true },
  "#/drills": { title: "Drills", open: drills.open, isLive: true },
  "#/replay": { title: "Replay", open: replay.open, isLive: false },
};

const NOTICES_MAX = 6;

const main = document.querySelector("main");
const place = document.getElementById("view");
const session = new Session();
const contact = makeContact(session);
const feed = new Feed(session);
let close = () => {};
let isLive = false;

function show() {
  const asked = location.hash.split("?")[0];
  if (asked && !asked.startsWith("#/")) return;  // an anchor within the view
  const path = VIEWS[asked] ? asked : "#/";
  for (const link of document.querySelectorAll("#views a")) {
    if (link.hash === path) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  close();
  place.replaceChildren();
  isLive = VIEWS[path].isLive;
  mark(feed);
  close = VIEWS[path].open(place, { session, feed, notify });
}

// Without the supervisor, the data of a live view is old, and its controls have no effect.
function mark(feed) {
  contact.redraw(feed);
  place.disabled = isLive && !feed.connected;
}

// Show a notice for a few seconds, an error for longer.
function notify(text, bad = false) {
  const notice = make(bad ? "p.bad" : "p", {}, text);
  const notices = document.getElementById("notices");
  notices.append(notice);
  if (notices.children.length > NOTICES_MAX) notices.firstElementChild.remove();
  setTimeout(() => notice.remove(), bad ? 10000 : 4000);
}

// A new link from `conclave dashboard` in an open tab changes only the fragment, so reload.
addEventListener("hashchange", () => location.hash.startsWith("#token=") && location.reload());

if (await session.begin()) {
  document.getElementById("views").append(
    ...Object.entries(VIEWS).map(([path, view]) => make("a", { href: path }, view.title)),
  );
  addEventListener("hashchange", show);
  main.prepend(contact.element);
  holdControls(main);
  feed.subscribe(mark);
  feed.follow();
  show();
} else {
  place.append(
    make("h2", {}, "This browser is not authorized"),
    make("p", {}, "Open the address that this command prints: ", make("code", {}, session.refusal.hint ?? "")),
  );
}
