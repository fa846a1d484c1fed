"""Starts and watches the services of a run."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from math import inf
from typing import Final, cast

from conclave.cluster.model.document import Event, Exit, exit_reason
from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.cluster import RunCluster
from conclave.tools.explore.model.panic import Panic, is_panic
from conclave.tools.explore.model.result import Failed, OwnExit
from conclave.tools.explore.model.start import Process, processes_of
from conclave.tools.explore.model.timeline import Phase, Timeline
from conclave.tools.explore.model.waits import CPU_POLL_S, QUIET_S, SERVICE_POLL_MS, SETTLE_S
from conclave.tools.explore.output.lines import NIL_ACCESS
from conclave.tools.explore.run.rules.election import has_lost_lease
from conclave.tools.explore.run.rules.limits import Limits, starved_s
from conclave.tools.explore.run.rules.service import Next, decide, may_exit
from conclave.tools.explore.run.rules.start import End
from conclave.tools.scenario.measure.events import is_death
from conclave.tools.scenario.plan.service import replicas_of
from conclave.tools.terminal.view.trace_marks import time_ms_of

BUSY_FRACTION: Final = 0.03
"""Processes that use more than this fraction of one CPU are computing."""


class Services:
    """The services of one run, and what all its other parts share. Methods raise `Failed`.

    Args:
        load: returns the machine's load in the last seconds, as far as it extends a limit.
    """

    def __init__(
        self,
        cluster: RunCluster,
        timeline: Timeline,
        limits: Limits,
        load: Callable[[float], float],
    ) -> None:
        self.cluster = cluster
        self.timeline = timeline
        self.limits = limits
        self._scenario = cluster.scenario
        self._owners = cluster.scenario.owners
        self._load = load
        self._launched_s: dict[str, float] = {}
        self.ready_s: dict[str, float] = {}
        """How long each replica took to become ready for the first time."""

    def launch(self, replica: str, most_s: float) -> None:
        """Start a replica for the first time, and wait up to `most_s` until it is ready."""
        self._launched_s[replica] = self.timeline.clock.now_s()
        self.cluster.start(replica)
        self._await_ready(replica, most_s)

    def restart(self, replica: str) -> None:
        """Start a replica that was killed, unless a step was stopping it."""
        state = self.cluster.rows()[replica]["state"]
        if state in ("exited", "backoff", "failed") and not self._scenario.is_one_shot:
            self.cluster.start(replica)

    def await_ready(self) -> None:
        """Wait until all services are ready, but those that a step has stopped."""
        for replica, launched_s in self._launched_s.items():
            self._await_ready(replica, inf)
            self.ready_s.setdefault(replica, self.timeline.clock.now_s() - launched_s)

    def settle(self, is_done: Callable[[Sequence[Record]], bool] = lambda _: False) -> None:
        """Wait until the services only repeat earlier requests, as polls and keep-alives do."""
        known, since_s = -1, 0.0

        def is_settled() -> bool:
            nonlocal known, since_s
            now_s, records = self.timeline.clock.now_s(), self.cluster.records()
            kinds = len({(each.service, each.verb, each.key, each.request) for each in records})
            if kinds != known:
                known, since_s = kinds, now_s
            return is_done(records) or now_s - since_s >= QUIET_S

        self.timeline.wait_until(is_settled, SETTLE_S)

    def exceeds(self, waited_s: float, limit_s: float) -> bool:
        """Whether a wait has exceeded its limit, without the time that an overload has cost."""
        if waited_s <= limit_s:
            return False
        load = self._load(waited_s)
        cpu_s = self.cluster.cpu_s(self._owners) if load > 1 else 0.0
        return waited_s > limit_s + starved_s(load, cpu_s, limit_s)

    def check_exits(self) -> None:
        """Check that each replica that has exited by itself may do so."""
        if self._scenario.is_one_shot:
            return
        for death in self._deaths():
            replica, ended = death["node"], cast(Exit, death)
            if not may_exit(self._scenario.plan_of(replica), ended, self.timeline.phase):
                raise self._exit_failure(replica, ended)

    def running(self) -> frozenset[str]:
        """Return the replicas that are running."""
        rows = self.cluster.rows()
        return frozenset(it for it in self._owners if rows[it]["state"] == "running")

    def has_sessions(self, replica: str) -> bool:
        """Whether all leases of a replica stand for its process, and none for data."""
        for name, plan in self._scenario.drill.services.items():
            if plan.leads and replica in (plan.group or replicas_of(name, plan)):
                return True
        return self._scenario.is_one_shot

    def starts(self) -> list[tuple[float, str]]:
        """Return the time and the replica of each start."""
        return self.starts_and_ends()[0]

    def starts_and_ends(self) -> tuple[list[tuple[float, str]], list[End]]:
        """As `starts`, with the end of each process."""
        events = [it for it in self.cluster.events() if it.get("node") in self._owners]
        starts = [(time_ms_of(it), it["node"]) for it in events if it["type"] == "service.starting"]
        exits = (each for each in events if each["type"] == "service.exited")
        return starts, [End(time_ms_of(each), each["node"], is_death(each)) for each in exits]

    def processes(self) -> list[Process]:
        """Return each process so far, with its records."""
        return processes_of(self.starts(), self.cluster.records())

    def running_processes(self) -> list[Process]:
        """Return the present process of each replica that is running."""
        latest = {each.replica: each for each in self.processes()}
        return [latest[each] for each in self.running() & latest.keys()]

    def exits(self) -> list[OwnExit]:
        """Return the exits that neither the fault nor a step has ordered."""
        found = list[OwnExit]()
        for death in self._deaths():
            log = tuple(self.cluster.log_of(death["node"], death["log_offset"]))
            reason = exit_reason(cast(Exit, death))
            found.append(OwnExit(time_ms_of(death), death["node"], reason, log))
        return found

    def panics(self, exits: Sequence[OwnExit], usual: Iterable[Panic]) -> list[Panic]:
        """Return each replica's first exit or panic, unless it is usual. A restart hides both."""
        known = {(each.replica, each.identity) for each in usual}
        found = filter(None, (self._panic_of(each, exits) for each in self._owners))
        return [each for each in found if (each.replica, each.identity) not in known]

    def _panic_of(self, replica: str, exits: Sequence[OwnExit]) -> Panic | None:
        intended = set[str]()  # some controllers exit by a call of `panic`
        for each in (it for it in exits if it.replica == replica):
            if not self._has_stepped_down(each):
                return Panic(replica, f"exits ({each.reason})", each.log)
            intended.update([*filter(is_panic, each.log)][-1:])
        log = tuple(self.cluster.log_of(replica))
        if any(is_panic(line) and line not in intended for line in log):
            return Panic(replica, "panics", log)
        return None

    def _has_stepped_down(self, ended: OwnExit) -> bool:
        """Whether a process has exited after the loss of its Lease, and not by a crash."""
        starts_ms = (at_ms for at_ms, replica in self.starts() if replica == ended.replica)
        began_ms = max((each for each in starts_ms if each < ended.time_ms), default=0.0)
        own = (each for each in self.cluster.records() if each.service == ended.replica)
        records = (each for each in own if began_ms <= each.time_ms <= ended.time_ms)
        return has_lost_lease(records, ended.time_ms) and not any(map(NIL_ACCESS.search, ended.log))

    def _deaths(self) -> list[Event]:
        return [it for it in self.cluster.events() if is_death(it) and it["node"] in self._owners]

    def _await_ready(self, replica: str, most_s: float) -> None:
        """Wait for a replica, and give up without a failure after `most_s`."""
        timeline, began_s = self.timeline, self.timeline.clock.now_s()
        while not self.cluster.reaches(replica, "running", SERVICE_POLL_MS):
            if timeline.clock.now_s() - began_s >= most_s:
                return
            timeline.sleep(0)  # the search may have ended the run
            row, phase = self.cluster.rows()[replica], timeline.phase
            limit_s = self.limits.ready_s(replica, phase)
            is_late = self.exceeds(timeline.waited_s(began_s), limit_s)
            match decide(self._scenario.plan_of(replica), row, phase, is_late=is_late):
                case Next.GO_ON:
                    return
                case Next.START_AGAIN:
                    self.cluster.start(replica)
                case Next.EXITS:
                    raise self._exit_failure(replica, cast(Exit, row["exit"]))
                case Next.NOT_READY:
                    raise Failed(
                        "not-ready",
                        f"{self._owners[replica]} does not become ready",
                        f"{replica} is {row['state']} after {limit_s:.3g} s",
                        *self.cluster.log_of(replica),
                        *self._start_hint(replica),
                    )

    def _exit_failure(self, replica: str, ended: Exit) -> Failed:
        facts = "\n".join([exit_reason(ended), *self.cluster.log_of(replica)])
        text, line = f"{self._owners[replica]} exits", f"{replica}: {facts}"
        if self._scenario.plan_of(replica).restart is None:
            return Failed("exits", f"{text} without a fault", line, *self._start_hint(replica))
        return Failed("exits", text, line, facts=facts)

    def _start_hint(self, replica: str) -> list[str]:
        """A stand-in knows what its pod lacks. After a fault, that is not the cause."""
        if self.timeline.phase is Phase.BEFORE and (hint := self.cluster.start_hint(replica)):
            return [hint]
        return []


class CpuUse:
    """Tells whether replicas are computing. A program that sends nothing may still be at work."""

    def __init__(self, cluster: RunCluster, replicas: Container[str]) -> None:
        self._cluster = cluster
        self._replicas = replicas
        self._read_s: float | None = None
        self._used_s = 0.0
        self._is_busy = True

    def is_busy(self) -> bool:
        """Whether they were computing in the last interval; True until one has passed."""
        now_s = self._cluster.clock.now_s()
        if self._read_s is None or now_s - self._read_s > CPU_POLL_S:
            used_s = self._cluster.cpu_s(self._replicas)
            if self._read_s is not None:  # the sum falls when a process exits
                self._is_busy = abs(used_s - self._used_s) > BUSY_FRACTION * (now_s - self._read_s)
            self._read_s, self._used_s = now_s, used_s
        return self._is_busy
