"""Tracks the last outage of the cluster or of a service, and the fault before it. Pure.

    fault ── health.unavailable ── leader.elected ── health.degraded or health.healthy
          └─ service.unavailable ─────────────────── service.available

The cluster has an outage while `conclave health` says `unavailable`. An outage that has ended keeps
its times. The moment without a leader during a transfer is not an outage.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Final

from conclave.cluster.model.document import Event, LastOutage

TOGETHER_MS: Final = 100.0
"""Faults within this time count as one. A command such as `partition` injects several."""
TRANSFER_MS: Final = 1_000.0
"""A transfer that interrupts the cluster for longer is an outage."""


@dataclass(slots=True)
class Fault:
    """One or more faults that were injected together."""

    at_ms: float
    text: str
    subjects: set[str]
    """The nodes, services and links."""
    hits_leader: bool = False
    """It ends or pauses the leader's process."""

    def __str__(self) -> str:
        others = len(self.subjects) - 1
        return f"{self.text} and {others} more" if others else self.text


@dataclass(slots=True)
class Outage:
    """Times are on the event clock; began_ms <= noticed_ms."""

    began_ms: float
    noticed_ms: float
    cause: Fault | str
    """Without a recent fault, the reasons of the health or the error of the probe."""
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
    """

    def __init__(self, notice_ms: Callable[[], float]) -> None:
        self._notice_ms = notice_ms
        self._last: Outage | None = None
        self._earlier: Outage | None = None
        """The last one that counts, before `_last`."""
        self._fault: Fault | None = None
        """The latest fault, until an outage follows it."""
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
        elif kind == "service.unavailable":
            goes_on = last and (last.cluster_is_down or self._is_recent(last.began_ms, at_ms))
            cause = f"{event['node']}: {event.get('error')}"
            self._outage(at_ms, cause, goes_on=bool(goes_on)).services[event["node"]] = None
        elif kind == "service.available" and last and last.services.get(event["node"], 0) is None:
            last.services[event["node"]] = at_ms
        elif kind == "service.removed" and last and last.services.get(event["node"], 0) is None:
            del last.services[event["node"]]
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
        fault = self._fault or (self._last.cause if self._last else None)
        if not isinstance(fault, Fault) or at_ms - fault.at_ms >= TOGETHER_MS:
            fault = self._fault = Fault(at_ms, f"{subject} {text}", set())
        fault.subjects.add(subject)
        is_leader = self._election is not None and subject == self._election["node"]
        fault.hits_leader |= is_leader and event["type"] != "fault.set"
        self._transfer_ms = -inf

    def _take_unavailable(self, at_ms: float, reasons: str) -> None:
        last = self._last
        if at_ms - self._transfer_ms < TRANSFER_MS and not _is_forced(self._fault):
            self._fault = None
            outage = self._outage(at_ms, "transfer", goes_on=False)
            outage.is_transfer = True
        elif last and not last.of_cluster:  # a service has noticed it first
            outage = self._outage(at_ms, reasons, goes_on=self._is_recent(last.began_ms, at_ms))
        else:
            outage = self._outage(at_ms, reasons, goes_on=False)
        outage.of_cluster = True
        if self._election and self._election["t_ms"] >= outage.began_ms:
            outage.election = self._election  # a leader that was cut off looked healthy until then

    def _outage(self, at_ms: float, reasons: str, *, goes_on: bool) -> Outage:
        """The last outage if it `goes_on` and no fault has followed it, or else a new one."""
        fault, last = self._fault, self._last
        if fault and not self._is_recent(fault.at_ms, at_ms):
            fault = None
        if last and goes_on and (last.cluster_is_down or not fault):
            return last
        if last and last.counts(at_ms):
            self._earlier = last
        self._fault = None
        self._last = Outage(fault.at_ms if fault else at_ms, at_ms, fault or reasons)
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
