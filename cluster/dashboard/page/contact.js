// Says whether the page is in contact with the supervisor: in the header, and in a banner if it is not.

import { make, write } from "./dom.js";
import { clockSeconds, namesOf } from "./format.js";

// No member responds. The supervisor's own link may have failed, while the cluster serves.
export const isUnseen = ({ health }) => health.reasons.some(({ code, member }) => code === "unreachable" && member === null);

function leaderText(status) {
  if (isUnseen(status)) return "leader unknown";
  return status.leader ? `leader ${namesOf(status)(status.leader)}` : "no leader";
}

export function makeContact(session) {
  const [title, text, command] = [make("strong"), make("span"), make("code")];
  const element = make("p.contact", { role: "alert", hidden: true }, title, " ", text, " ", command);

  function redraw(feed) {
    const { status, connected } = feed;
    const name = status?.cluster ?? "conclave";
    const absence = connected || !feed.problem ? null : explain(feed, session);
    const word = connected ? status.health.state : (absence?.word ?? "connecting");
    const leader = connected ? `, ${leaderText(status)}` : "";
    const header = document.getElementById("connection");
    header.classList.toggle("lost", !connected);
    write(header, `${name}: ${word}${leader}`);
    document.title = `${name}: ${word}`;
    element.hidden = !absence;
    [absence?.title, absence?.text, absence?.command].forEach((words, at) => write(element.children[at], words ?? ""));
  }

  return { element, redraw };
}

function explain({ status, actions, problem, ending, isGone, heardAt }, session) {
  const cluster = status ? `Cluster ${status.cluster}` : "The cluster";
  const start = actions?.start ?? session.command("up");
  if (!isGone) {
    const age = heardAt ? `Everything below is from ${clockSeconds(heardAt)}. ` : "";
    return { word: problem, title: `No contact: ${problem}.`, text: `${age}To check the cluster, run:`, command: session.command("status") };
  }
  if (ending?.reconnects) return { word: "reconnecting", title: `${cluster} is being connected again.` };
  if (!ending) {
    const text = `If it runs, its dashboard was closed, and ${session.command("dashboard")} opens it again. To start it, run:`;
    return { word: "stopped", title: `${cluster} seems to be stopped.`, text, command: start };
  }
  if (status.connection) {
    const command = ending.wiped ? `conclave connect ${status.cluster} --endpoints ENDPOINTS` : start;
    return { word: "stopped", title: `The observation of ${status.cluster} is stopped.`, text: "The etcd is unchanged. To observe it again, run:", command };
  }
  const title = `${cluster} is stopped${ending.reason ? `: ${ending.reason}` : ""}.`;
  if (ending.wiped) return { word: "stopped", title, text: "Its data is deleted. To start a new cluster, run:", command: `${start} && ${session.command("dashboard")}` };
  return { word: "stopped", title, text: "This page continues when you start it:", command: start };
}
