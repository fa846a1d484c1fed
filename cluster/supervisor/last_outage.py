"""Tracks the last outage of the cluster or of a service, and the fault that caused it. Pure.

    fault ── health.unavailable ── leader.elected ── health.degraded or health.healthy
          └─ service.unavailable ─────────────────── service.available

The cluster has an outage while `conclave health` says `unavailable`. An outage that has ended keeps
its times. The moment without a leader during a transfer is not an outage.

A fault is not the cause merely because it came first. It causes an outage of the cluster if the
leader lacks a quorum with it, and would have one without it. It causes an outage of a service if
it has ended or paused that service. A slow disk or link proves nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from conclave.cluster.model.document import Event, LastOutage

TOGETHER_MS: Final = 100.0
"""Faults within this time count as one. A command such as `partition` injects several."""
TRANSFER_MS: Final = 1_000.0
"""A transfer that interrupts the cluster for longer is an outage."""
LATE_MS: Final = 1_000.0
"""A service may notice an outage of the cluster this long after its end."""


class Voters(NamedTuple):
    """The nodes with a vote, at one moment."""

    runs: Mapping[str, bool]
    needed: int
    """For a quorum, if all external members vote too."""
    cut: Collection[str]
    """The links that no message passes, such as `n1:n2`."""

    def can_lead(self, leader: str, undone: Collection[str] = ()) -> bool:
        """Whether a node has a quorum, if the nodes and links in `undone` had no fault."""
        running = [name for name, runs in self.runs.items() if runs or name in undone]
        cut = {*self.cut} - {*undone}
        reached = [each for each in running if not cut & {f"{leader}:{each}", f"{each}:{leader}"}]
        return leader in running and len(reached) >= self.needed

    def is_hit(self, subject: str) -> bool:
        """Whether it is a voter, or a cut link between two."""
        ends = subject.split(":")
        return all(end in self.runs for end in ends) and (len(ends) == 1 or subject in self.cut)


@dataclass(slots=True)
class Fault:
    """One or more faults that were injected together."""

    at_ms: float
    texts: dict[str, str]
    """What was done to each node, service or link."""
    leader: str | None = None
    """At that time."""

    @property
    def hits_leader(self) -> bool:
        """Whether it ends or pauses the leader's process."""
        return self.leader in self.texts

    def took_quorum(self, voters: Voters) -> bool:
        if self.leader is None:
            return False
        return voters.can_lead(self.leader, self.texts) and not voters.can_lead(self.leader)

    def __str__(self) -> str:
        shared = set.intersection(*({*subject.split(":")} for subject in self.texts))
        if len(shared) == 1 and all(":" in subject for subject in self.texts):
            return f"{shared.pop()} cut off"
        first = min(self.texts, key=lambda subject: subject != self.leader)
        text, others = f"{first} {self.texts[first]}", len(self.texts) - 1
        return f"{text} and {others} more" if others else text


@dataclass(slots=True)
class Outage:
    """Times are on the event clock; began_ms <= noticed_ms."""

    began_ms: float
    noticed_ms: float
    cause: Fault | str
    """Unless a fault has caused it, the reasons of the health or the error of the probe."""
    of_cluster: bool = False
    ended_ms: float | None = None
    """When the cluster served again."""
    election: Event | None = None
    services: dict[str, float | None] = field(default_factory=dict)
    """When each affected service was available again."""
    is_transfer: bool = False

    @property
    def cluster_is_down(self) -> bool:
        return self.of_cluster and self.ended_ms is None

    def counts(self, now_ms: float) -> bool:
        lasted_ms = (self.ended_ms or now_ms) - self.noticed_ms
        return not self.is_transfer or bool(self.services) or lasted_ms > TRANSFER_MS

    def document(self) -> LastOutage:
        def after(moment_ms: float | None) -> float | None:
            return None if moment_ms is None else round(moment_ms - self.began_ms, 3)

        return {
            "cause": str(self.cause),
            "established": isinstance(self.cause, Fault) or self.is_transfer,
            "began_ms": self.began_ms,
            "of_cluster": self.of_cluster,
            "elected": self.election["node"] if self.election else None,
            "elected_ms": after(self.election["t_ms"] if self.election else None),
            "resumed_ms": after(self.ended_ms),
            "services": {name: after(ended_ms) for name, ended_ms in self.services.items()},
        }


class Outages:
    """Takes the events of one run of a supervisor, in their order.

    Args:
        notice_ms: returns the longest time between a fault and the report of its outage.
        voters: returns the voters as they are now.
    """

    def __init__(self, notice_ms: Callable[[], float], voters: Callable[[], Voters]) -> None:
        self._voters = voters
        self._notice_ms = notice_ms
        self._last: Outage | None = None
        self._earlier: Outage | None = None
        """The last one that counts, before `_last`."""
        self._faults: list[Fault] = []
        """The recent faults of voters that no outage has followed, oldest first."""
        self._service_faults: dict[str, Fault] = {}
        """That of each service whose process has ended or is paused."""
        self._election: Event | None = None
        self._transfer_ms = self._stall_ms = -inf
        self._is_stopping = False

    def last(self, now_ms: float) -> LastOutage | None:
        """The last outage, which may still go on."""
        outage = self._last if self._last and self._last.counts(now_ms) else self._earlier
        return outage.document() if outage else None

    def take(self, event: Event) -> None:
        """For `EventLog.follow`."""
        kind, at_ms, last = event["type"], event["t_ms"], self._last
        self._is_stopping |= kind == "cluster.stopping"
        if self._is_stopping:
            return
        if text := fault_text(event):
            self._take_fault(event, text)
        elif kind == "leader.elected":
            self._election = event
            if last and last.cluster_is_down:
                last.election = event
        elif kind == "health.unavailable" and not (last and last.cluster_is_down):
            self._take_unavailable(at_ms, event.get("reasons", ""))
        elif kind in ("health.healthy", "health.degraded") and last and last.cluster_is_down:
            last.ended_ms = at_ms
        elif kind.startswith("service."):
            self._take_service(event)
        elif kind == "raft.disk_stalled":
            self._stall_ms = at_ms
        elif kind == "raft.campaign" and event.get("detail") == "transfer":
            self.take_transfer(at_ms, 0)

    def take_transfer(self, at_ms: float, term: int) -> None:
        """A transfer has just begun, or has ended with an election in `term`."""
        if at_ms - self._stall_ms < TRANSFER_MS:  # the leader gives up because of its disk
            return
        self._transfer_ms, last = at_ms, self._last
        if last is None or at_ms - last.noticed_ms > TRANSFER_MS or _is_forced(last.cause):
            return
        if last.cluster_is_down or (last.election and last.election["term"] == term):
            last.is_transfer, last.began_ms, last.cause = True, last.noticed_ms, "transfer"

    def _take_fault(self, event: Event, text: str) -> None:
        subject, at_ms = event.get("target") or event["node"], event["t_ms"]
        if event["type"].startswith("service."):
            self._service_faults[subject] = Fault(at_ms, {subject: text})
            return
        is_impairment = event["type"] == "fault.set" and event["kind"] != "link"
        if is_impairment or not self._voters().is_hit(subject):
            return
        self._faults = [each for each in self._faults if self._is_recent(each.at_ms, at_ms)]
        last = self._last.cause if self._last and self._last.of_cluster else None
        fault = self._faults[-1] if self._faults else last
        if not isinstance(fault, Fault) or at_ms - fault.at_ms >= TOGETHER_MS:
            fault = Fault(at_ms, {}, self._election["node"] if self._election else None)
            self._faults.append(fault)
        fault.texts.setdefault(subject, text)
        self._transfer_ms = -inf

    def _take_unavailable(self, at_ms: float, reasons: str) -> None:
        last, voters = self._last, self._voters()
        recent = [each for each in reversed(self._faults) if self._is_recent(each.at_ms, at_ms)]
        fault = next((each for each in recent if each.took_quorum(voters)), None)
        self._faults = []
        if at_ms - self._transfer_ms < TRANSFER_MS and not _is_forced(fault):
            outage = self._begin(at_ms, "transfer")
            outage.is_transfer = True
        else:
            outage = self._begin(at_ms, fault or reasons)
            is_symptom = last and not last.of_cluster and not isinstance(last.cause, Fault)
            if last and is_symptom and self._is_recent(last.began_ms, at_ms):
                # A service has noticed it first.
                outage.began_ms = outage.began_ms if fault else last.began_ms
                outage.services = {
                    name: ended_ms
                    for name, ended_ms in last.services.items()
                    if ended_ms is None or ended_ms > outage.began_ms
                }
        outage.of_cluster = True
        if self._election and self._election["t_ms"] >= outage.began_ms:
            outage.election = self._election  # a leader that was cut off looked healthy until then

    def _take_service(self, event: Event) -> None:
        kind, service, last = event["type"], event.get("node", ""), self._last
        if kind in ("service.resumed", "service.serving", "service.removed"):
            self._service_faults.pop(service, None)
        if kind == "service.unavailable":
            self._take_failed_probe(event)
        elif last and last.services.get(service, 0) is None:
            if kind == "service.available":
                last.services[service] = event["t_ms"]
            elif kind == "service.removed":
                del last.services[service]

    def _take_failed_probe(self, event: Event) -> None:
        """The service joins an outage at the same time, unless it has a fault of its own."""
        service, at_ms, last = event["node"], event["t_ms"], self._last
        fault = self._service_faults.pop(service, None)
        if fault and not self._is_recent(fault.at_ms, at_ms):
            fault = None
        if last is None or last.cluster_is_down:
            joins = last is not None
        elif last.ended_ms is not None:
            joins = not fault and at_ms - event.get("late_ms", 0) <= last.ended_ms + LATE_MS
        else:
            goes_on = None in last.services.values() and self._is_recent(last.began_ms, at_ms)
            joins = not fault and goes_on
        if last is None or not joins:
            last = self._begin(at_ms, fault or f"{service}: {event.get('error')}")
        last.services[service] = None

    def _begin(self, at_ms: float, cause: Fault | str) -> Outage:
        if self._last and self._last.counts(at_ms):
            self._earlier = self._last
        self._last = Outage(cause.at_ms if isinstance(cause, Fault) else at_ms, at_ms, cause)
        return self._last

    def _is_recent(self, moment_ms: float, now_ms: float) -> bool:
        return now_ms - moment_ms <= self._notice_ms()


def fault_text(event: Event) -> str:
    """What an event does to its node, service or link; "" = it is not a fault."""
    match event["type"].partition("."):
        case ("node" | "service", _, "signalled") if event["signal"] == "SIGKILL":
            return "killed"
        case ("node" | "service", _, "paused"):
            return "paused"
        case ("node" | "service", _, "stopping"):
            return "stopped"
        case ("node" | "service", _, "exited") if not event.get("expected"):
            return f"exited ({event.get('reason')})"
        case ("fault", _, "set") if event["kind"] != "pause":
            return str(event["text"])
        case _:
            return ""


def _is_forced(cause: Fault | str | None) -> bool:
    """A leader that is stopped transfers its leadership, but the stop is the cause."""
    return isinstance(cause, Fault) and cause.hits_leader
