"""Starts the services of a run, and waits for each process until it has started (`rules.start`).

Replicas start one after the other, so that they take the same roles in each run. The time in which
a process is starting counts toward no limit of a step or a comparison.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf

from conclave.tools.explore.model.records import count_requests
from conclave.tools.explore.model.start import (
    Start,
    SuspectedPause,
    first_processes,
    late_requests,
    processes_of,
    starts_of,
)
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import (
    COMPUTING_S,
    FIRST_REQUEST_S,
    NEXT_REPLICA_S,
    SETTLE_S,
    START_TEST_MAX_S,
)
from conclave.tools.explore.run.kinds import FirstRun, RunKind
from conclave.tools.explore.run.rules import start as rules
from conclave.tools.explore.run.services import CpuUse, Services
from conclave.tools.scenario.plan.service import replicas_of, service_order


class Starts:
    """The starts of one run's processes. Methods raise `Failed` as those of `Services` do."""

    def __init__(self, kind: RunKind, services: Services) -> None:
        self._services = services
        self._scenario = services.cluster.scenario
        self._timeline = services.timeline
        self._clean = kind.clean
        self._is_first_run = isinstance(kind, FirstRun)
        self._usual = kind.starts if isinstance(kind, FirstRun) else kind.clean.usual_starts
        """The starts for which the run waits, by replica."""

    def start_all(self) -> None:
        """Start the declared services, and wait until they are ready and have started."""
        if self._scenario.is_one_shot:  # its steps start it
            return
        plans = self._scenario.drill.services
        for name in service_order(plans):
            if plans[name].depends_on:
                self.wait()
            for replica in replicas_of(name, plans[name]):
                self._services.launch(replica, NEXT_REPLICA_S if plans[name].replicas > 1 else inf)
                self._await_first_requests(replica)
            self._services.await_ready()
        if self._is_first_run and not self._usual:  # a moment now may save two clean runs
            self._timeline.wait_until(lambda: not self._look_unfinished(), SETTLE_S)
        elif self.is_starting():
            self.wait()
            self._services.settle()

    def is_starting(self) -> bool:
        """Whether a process is starting. None is awaited while the fault is active."""
        return self._timeline.phase is not Phase.ACTIVE and self._is_starting(self._usual)

    def wait(self) -> None:
        """Wait until no process is starting."""
        self._timeline.wait_until(lambda: not self.is_starting())

    def wait_for(self, replica: str) -> None:
        """Wait for one replica, even while the fault is active."""
        if replica in self._usual:
            own = {replica: self._usual[replica]}
            self._timeline.wait_until(lambda: not self._is_starting(own))

    def is_late(self, since_s: float, limit_s: float) -> bool:
        """Whether a wait has exceeded its limit, without the fault and the starts."""
        waited_s = self._timeline.waited_s(since_s)
        if waited_s <= limit_s:  # this saves the requests below
            return False
        return self._services.exceeds(waited_s - self.starting_s(waited_s), limit_s)

    def starting_s(self, last_s: float) -> float:
        """Return in how many of the last seconds a process was starting."""
        now_ms = self._timeline.clock.now_ms()
        spans = self._spans(self._usual, now_ms)
        return rules.covered_ms(spans, now_ms - 1e3 * last_s, now_ms) / 1e3

    def silent(self) -> list[str]:
        """Return the running replicas that have sent no request, unlike in the clean runs."""
        running = self._services.running_processes()
        return sorted(it.replica for it in running if it.replica in self._usual and not it.requests)

    def learn(self) -> dict[str, Start]:
        """Return all requests so far as the starts. The first clean run uses them from now on."""
        found = starts_of(first_processes(self._services.processes()).values(), self._usual)
        if self._is_first_run:
            self._usual = found
        return found

    def test(self, pauses: Mapping[str, SuspectedPause]) -> dict[str, Start]:
        """Wait for the end of each pause. Returns the starts that are longer than was known."""
        cpu, longer = CpuUse(self._services.cluster, pauses), dict[str, Start]()

        def have_ended() -> bool:
            processes = first_processes(self._services.processes())
            late, due_ms = late_requests(processes, self._usual), 0.0
            for replica in pauses.keys() & self._services.running():
                pause, process = pauses[replica], processes[replica]
                known = self._usual.get(replica)
                if start := rules.longer_start(pause, process, self._usual, late[replica]):
                    longer[replica] = known = start
                    pause = rules.next_pause(start)
                end_ms = rules.pause_end_ms(pause, process, known, is_computing=cpu.is_busy())
                due_ms = max(due_ms, end_ms)
            return self._timeline.clock.now_ms() >= due_ms

        self._timeline.wait_until(have_ended, START_TEST_MAX_S)
        return longer

    def _await_first_requests(self, replica: str) -> None:
        """Wait for the requests that decide a replica's role."""
        services, wait_until = self._services, self._timeline.wait_until

        def has_sent() -> bool:
            return count_requests(services.cluster.records(), replica) > 0

        if usual := self._usual.get(replica):
            beginning = {replica: usual.beginning()}
            wait_until(lambda: has_sent() or not self._is_starting(beginning))
        elif not self._is_first_run:  # it sends nothing in a clean run
            return
        elif self._scenario.plan_of(replica).ready is None or services.has_sessions(replica):
            cpu = CpuUse(services.cluster, [replica])
            wait_until(has_sent, FIRST_REQUEST_S)
            wait_until(lambda: has_sent() or not cpu.is_busy(), COMPUTING_S)
        usual_count = inf if self._is_first_run else self._clean.sent_at_start(replica)
        services.settle(lambda records: count_requests(records, replica) >= usual_count)

    def _look_unfinished(self) -> bool:
        return any(rules.looks_unfinished(self._scenario, it) for it in self._services.processes())

    def _is_starting(self, awaited: Mapping[str, Start]) -> bool:
        now_ms = self._timeline.clock.now_ms()
        return any(to_ms > now_ms for _, to_ms in self._spans(awaited, now_ms))

    def _spans(self, awaited: Mapping[str, Start], now_ms: float) -> list[rules.Span]:
        """Return the times in which a process of these replicas was starting."""
        if not awaited:
            return []
        starts, ends = self._services.starts_and_ends()
        owners, spans = self._scenario.owners, list[rules.Span]()
        for process in processes_of(starts, self._services.cluster.records()):
            if process.replica in awaited:
                service = owners[process.replica]
                roles = [it for name, it in self._usual.items() if owners[name] == service]
                start = process.start_among(awaited[process.replica], roles)
                spans += rules.starting_spans(self._scenario, process, start, ends, now_ms)
        return spans
