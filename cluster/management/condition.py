"""Parses the conditions of `conclave wait`: predicates of the status, or a future event. No I/O.

Examples: `healthy`, `ready`, `leader`, `no-leader`, `converged`, `down`, `node n2=paused`,
`node n2=no-leader`, `service lockd=running`, `term>7`, `event leader.elected`.
"""

from __future__ import annotations

import fnmatch
import operator
import re
from collections.abc import Callable
from dataclasses import dataclass

from conclave.cluster.model.document import Event, HealthDocument, StatusDocument, service_rows
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.state import DOWN, LIVE, State
from conclave.cluster.supervisor.health import of_members

COMPARE = {
    ">": operator.gt,
    ">=": operator.ge,
    "<": operator.lt,
    "<=": operator.le,
    "=": operator.eq,
}
FIGURE = re.compile(r"(term|commit|elections)\s*(>=|<=|>|<|=)\s*(\d{1,19})")
NODE = re.compile(r"(node|service)\s+([\w.-]+)\s*=\s*([\w-]+)")
EVENT = re.compile(r"event\s+([\w.*-]+)")
LIVE_WORDS = frozenset(state.value for state in LIVE)
DOWN_WORDS = frozenset(state.value for state in DOWN)
STATE_WORDS = frozenset({state.value for state in State} | {"down", "no-leader"})
HINT = (
    "healthy, ready, leader, no-leader, converged, down, node n2=paused, service lockd=running, "
    "term>7, event TYPE"
)


@dataclass(frozen=True, slots=True)
class StatusCondition:
    """A condition that is checked against each status. It may remember earlier ones."""

    holds: Callable[[StatusDocument], bool]
    node: str | None = None
    """The node that it names, which must exist. A service may be added during the wait."""


@dataclass(frozen=True, slots=True)
class EventCondition:
    """A condition that the next matching event fulfils."""

    matches: Callable[[Event], bool]


Condition = StatusCondition | EventCondition


def parse(text: str) -> Condition:
    """Parse a condition.

    Raises:
        BadRequest: it cannot be read.
    """
    text = text.strip()
    if text == "converged":
        return StatusCondition(Converged().holds)
    if text == "healthy":
        return StatusCondition(Healthy().holds)
    if text in WORDS:
        return StatusCondition(WORDS[text])
    if figure := FIGURE.fullmatch(text):
        return _figure(figure[1], figure[2], int(figure[3]))
    if node := NODE.fullmatch(text):
        if node[3] not in STATE_WORDS:
            states = ", ".join(sorted(STATE_WORDS))
            raise BadRequest(f"unknown state {node[3]!r}", hint=f"one of: {states}")
        holds = _in_state(node[2], node[3])
        return StatusCondition(holds, node[2] if node[1] == "node" else None)
    if event := EVENT.fullmatch(text):
        pattern = event[1]
        return EventCondition(lambda seen: fnmatch.fnmatchcase(str(seen["type"]), pattern))
    raise BadRequest(f"invalid condition {text!r}", hint=f"one of: {HINT}")


def _figure(name: str, relation: str, bound: int) -> StatusCondition:
    compare = COMPARE[relation]
    match name:
        case "term":
            return StatusCondition(lambda status: compare(status["term"], bound))
        case "commit":
            return StatusCondition(lambda status: compare(status["commit"], bound))
        case _:
            return StatusCondition(lambda status: compare(status["elections"], bound))


def _in_state(name: str, wanted: str) -> Callable[[StatusDocument], bool]:
    words = DOWN_WORDS if wanted == "down" else {wanted}

    def holds(status: StatusDocument) -> bool:
        if wanted == "no-leader":
            return any(row["name"] == name and row["leader"] is None for row in status["nodes"])
        rows = {row["name"]: row["state"] for row in status["nodes"]}
        for row in service_rows(status).values():
            rows[row["name"]] = row["state"]
            rows[f"{row['name']}.leader"] = "running" if row.get("leaders") else "stopped"
        return rows.get(name) in words

    return holds


class Converged:
    """There is a leader, and every node with a process serves and has applied all committed
    entries.

    The commit index is taken once, after every node has reported since `wait` was called. So the
    condition also holds under a constant load, and includes every write that was acknowledged
    before the call. Nodes that are down do not count; paused ones do.
    """

    def __init__(self) -> None:
        self._asked_ms: float | None = None
        self._target: int | None = None

    def holds(self, status: StatusDocument) -> bool:
        """Check a status. The first one marks the time of the call."""
        now_ms = status["uptime_ms"]
        if self._asked_ms is None:
            self._asked_ms = now_ms
        live = [node for node in status["nodes"] if node["state"] in LIVE_WORDS]
        if status["leader"] is None or any(node["state"] != "running" for node in live):
            return False
        if self._target is None:
            ages_ms = [node["age_ms"] for node in live]
            if any(age_ms is None or now_ms - age_ms < self._asked_ms for age_ms in ages_ms):
                return False
            self._target = status["commit"]
        return all((node["applied"] or 0) >= self._target for node in live)


class Healthy:
    """The cluster is healthy, and every follower has been in touch with the leader since `wait` was
    called. A member that was cut off or frozen a moment ago still looks healthy."""

    def __init__(self) -> None:
        self._asked_ms: float | None = None

    def holds(self, status: StatusDocument) -> bool:
        """Check a status. The first one marks the time of the call."""
        if self._asked_ms is None:
            self._asked_ms = status["uptime_ms"]
        health, waited_ms = status["health"], status["uptime_ms"] - self._asked_ms
        return not (of_members(health) or without_contact(health, waited_ms))


def without_contact(health: HealthDocument, waited_ms: float) -> list[str]:
    """A sentence for each follower whose last contact is too old for `Healthy`."""
    return [
        f"{member['name']} has had no known contact with the leader during the wait"
        for member in health["members"]
        if (member["contact_age_ms"] or 0.0) > waited_ms
    ]


WORDS: dict[str, Callable[[StatusDocument], bool]] = {
    "ready": lambda status: status["state"] == "READY",
    "leader": lambda status: status["leader"] is not None,
    "no-leader": lambda status: status["leader"] is None,
    "down": lambda status: status["state"] == "DOWN",
}
