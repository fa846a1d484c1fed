"""Turns a run into the steps that the dashboard replays, mainly elections. Pure.

Messages are not recorded, but nodes log their campaigns, votes and roles. These lines show which
candidate asked which voter, and the answers. An unanswered request counts as a lost message.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from conclave.tools.drill.report.document import Report
from conclave.tools.drill.report.replay import Message, NodeState, Replay, Step
from conclave.tools.drill.view.story import moment
from conclave.tools.terminal.view.event_view import facts_of, parse_time

LINE: Final = re.compile(r"(\S+) raft\.(\w+)(?: peer=(\w+))?(?: detail='?([^']*)'?)?")
ROLE: Final = re.compile(r"([a-z-]+) at term (\d+)")
VOTE: Final = re.compile(r"(Pre)?Vote term (\d+)")
VOTES: Final = ("vote_granted", "vote_refused")
LEADER_CHANGES: Final = ("leader.elected", "leader.regained", "leader.lost")
NOTE: Final = (
    "A report keeps log lines only from the first seconds after a fault. Elections at other times, "
    "and those of a real etcd, are shown without their votes."
)
SERVICE: Final = "service."
FAULTS: Final = ("fault.set", "fault.cleared", "fault.expired")
STATES: Final = {
    "node.exited": "down",
    "node.paused": "paused",
    "node.resumed": "follower",
    "node.serving": "follower",
    "service.exited": "down",
    "service.paused": "paused",
    "service.ready": "running",
    "service.resumed": "running",
    "service.available": "available",
    "service.unavailable": "unavailable",
}


@dataclass(frozen=True, slots=True)
class Line:
    """A log line about Raft."""

    at_ms: float
    node: str
    kind: str
    peer: str
    detail: str


def replay_of(report: Report) -> Replay:
    """Return the steps of a run.

    A report has log lines only from around the faults, and those of a real etcd say nothing about
    roles. The other elections are taken from the supervisor's events.
    """
    lines, names = list(_lines(report)), _names(report)
    first_names = list(report.before.members) if report.before else names
    builder = ReplayBuilder(lines, names, first_names, _names_by_id(report, lines))
    if first := _first_leader(report):
        builder.begin(*first)
    happened: list[tuple[float, Line | Mapping[str, Any]]] = [(e.at_ms, e) for e in lines]
    happened += [(moment(event), event) for event in report.events if not builder.told(event)]
    for _, pairs in groupby(sorted(happened, key=itemgetter(0)), itemgetter(0)):
        together = [each for _, each in pairs]
        builder.add_lines(each for each in together if isinstance(each, Line))
        for each in together:
            if not isinstance(each, Line):
                builder.add_event(each)
    title = f"{report.name}, seed {report.seed}"
    return Replay(
        title=title,
        nodes=tuple(builder.names),
        services=tuple(sorted(_owners(report, SERVICE))),
        note=NOTE,
        steps=builder.steps,
        messages=builder.messages,
    )


@dataclass
class ReplayBuilder:
    """Builds the steps from the nodes' logs and the supervisor's events."""

    lines: list[Line]
    names: list[str]
    first_names: list[str]
    """The nodes at the start."""
    ids: dict[str, str]
    """Member ID → name. Logs contain IDs only."""
    steps: list[Step] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    cut: set[str] = field(default_factory=set)
    asking: dict[tuple[str, str], Message] = field(default_factory=dict)
    """(candidate, voter) → its unanswered request for a vote."""
    answers: dict[str, list[Message]] = field(default_factory=dict)
    """Candidate → votes on their way to it."""
    leaderships: dict[int, int] = field(default_factory=dict)
    """Term → the step in which its leader was elected."""

    def __post_init__(self) -> None:
        self.roles = {line.detail for line in self.lines if line.kind == "role_changed"}

    def begin(self, leader: str | None, term: int) -> None:
        """Add the roles at the start."""
        for name in self.first_names:
            role = "leader" if name == leader else "follower"
            state = NodeState(role=role, term=term)
            self.steps.append(Step(at_ms=0.0, text=f"is {role}", node=name, state=state))

    def add_lines(self, lines: Iterable[Line]) -> None:
        """Add the lines of one millisecond: each node's in their order, and causes first."""
        queues: dict[str, deque[Line]] = {}
        for line in lines:
            queues.setdefault(line.node, deque()).append(line)
        while heads := [queue[0] for queue in queues.values() if queue]:
            self.add_line(queues[min(heads, key=self._lateness).node].popleft())

    def _lateness(self, line: Line) -> int:
        """2 = the line reacts to a request that no step has sent yet. 1 = it usually follows a
        message that is missing so far. 0 = it can come now."""
        role = ROLE.search(line.detail)
        if line.kind in VOTES:
            return 0 if (self.ids.get(line.peer), line.node) in self.asking else 2
        if line.detail == "election" or (role and role[1] == "leader"):
            return int(line.node not in self.answers)
        if role and role[1] == "follower":
            is_asked = any(line.node == voter for _, voter in self.asking)
            return int(int(role[2]) not in self.leaderships if line.peer else not is_asked)
        return 0

    def told(self, event: Mapping[str, Any]) -> bool:
        """Whether to skip an event, because the log lines already cover it."""
        if event.get("type") == "leader.elected":
            return f"leader at term {event.get('term')}" in self.roles
        return str(event.get("type")).startswith("raft.")

    def add_line(self, line: Line) -> None:
        """Add a log line."""
        here = len(self.steps)
        role = ROLE.search(line.detail)
        for vote in self.answers.pop(line.node, []) if line.kind != "vote_granted" else []:
            vote.arrived = here
        if line.kind == "campaign":
            self._campaign(line, here)
        elif line.kind in VOTES:
            self._vote(line, here)
        elif line.kind == "role_changed" and role:
            self._become(line, role[1], int(role[2]), here)
        else:
            self._add(line, f"{line.kind.replace('_', ' ')} {line.detail}".strip())

    def add_event(self, event: Mapping[str, Any]) -> None:
        """Add an event of the supervisor."""
        kind, node = str(event.get("type")), str(event.get("node") or "")
        cut = None
        if kind in FAULTS and event.get("text") == "blocked":
            change = self.cut.add if kind == "fault.set" else self.cut.discard
            change(str(event.get("target")))
            cut = tuple(sorted(self.cut))
        state = NodeState(role=STATES[kind]) if kind in STATES else None
        if kind == "node.serving" and self._role_of(node) == "leader":  # it was elected first
            state = None
        if kind in LEADER_CHANGES and isinstance(event.get("term"), int):
            state = self._state_after_leader_change(kind, node, event["term"])
        facts = facts_of({name: value for name, value in event.items() if name != "at_ms"})
        self.steps.append(
            Step(
                at_ms=moment(event), text=f"{kind} {facts}".strip(), node=node, state=state, cut=cut
            )
        )

    def _state_after_leader_change(self, kind: str, node: str, term: int) -> NodeState | None:
        """The state of a node that has won or lost the leadership, unless it is down or paused."""
        if kind != "leader.lost":
            return NodeState(role="leader", term=term)
        return NodeState(role="follower", term=term) if self._role_of(node) == "leader" else None

    def _role_of(self, node: str) -> str:
        states = (step.state for step in reversed(self.steps) if step.node == node)
        return next((state.role for state in states if state), "")

    def _campaign(self, line: Line, here: int) -> None:
        self._add(line, f"campaigns ({line.detail})", NodeState(role="candidate"))
        for voter in self.names:
            if voter != line.node:
                asks = Message(sender=line.node, to=voter, text=line.detail, sent=here)
                self.asking[line.node, voter] = asks
                self.messages.append(asks)

    def _vote(self, line: Line, here: int) -> None:
        candidate = self.ids.get(line.peer, line.peer)
        verb = "grants" if line.kind == "vote_granted" else "refuses"
        vote = VOTE.search(line.detail)
        counts = vote and not vote[1] and verb == "grants"
        given = (candidate, int(vote[2])) if vote and counts else None
        self._add(line, f"{verb} {candidate} {line.detail}", vote=given)
        asked = self.asking.pop((candidate, line.node), None)
        if asked is not None:
            asked.arrived = here
            text = f"{verb} {line.detail}"
            answer = Message(sender=line.node, to=candidate, text=text, sent=here)
            self.messages.append(answer)
            self.answers.setdefault(candidate, []).append(answer)

    def _become(self, line: Line, role: str, term: int, here: int) -> None:
        word = "candidate" if role == "pre-candidate" else role
        vote = (line.node, term) if role == "candidate" else None
        self._add(line, f"becomes {role} in term {term}", NodeState(role=word, term=term), vote)
        if role == "leader":
            self.leaderships[term] = here
        elif line.peer and term in self.leaderships:
            began = self.leaderships[term]
            leader, text = self.steps[began].node, f"is the leader in term {term}"
            self.messages.append(
                Message(sender=leader, to=line.node, text=text, sent=began, arrived=here)
            )

    def _add(
        self,
        line: Line,
        text: str,
        state: NodeState | None = None,
        vote: tuple[str, int] | None = None,
    ) -> None:
        self.steps.append(Step(at_ms=line.at_ms, text=text, node=line.node, state=state, vote=vote))


def _first_leader(report: Report) -> tuple[str | None, int] | None:
    """The leader and its term at the start. Without a record, the first loss reveals them."""
    if report.before:
        return report.before.leader, report.before.term
    for event in report.events:
        if event.get("type") == "leader.elected":
            break
        if event.get("type") == "leader.lost" and isinstance(event.get("term"), int):
            return event.get("node"), event["term"]
    return None


def _names_by_id(report: Report, lines: Sequence[Line]) -> dict[str, str]:
    """Map member IDs to names. An ID that the report lacks gets a name only if the votes leave one
    possibility: it campaigned in each of these terms, and is not the voter."""
    ids = {id_: name for name, id_ in report.before.members.items()} if report.before else {}
    for event in report.events:
        if event.get("type") == "member.added" and event.get("node"):
            ids[str(event.get("member"))] = str(event["node"])
    campaigners: dict[str, set[str]] = {}
    for line in lines:
        if line.kind == "role_changed":
            campaigners.setdefault(line.detail, set()).add(line.node)
    possible: dict[str, set[str]] = {}
    for line in lines:
        if line.peer not in ids and (vote := VOTE.search(line.detail)):
            role = f"pre-candidate at term {int(vote[2]) - 1}" if vote[1] else None
            if found := campaigners.get(role or f"candidate at term {vote[2]}"):
                possible[line.peer] = possible.get(line.peer, found) & found - {line.node}
    for _ in range(len(possible)):  # each name that is found excludes it for the others
        for peer, names in possible.items():
            if peer not in ids and len(left := names - {*ids.values()}) == 1:
                ids[peer] = left.pop()
    return ids


def _names(report: Report) -> list[str]:
    nodes = {*report.logs, *_owners(report, "")} - _owners(report, SERVICE)
    nodes |= report.before.members.keys() if report.before else set()
    return sorted(nodes, key=lambda name: (len(name), name))


def _owners(report: Report, prefix: str) -> set[str]:
    """Return the names that events with this prefix belong to."""
    return {
        str(event["node"])
        for event in report.events
        if event.get("node") and str(event.get("type")).startswith(prefix)
    }


def _lines(report: Report) -> Iterator[Line]:
    """Return the log lines about Raft, with times since the load began."""
    began_ms = _zero_ms(report)
    for node, lines in report.logs.items():
        for text in lines:
            match = LINE.match(text)
            at_ms = _wall_ms(match[1]) if match else None
            if match and at_ms is not None and began_ms is not None:
                yield Line(at_ms - began_ms, node, match[2], match[3] or "", match[4] or "")


def _zero_ms(report: Report) -> float | None:
    """Return when the load began, since the epoch. Events have their time by both clocks."""
    for event in report.events:
        wall_ms = _wall_ms(event.get("ts"))
        if wall_ms is not None and "at_ms" in event:
            return wall_ms - moment(event)
    return _wall_ms(report.began)


def _wall_ms(text: object) -> float | None:
    time = parse_time(text)
    return None if time is None else time.timestamp() * 1e3
