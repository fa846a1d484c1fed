"""Finds the incidents in a cluster's events. Times are seconds since the epoch.

An incident lasts while there is no leader, the health is not healthy, or the cluster is slow. No
`fault.*` event is read, and no `cause` of `leader.lost`, which names the injected faults.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from math import inf
from typing import Final, Literal

from conclave.cluster.model.diagnosis import Cause, Incident
from conclave.cluster.model.document import Event

State = Literal["healthy", "slow", "degraded", "unavailable"]
STATES: Final[tuple[State, ...]] = ("healthy", "slow", "degraded", "unavailable")
JOIN_S: Final = 2.0
"""Incidents are joined across a shorter pause. An event explains one that begins so soon after."""
START_S: Final = 5.0
"""Members may take this long to make their first contact with the leader."""
RETURN_S: Final = 15.0
"""A stop explains nothing that begins later than this after the member's start."""
NOTES_MAX: Final = 6
TERMS_MAX: Final = 100
REASONS_LENGTH_MAX: Final = 400
INTENTIONS: Final = {
    "node.stopping": "was stopped by a command",
    "node.defragmented": "was defragmented",
    "member.added": "was added",
    "member.promoted": "was promoted",
    "member.removed": "was removed",
}


@dataclass(slots=True)
class Loss:
    """The end of a leadership."""

    leader: str
    at: float
    is_intended: bool = False
    """A command has stopped or removed the leader, or has transferred its leadership."""
    succeeded: str = ""
    """The `ts` of the event at which the next leadership began."""
    cause: Cause | None = None
    """`hindsight` sets it; None = none was found."""


@dataclass(slots=True)
class Period:
    """An incident, without its causes."""

    began: float
    ended: float | None = None
    """None = it lasts. It is None again if the next incident is joined to it."""
    calm_since: float = 0.0
    """The end of the previous incident."""
    state: State = "healthy"
    """The worst so far, in the order of `STATES`."""
    terms: list[int] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    """The last `TERMS_MAX`, like the terms."""
    notes: list[str] = field(default_factory=list)
    """What happened, each once. One more than `NOTES_MAX` shows that there was more."""
    reasons: str = ""
    """Those of the first health that was not healthy."""
    has_intention: bool = False
    """A stop, a transfer, a change of the members or a restore was requested."""
    has_accident: bool = False
    """A member exited or was paused, and no command stopped it."""
    changed_members: set[str] = field(default_factory=set)
    """Those that were added, promoted or removed."""
    is_start: bool = False
    """It began with the first health of a run."""

    @property
    def is_intended(self) -> bool:
        all_intended = all(loss.is_intended for loss in self.losses)
        return self.has_intention and all_intended and not self.has_accident

    def counts(self, now: float) -> bool:
        """False for the moment that a cluster needs to settle after its start."""
        has_lasted = (self.ended or now) - self.began >= START_S
        return not self.is_start or has_lasted or bool(self.notes or self.losses)

    def note(self, text: str) -> None:
        if text not in self.notes and len(self.notes) <= NOTES_MAX:
            self.notes.append(text)

    def document(self, causes: list[Cause]) -> Incident:
        notes = self.notes[:NOTES_MAX]
        if len(self.notes) > NOTES_MAX:
            notes.append("and more")
        summary = "; ".join(notes) or self.reasons or "the cluster was slow"
        return {
            "began": moment_text(self.began),
            "ended": None if self.ended is None else moment_text(self.ended),
            "state": self.state,
            "terms": list(self.terms),
            "summary": f"intended: {summary}" if self.is_intended else summary,
            "causes": causes,
            "samples": [],
        }


class Timeline:
    """Takes the events of one run of a supervisor, in their order."""

    def __init__(self) -> None:
        self.periods: list[Period] = []
        """Oldest first. The caller may remove any but the last."""
        self.is_watching = False
        """The start is over, and the stop has not begun."""
        self._health: State = "healthy"
        self._is_slow = self._is_leaderless = self._is_stopping = False
        self._leaving: set[str] = set()
        """Members that a command stops or removes."""
        self._stops: dict[str, tuple[Event, float]] = {}
        """The event of each stop by a command whose member does not serve again, and until when it
        counts. A restart between two polls has no event for the return."""
        self._changed_at = 0.0
        """When the health or the leader has changed last."""
        self._transfer_at = 0.0
        """When a transfer was requested that no loss has followed yet; 0 = none was."""
        self._early: list[tuple[float, Event]] = []
        """Recent events that may explain the next incident."""

    def take(self, event: Event) -> None:
        """Events with missing fields are ignored or count in part."""
        kind, at, node = event["type"], moment_of(event["ts"]), _subject(event)
        if at is None or self._is_stopping:
            return
        self._stops = {name: each for name, each in self._stops.items() if at <= each[1]}
        if kind == "cluster.stopping":
            self.is_watching, self._is_stopping = False, True
        elif (state := kind.removeprefix("health.")) in STATES:
            state = "healthy" if event.get("only_backups") else state  # no incident of the members
            self._take_health(STATES[STATES.index(state)], at, str(event.get("reasons", "")))
        elif not self.is_watching:
            return
        elif kind == "leader.lost":
            ago_ms = event.get("ago_ms")  # the supervisor of an external etcd notices it late
            is_late = type(ago_ms) is float and 0 < ago_ms < 1e6
            self._take_loss(node, at - (event["ago_ms"] / 1e3 if is_late else 0))
        elif kind in ("leader.elected", "leader.regained"):
            self._take_leader(event, node, at)
        elif kind == "raft.campaign" and event.get("detail") == "transfer":
            self.take_transfer(at)
        elif kind in ("node.starting", "node.serving"):
            self._take_return(kind, node, at)
        elif kind == "node.defragmented":
            self._take_defragmentation(event, at)
        elif kind in INTENTIONS or kind in ("node.exited", "node.paused", "cluster.restored"):
            self._take_happening(event, node, at)

    def take_transfer(self, at: float) -> None:
        """A transfer of leadership was requested, and has just begun or ended."""
        self._transfer_at = at
        for period in self.periods[-1:]:
            for loss in period.losses[-1:]:
                if not loss.succeeded or at - (moment_of(loss.succeeded) or 0) <= JOIN_S:
                    self._intend(period, loss)

    def take_slowness(self, since: float | None, until: float) -> None:
        """The cluster has had a cause since a moment. None = it had one at most `until`."""
        self._is_slow = since is not None
        if since is not None:
            self._worsen(self._open(since), "slow")
        self._end_if_well(max(until, self._changed_at))

    def _take_health(self, state: State, at: float, reasons: str) -> None:
        is_first, self.is_watching, self._health = not self.is_watching, True, state
        if state != "healthy":
            period = self._open(at)
            period.is_start |= is_first
            period.reasons = period.reasons or reasons[:REASONS_LENGTH_MAX]
            self._worsen(period, state)
        self._changed_at = at
        self._end_if_well(at)

    def _take_loss(self, node: str, at: float) -> None:
        self._is_leaderless = True
        period, loss = self._open(at), Loss(node, at, is_intended=node in self._leaving)
        period.losses = [*period.losses[1 - TERMS_MAX :], loss]
        if at - self._transfer_at <= JOIN_S:
            self._intend(period, loss)
        self._transfer_at = 0.0

    def _intend(self, period: Period, loss: Loss) -> None:
        self._transfer_at = 0.0
        period.has_intention = True
        if not loss.is_intended:
            loss.is_intended = True
            period.note(f"{loss.leader} transferred its leadership")

    def _take_leader(self, event: Event, node: str, at: float) -> None:
        if not self._is_leaderless and self._health == "healthy":
            return
        period, term = self._open(at), event.get("term")
        if self._is_leaderless and period.losses:
            period.losses[-1].succeeded = event["ts"]
        if event["type"] == "leader.regained":
            period.note(f"{node} led again")
        elif type(term) is int:
            period.terms = [*period.terms[1 - TERMS_MAX :], term]
            period.note(f"{node} was elected in term {term}")
        self._is_leaderless, self._changed_at = False, at
        self._end_if_well(at)

    def _take_return(self, kind: str, node: str, at: float) -> None:
        self._leaving.discard(node)
        if (stop := self._stops.pop(node, None)) and kind == "node.starting":
            self._stops[node] = stop[0], at + RETURN_S

    def _take_defragmentation(self, event: Event, at: float) -> None:
        """The event follows the time in which a real etcd was silent."""
        if self.periods and at - (self.periods[-1].ended or at) <= JOIN_S:
            _explain(self.periods[-1], event)

    def _take_happening(self, event: Event, node: str, at: float) -> None:
        # Polls notice the exit of a connected member late, often after its start command.
        is_late = node in self._stops and "expected" not in event
        if event["type"] == "node.exited" and (node in self._leaving or is_late):
            return
        if event["type"] in ("node.stopping", "member.removed"):
            self._leaving.add(node)
        if event["type"] == "node.stopping":
            self._stops[node] = event, inf
        elif event["type"] in ("node.exited", "member.removed"):
            self._stops.pop(node, None)
        if self.periods and self.periods[-1].ended is None:
            _explain(self.periods[-1], event)
        else:
            self._early = [*self._early[-4 * NOTES_MAX :], (at, event)]

    def _open(self, at: float) -> Period:
        """The present incident."""
        if not self.periods or at - (self.periods[-1].ended or at) > JOIN_S:
            calm_since = self.periods[-1].ended if self.periods else None
            self.periods.append(Period(at, calm_since=calm_since or 0.0))
        period = self.periods[-1]
        period.ended = None
        for when, event in self._early:
            if at - when <= JOIN_S or event.get("node") in self._leaving - period.changed_members:
                _explain(period, event)
        for event, until in self._stops.values():  # a real etcd with open watches stops slowly
            if at <= until:
                _explain(period, event)
        self._early = []
        return period

    def _worsen(self, period: Period, state: State) -> None:
        period.state = max(period.state, state, key=STATES.index)

    def _end_if_well(self, at: float) -> None:
        is_well = self._health == "healthy" and not (self._is_slow or self._is_leaderless)
        if is_well and self.periods and self.periods[-1].ended is None:
            self.periods[-1].ended = max(at, self.periods[-1].began)


def _explain(period: Period, event: Event) -> None:
    kind, node = event["type"], _subject(event)
    if kind == "cluster.restored":
        period.has_intention = True
        period.note("the data was replaced")
    elif kind in INTENTIONS:
        period.has_intention = True
        period.note(f"{node} {INTENTIONS[kind]}")
        if kind.startswith("member."):
            period.changed_members.add(node)
    else:
        period.has_accident = True
        period.note(f"{node} was paused" if kind == "node.paused" else _exit_text(node, event))


def _subject(event: Event) -> str:
    """A member that etcdctl has added has no node, so only its ID is known."""
    return str(event.get("node") or f"member {event.get('member')}")


def _exit_text(node: str, event: Event) -> str:
    if signal := event.get("signal"):
        return f"{node} exited ({signal})"
    code = event.get("code")
    return f"{node} went down" if code is None else f"{node} exited (exit code {code})"


def moment_of(text: str) -> float | None:
    """The time of an RFC 3339 text; None = it is invalid, or before the epoch."""
    with suppress(ValueError):
        moment = datetime.fromisoformat(text)
        if moment.tzinfo is not None and 1970 < moment.year < 9999:
            return moment.timestamp()
    return None


def moment_text(at: float) -> str:
    """RFC 3339 in UTC with milliseconds, as in events."""
    moment = datetime.fromtimestamp(round(at, 3), UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
