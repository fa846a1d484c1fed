// The frame of the page: authorisation, choice of the view, and connection state.
//
// A view is a module with `open(place, { session, feed, notify })`, which fills `place` and returns a
// function that closes the view. Views do not depend on each other.

import * as cluster from "./cluster/view.js";
import { make, write } from "./dom.js";
import * as drills from "./drills/view.js";
import { Feed } from "./feed.js";
import * as keys from "./keys/view.js";
import * as replay from "./drills/replay.js";
import { Session } from "./session.js";

const VIEWS = {
  "#/": { title: "Cluster", open: cluster.open },
  "#/keys": { title: "Keys", open: keys.open },
  "#/drills": { title: "Drills", open: drills.open },
  "#/replay": { title: "Replay", open: replay.open },
};

const place = document.getElementById("view");
const session = new Session();
const feed = new Feed(session);
let close = () => {};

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
  close = VIEWS[path].open(place, { session, feed, notify });
}

function tell({ status, connected, problem }) {
  const connection = document.getElementById("connection");
  connection.classList.toggle("lost", !connected);
  const word = status?.health.state;
  const state = status && `${status.cluster}: ${word}, ${status.leader ? `leader ${status.leader}` : "no leader"}`;
  write(connection, connected ? state : problem || "connecting");
  document.title = `${status?.cluster ?? "conclave"}: ${connected ? word : "disconnected"}`;
}

// Show a notice for a few seconds, an error for longer.
function notify(text, bad = false) {
  const notice = make(bad ? "p.bad" : "p", {}, text);
  document.getElementById("notices").append(notice);
  setTimeout(() => notice.remove(), bad ? 10000 : 4000);
}

// A new link from `conclave dashboard` in an open tab changes only the fragment, so reload.
addEventListener("hashchange", () => location.hash.startsWith("#token=") && location.reload());

if (await session.begin()) {
  document.getElementById("views").append(
    ...Object.entries(VIEWS).map(([path, view]) => make("a", { href: path }, view.title)),
  );
  addEventListener("hashchange", show);
  feed.subscribe(tell);
  feed.follow();
  show();
} else {
  place.append(
    make("h2", {}, "This browser is not authorized"),
    make("p", {}, "Open the address that this command prints: ", make("code", {}, "conclave dashboard")),
  );
}
