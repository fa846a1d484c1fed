// The frame of the page: authorisation, choice of the view, and connection state.
//
// A view is a module with `open(place, { session, feed, notify, draft })`, which fills `place` and returns
// a function that closes the view. Views do not depend on each other.

import * as cluster from "./cluster/view.js";
import { makeContact } from "./contact.js";
import { make } from "./dom.js";
import { Draft } from "./draft.js";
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
const TOKEN = "#token=";

const main = document.querySelector("main");
const place = document.getElementById("view");
const session = new Session();
const contact = makeContact(session);
const feed = new Feed(session);
const draft = new Draft();
let close = () => {};
let address = null; // the fragment of the open view
let isLive = false;

const pathOf = (fragment) => fragment.split("?")[0];

// The address always names the open view, so that a reload returns to it.
async function navigate() {
  if (location.hash.startsWith(TOKEN)) return;
  const isAnchor = location.hash && !location.hash.startsWith("#/");
  if (isAnchor || location.hash === address) return history.replaceState(null, "", address);
  const mayLeave = await draft.mayDiscard();
  if (location.hash === address) return;
  if (mayLeave) show();
  else history.pushState(null, "", address);
}

function show() {
  if (!VIEWS[pathOf(location.hash)]) history.replaceState(null, "", "#/");
  address = location.hash;
  const path = pathOf(address);
  for (const link of document.querySelectorAll("#views a")) {
    if (link.hash === path) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  close();
  draft.protect();
  place.replaceChildren();
  isLive = VIEWS[path].isLive;
  mark(feed);
  close = VIEWS[path].open(place, { session, feed, notify, draft });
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

// The fragment names the view, so this link only moves the focus.
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  place.focus();
});

// A new link from `conclave dashboard` in an open tab changes only the fragment, so reload.
addEventListener("hashchange", () => location.hash.startsWith(TOKEN) && location.reload());

if (await session.begin()) {
  document.getElementById("views").append(
    ...Object.entries(VIEWS).map(([path, view]) => make("a", { href: path }, view.title)),
  );
  addEventListener("hashchange", navigate);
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
