"""Turns a run into the steps that the dashboard replays, mainly elections. Pure.

Messages are not recorded, but nodes log their campaigns, votes and roles. These lines show which
candidate asked which voter, and the answers. An unanswered request counts as a lost message.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from conclave.tools.drill.report.document import Report
from conclave.tools.drill.report.replay import Message, NodeState, Replay, Step
from conclave.tools.drill.view.story import moment
from conclave.tools.terminal.view.event_view import facts_of, parse_time

LINE: Final = re.compile(r"(\S+) raft\.(\w+)(?: peer=(\w+))?(?: detail='?([^']*)'?)?")
ROLE: Final = re.compile(r"([a-z-]+) at term (\d+)")
VOTE: Final = re.compile(r"(Pre)?Vote term (\d+)")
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
    builder = ReplayBuilder(list(_lines(report)), _names(report))
    happened: list[tuple[float, Line | Mapping[str, Any]]] = [(e.at_ms, e) for e in builder.lines]
    happened += [(moment(event), event) for event in report.events if not builder.told(event)]
    builder.begin(report.events)
    for _, each in sorted(happened, key=lambda pair: pair[0]):
        if isinstance(each, Line):
            builder.add_line(each)
        else:
            builder.add_event(each)
    title = f"{report.name}, seed {report.seed}"
    return Replay(
        title=title,
        nodes=tuple(builder.names),
        services=tuple(sorted(_owners(report, SERVICE))),
        steps=builder.steps,
        messages=builder.messages,
    )


@dataclass
class ReplayBuilder:
    """Builds the steps from the nodes' logs and the supervisor's events."""

    lines: list[Line]
    names: list[str]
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
        """Map member IDs to node names. Logs contain IDs only."""
        roles = [(line, ROLE.search(line.detail)) for line in self.lines]
        campaigns = {
            (match[1], int(match[2])): line.node
            for line, match in roles
            if match and line.kind == "role_changed"
        }
        self.roles = {line.detail for line in self.lines if line.kind == "role_changed"}
        self.ids: dict[str, str] = {}
        for line in self.lines:
            if vote := VOTE.search(line.detail):
                role = (
                    ("pre-candidate", int(vote[2]) - 1) if vote[1] else ("candidate", int(vote[2]))
                )
                if role in campaigns:
                    self.ids.setdefault(line.peer, campaigns[role])

    def begin(self, events: Iterable[Mapping[str, Any]]) -> None:
        """Add the first leader, which the first change of leaders reveals."""
        for event in events:
            if event.get("type") == "leader.elected":
                return
            if event.get("type") == "leader.lost" and isinstance(event.get("term"), int):
                for name in self.names:
                    role = "leader" if name == event.get("node") else "follower"
                    state = NodeState(role=role, term=event["term"])
                    self.steps.append(Step(at_ms=0.0, text=f"is {role}", node=name, state=state))
                return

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
        elif line.kind in ("vote_granted", "vote_refused"):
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
        if kind in ("leader.elected", "leader.lost") and isinstance(event.get("term"), int):
            state = self._state_after_leader_change(kind, node, event["term"])
        facts = facts_of({name: value for name, value in event.items() if name != "at_ms"})
        self.steps.append(
            Step(
                at_ms=moment(event), text=f"{kind} {facts}".strip(), node=node, state=state, cut=cut
            )
        )

    def _state_after_leader_change(self, kind: str, node: str, term: int) -> NodeState | None:
        """The state of a node that has won or lost the leadership, unless it is down or paused."""
        if kind == "leader.elected":
            return NodeState(role="leader", term=term)
        states = (step.state for step in reversed(self.steps) if step.node == node and step.state)
        last = next(states, None)
        return NodeState(role="follower", term=term) if last and last.role == "leader" else None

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
        self._add(line, f"{verb} {candidate} {line.detail}")
        asked = self.asking.pop((candidate, line.node), None)
        if asked is not None:
            asked.arrived = here
            text = f"{verb} {line.detail}"
            answer = Message(sender=line.node, to=candidate, text=text, sent=here)
            self.messages.append(answer)
            self.answers.setdefault(candidate, []).append(answer)

    def _become(self, line: Line, role: str, term: int, here: int) -> None:
        word = "candidate" if role == "pre-candidate" else role
        self._add(line, f"becomes {role} in term {term}", NodeState(role=word, term=term))
        if role == "leader":
            self.leaderships[term] = here
        elif line.peer and term in self.leaderships:
            began = self.leaderships[term]
            leader, text = self.steps[began].node, f"is the leader in term {term}"
            self.messages.append(
                Message(sender=leader, to=line.node, text=text, sent=began, arrived=here)
            )

    def _add(self, line: Line, text: str, state: NodeState | None = None) -> None:
        self.steps.append(Step(at_ms=line.at_ms, text=text, node=line.node, state=state))


def _names(report: Report) -> list[str]:
    nodes = {*report.logs, *_owners(report, "")} - _owners(report, SERVICE)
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
