"""Measures the downtime of each disaster of a run, and the writes that were given up. Pure.

A *disaster* begins with a lost disk, or else with a rollback. It ends with that rollback, or when
no member lacks its disk any more.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from conclave.tools.check import History, Operation
from conclave.tools.drill.judge.disaster.epoch import Epoch, split
from conclave.tools.drill.judge.disaster.kept import losses_of
from conclave.tools.drill.judge.final_state import count_operations
from conclave.tools.drill.judge.lateness import Lateness
from conclave.tools.drill.judge.leader_loss import times_without_leader
from conclave.tools.drill.judge.measure import longest_silence
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.probe.message import Recording
from conclave.tools.drill.report.document import (
    FAILOVER,
    Disaster,
    Injection,
    Operations,
    ServiceDisaster,
    ServiceOutage,
    ServiceResult,
)
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.measure.rollback import Rollback
from conclave.tools.scenario.measure.span import ServiceSpan

UNSAVED_MS: Final = 1_000.0
"""A node may show a write that a majority has saved before it has saved the write itself. So its
responses in this time before a kill prove nothing about its disk."""
UNSEEN_MS: Final = 250.0
"""A member may lead for this long before the supervisor notices it."""
WORKING_MS: Final = 2_000.0
"""A service that has no failure for this long works. A shorter pause is a part of its downtime."""


class LostDisk(NamedTuple):
    """An event `node.disk_lost`."""

    at_ms: float
    node: str
    set_aside: str


class Period(NamedTuple):
    """The course of one disaster."""

    disks: Sequence[LostDisk]
    repaired_ms: float
    """A moment within the step that ended it; infinite = none did."""
    rollback: int | None = None
    """The index of that step among the rollbacks."""


class Disasters:
    """A run, seen with the writes that it gave up on purpose. Most runs have one epoch."""

    def __init__(
        self,
        history: History,
        recording: Recording,
        rollbacks: Sequence[Rollback],
        injections: Sequence[Injection],
        events: Sequence[dict[str, Any]],
        endpoints: Mapping[str, str],
        services: Sequence[ServiceRun],
    ) -> None:
        """The arguments after `history` are the fields of `Run`."""
        self._rollbacks = rollbacks
        self._injections = injections
        self._endpoints = endpoints
        self._history = history
        self._at_ms = recording.at_ms
        self._emptied = [
            each
            for each in events
            if each["type"] == "node.disk_lost"
            or (each["type"] == "change.finished" and each["command"] in ("replace", "remove"))
        ]
        self._leaderless = times_without_leader(events)
        self._kills = [each for each in injections if each.verb == "kill"]
        self._given_up: dict[tuple[str, int | None], list[tuple[float, float]]] = {}
        """The times of the writes that were given up, by service and rollback."""
        self.epochs = split(history, rollbacks)
        self.losses = list(losses_of(self.epochs, rollbacks, self._survives))
        self.services = [self._excused(each) for each in services]

    def operations(self) -> Operations:
        """Count the operations. A write that was given up is not lost."""
        counts = [count_operations(each.history) for each in self.epochs]
        return Operations(
            acked=sum(each.acked for each in counts),
            failed=sum(each.failed for each in counts),
            unknown=sum(each.outcome == "unknown" for each in self._history.operations),
            unknown_applied=sum(each.unknown_applied for each in counts),
            lost=sum(each.lost for each in counts) + sum(each.lost for each in self.losses),
            duplicated=sum(each.duplicated for each in counts),
            stale=sum(each.stale for each in counts),
        )

    def measure(
        self, services: Sequence[ServiceResult], lateness: Lateness
    ) -> tuple[Disaster, ...]:
        """Return the rows of the report."""
        return tuple(self._measure(period, services, lateness) for period in self._periods())

    def _survives(self, operation: Operation, rollback: Rollback) -> bool:
        node = self._endpoints.get(operation.endpoint)
        at_ms, until_ms = self._at_ms(operation.start_ns), self._at_ms(rollback.began_ns)
        return (
            node in rollback.survivors
            and not any(
                each.get("node") == node and at_ms < each["at_ms"] < until_ms
                for each in self._emptied
            )
            and not any(node in k.nodes and abs(k.at_ms - at_ms) < UNSAVED_MS for k in self._kills)
        )

    def _excused(self, service: ServiceRun) -> ServiceRun:
        promises = service.promises
        for number, loss in enumerate(self.losses):
            times_ns = loss.safe_ns, loss.rollback.began_ns, loss.served_ns
            times = *map(self._at_ms, times_ns), self._halted_ms(number)
            promises, self._given_up[service.name, number] = excused(promises, *times)
        return replace(service, promises=promises)

    def _halted_ms(self, number: int) -> float:
        """Return when the stores before a rollback had stopped committing for good: they had no
        leader, and no client got a response. Infinite = that is not known."""
        loss = self.losses[number]
        began_ms, served_ms = self._at_ms(loss.rollback.began_ns), self._at_ms(loss.served_ns)
        lost = [lo for lo, hi in self._leaderless if lo < served_ms and hi > began_ms]
        return max([max(lost, default=inf), *self._acked_ms(self.epochs[number])]) + UNSEEN_MS

    def _acked_ms(self, epoch: Epoch, client: str = "") -> Iterator[float]:
        """Yield when the writes of one client were acknowledged; "" = of all."""
        writes = epoch.writes.values()
        return (self._times(each)[1] for each in writes if client in ("", each.client))

    def _periods(self) -> Iterator[Period]:
        rollbacks = [
            {"type": "rollback", "at_ms": self._at_ms(each.began_ns), "number": number}
            for number, each in enumerate(self._rollbacks)
        ]
        disks, lacking = list[LostDisk](), set[str]()
        for event in sorted([*self._emptied, *rollbacks], key=lambda each: each["at_ms"]):
            if event["type"] == "node.disk_lost":
                disks.append(LostDisk(event["at_ms"], event["node"], event["set_aside"]))
                lacking.add(event["node"])
                continue
            lacking.discard(event.get("node", ""))
            if event["type"] == "rollback" or (disks and not lacking):
                yield Period(disks, event["at_ms"], event.get("number"))
                disks, lacking = [], set()
        if disks:
            yield Period(disks, inf)

    def _step(self, at_ms: float, *verbs: str) -> Injection | None:
        """Return the last step with one of these verbs that began before a time."""
        steps = reversed(self._injections)
        return next((s for s in steps if s.verb in verbs and s.at_ms <= at_ms < inf), None)

    def _measure(
        self, period: Period, services: Sequence[ServiceResult], lateness: Lateness
    ) -> Disaster:
        disks, number = period.disks, period.rollback
        loss = None if number is None else self.losses[number]
        verbs = ("restore", "recover") if loss else ("replace", "remove", "exec")
        repair = self._step(period.repaired_ms, *verbs)
        began_ms, served_ms = self._began_ms(period), self._served_ms(period)
        outage = self._longest_outage(began_ms, served_ms)
        writes = [self._times(each) for each in loss.given_up] if loss else []
        writes += [times for s in services for times in self._given_up.get((s.name, number), ())]
        moments = [at_ms for times in writes for at_ms in times] or [0.0]
        places = [each.set_aside for each in disks] + ([loss.rollback.set_aside] if loss else [])
        return Disaster(
            began_ms=began_ms,
            disks=tuple(sorted({each.node for each in disks})),
            repair=repair.verb if repair else "",
            repaired_ms=repair.ended_ms - began_ms if repair and repair.ended_ms else None,
            downtime_ms=lateness.waited_ms(*outage) if served_ms < inf else None,
            given_up=len(writes) if period.repaired_ms < inf else None,
            given_up_ms=max(moments) - min(moments) if period.repaired_ms < inf else None,
            services=tuple(
                self._of_service(each, period, began_ms, outage[0], served_ms)
                for each in services
                if each.probes or each.spans
            ),
            set_aside=tuple(dict.fromkeys(places)),
        )

    def _began_ms(self, period: Period) -> float:
        disks = period.disks
        began_ms = disks[0].at_ms if disks else period.repaired_ms
        if disks and (kill := self._step(began_ms, "kill")) and disks[0].node in kill.nodes:
            began_ms = kill.at_ms
        if period.rollback is None:
            return began_ms
        # An earlier fault may have begun the outage.
        return min(began_ms, max(self._acked_ms(self.epochs[period.rollback]), default=inf))

    def _served_ms(self, period: Period) -> float:
        """Return when the client that fails over could write again; infinite = never."""
        if period.rollback is not None:
            later = self.epochs[period.rollback + 1 :]
            return min((ms for each in later for ms in self._acked_ms(each, FAILOVER)), default=inf)
        writes = (w for each in self.epochs for w in each.writes.values() if w.client == FAILOVER)
        times = map(self._times, writes)
        return min((acked for sent, acked in times if sent > period.disks[-1].at_ms), default=inf)

    def _of_service(
        self,
        service: ServiceResult,
        period: Period,
        began_ms: float,
        outage_ms: float,
        served_ms: float,
    ) -> ServiceDisaster:
        faults = (each.at_ms for each in self._injections if each.harmful)
        next_ms = min((at_ms for at_ms in faults if at_ms > period.repaired_ms), default=inf)
        commits = next(each.promises.commits for each in self.services if each.name == service.name)
        commit_ms = min((ms for _, ms in commits if ms >= served_ms), default=inf)
        given_up = self._given_up.get((service.name, period.rollback), ())
        return ServiceDisaster(
            name=service.name,
            downtime_ms=service_downtime_ms(service, (began_ms, next_ms), outage_ms, commit_ms),
            given_up=len(given_up) if service.writes else None,
        )

    def _longest_outage(self, began_ms: float, served_ms: float) -> tuple[float, float]:
        """A cluster may serve for a long time between the loss of two disks."""
        acked = sorted(ms for each in self.epochs for ms in self._acked_ms(each, FAILOVER))
        return longest_silence(acked, began_ms, served_ms)

    def _times(self, write: Operation) -> tuple[float, float]:
        return self._at_ms(write.start_ns), self._at_ms(write.end_ns or write.start_ns)


def service_downtime_ms(
    service: ServiceResult, period: tuple[float, float], outage_ms: float, commit_ms: float
) -> float | None:
    """Return the time until a service's last failure had ended, without the times in which it
    worked; None = it has not ended.

    Args:
        period: from the start of the disaster until the next fault.
        outage_ms: when the cluster's outage began. The time counts from there at the latest.
        commit_ms: the first write of `fresh` after that outage. A service that has shown it works
            again, and its later delays belong to `stale_max`.
    """
    began_ms, next_ms = period
    failures: list[ServiceOutage | ServiceSpan] = [*service.outages]
    failures += [
        each
        for each in service.spans
        if each.kind != "leader"
        and not (each.kind == "stale" and each.ended_ms and each.began_ms > commit_ms)
    ]
    own = [f for f in failures if f.began_ms < next_ms and (f.ended_ms or inf) > began_ms]
    since_ms = max(began_ms, min([outage_ms, *(each.began_ms for each in own)]))
    ended_ms, worked_ms = since_ms, 0.0
    for failure in sorted(own, key=lambda each: each.began_ms):
        if failure.began_ms - ended_ms >= WORKING_MS:
            worked_ms += failure.began_ms - ended_ms
        ended_ms = max(ended_ms, failure.ended_ms or inf)
    is_gone = service.outcome in ("died", "down") and next_ms == inf
    return None if is_gone or ended_ms == inf else ended_ms - since_ms - worked_ms


def excused(
    run: PromiseRun, safe_ms: float, began_ms: float, served_ms: float, halted_ms: float = inf
) -> tuple[PromiseRun, list[tuple[float, float]]]:
    """Return the run as if the rollback had kept what it was allowed to give up. Also return when
    each write that it gave up was sent and acknowledged.

    The revisions of a service's writes are not known, so their times decide.

    Args:
        safe_ms, served_ms: as in `Loss`.
        began_ms: when the step began.
        halted_ms: the old stores committed no write that was sent later. If the service has
            acknowledged such a write, the rollback is not the cause of its loss.
    """
    # The key of `fresh` has an older value again, which is current until the next commit.
    oldest = max((number for number, at_ms in run.commits if at_ms < safe_ms), default=0)
    newest = max((number for number, at_ms in run.commits if at_ms < served_ms), default=0)
    fresh = tuple(
        (replica, at_ms, max(shown, newest) if at_ms >= began_ms and shown >= oldest else shown)
        for replica, at_ms, shown in run.fresh
    )
    run = replace(run, fresh=fresh)
    missing = {number for number, acked, listed in run.writes or () if acked and not listed}
    given_up = {
        number: (sent_ms, acked_ms)
        for number, sent_ms, acked_ms in run.write_times
        if number in missing and acked_ms >= safe_ms and sent_ms < min(served_ms, halted_ms)
    }
    writes = run.writes and tuple((n, ok, times + (n in given_up)) for n, ok, times in run.writes)
    return replace(run, writes=writes), list(given_up.values())
