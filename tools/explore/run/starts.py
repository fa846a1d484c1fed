"""Starts the services of a run, and waits for each process until it has started (`start`).

Replicas start one after the other, so that they take the same roles in each run. The time in which
a process is starting counts toward no limit of a step or a comparison.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from math import inf
from typing import Final

from conclave.tools.drill.plan.service import replicas_of, service_order
from conclave.tools.explore.backend.processes import CpuUse
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.doubt import Doubt, late_requests, started_ms, with_margin_s
from conclave.tools.explore.model.records import count_requests
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.start import (
    Process,
    Start,
    first_processes,
    processes_of,
    starts_of,
)
from conclave.tools.explore.model.waits import (
    COMPUTING_S,
    DOUBT_MAX_S,
    FIRST_REQUEST_S,
    NEXT_REPLICA_S,
    SETTLE_S,
    START_S,
    START_SLOWDOWN,
    TRACE_POLL_MAX_S,
    TRACE_POLL_S,
)
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.timeline import TimeLimits

EXITS_MAX: Final = 3
"""A replica that has exited by itself more often is in a crash loop, and is no longer awaited."""


class Starts:
    """The starts of one run's processes. Methods raise `Failed` as those of `Services` do."""

    def __init__(
        self,
        scenario: Scenario,
        spec: RunSpec,
        services: Services,
        trace: RunTrace,
        limits: TimeLimits,
    ) -> None:
        self._scenario = scenario
        self._clean = spec.clean
        self._usual = spec.usual_starts
        self._services = services
        self._trace = trace
        self._limits = limits

    def start_all(self) -> None:
        """Start the declared services, and wait until they are ready and have started."""
        plans = self._scenario.drill.services
        for name in [] if self._scenario.is_one_shot else service_order(plans):
            if plans[name].depends_on:
                self.wait()
            for replica in replicas_of(name, plans[name]):
                self._services.launch(replica, NEXT_REPLICA_S if plans[name].replicas > 1 else inf)
                self._await_first_requests(replica)
            self._services.await_ready()
        if self._clean is None and not self._usual:
            self._wait_while(self._looks_unfinished, SETTLE_S)  # that may save two clean runs
        elif self.is_starting():
            self.wait()
            self._trace.settle()

    def is_starting(self) -> bool:
        """Whether a process is starting. None is awaited while the fault is active."""
        return not self._limits.is_active and self._is_starting(self._usual)

    def wait(self) -> None:
        """Wait until no process is starting."""
        self._wait_while(self.is_starting)

    def wait_for(self, replica: str) -> None:
        """Wait for one replica, even while the fault is active."""
        own = {name: start for name, start in self._usual.items() if name == replica}
        self._wait_while(lambda: self._is_starting(own))

    def is_late(self, since_s: float, limit_s: float) -> bool:
        """Whether a wait has exceeded its limit, without the fault and the starts."""
        waited_s = self._limits.waited_s(since_s)
        return waited_s > limit_s and self._limits.exceeds(
            waited_s - self.starting_s(waited_s), limit_s
        )

    def starting_s(self, last_s: float) -> float:
        """Return in how many of the last seconds a process was starting."""
        now_ms = time.time() * 1e3
        total_ms, counted_ms = 0.0, now_ms - 1e3 * last_s
        for began_ms, ended_ms in sorted(self._spans(self._usual, now_ms)):
            total_ms += max(0.0, min(ended_ms, now_ms) - max(began_ms, counted_ms))
            counted_ms = max(counted_ms, ended_ms)
        return total_ms / 1e3

    def silent(self) -> list[str]:
        """Return the running replicas that have sent no request, unlike in the clean runs."""
        present = {each.replica: each for each in self._processes()}
        awaited = self._services.running() & self._usual.keys() & present.keys()
        return sorted(each for each in awaited if not present[each].requests)

    # Clean runs.

    def learn(self) -> dict[str, Start]:
        """Return all requests so far as the starts. The first clean run uses them from now on."""
        found = starts_of(first_processes(self._processes()).values(), self._usual)
        if self._clean is None:
            self._usual = found
        return found

    def test(self, doubts: Mapping[str, Doubt]) -> dict[str, Start]:
        """Wait for the requests that may belong to the starts. Returns the starts that are longer
        than was known."""
        cpu, longer = CpuUse(lambda: self._services.pids(doubts)), dict[str, Start]()

        def may_come() -> bool:
            processes = first_processes(self._processes())
            late, due_ms = late_requests(processes, self._usual), 0.0
            for replica in doubts.keys() & self._services.running():
                process, doubt = processes[replica], doubts[replica]
                start, wait_s = self._usual.get(replica), doubt.wait_s
                if doubt.is_confirmed_by(late[replica]):
                    requests = {*late[replica], *(start.pauses_s if start else ())}
                    start = longer[replica] = starts_of([process], self._usual)[replica].only(
                        requests
                    )
                    wait_s = with_margin_s(max(start.pauses_s.values()))
                since_ms = started_ms(process, start)
                is_silent = all(each.time_ms <= since_ms for each in process.requests)
                wait_s += COMPUTING_S if cpu.is_busy() and is_silent else 0.0
                due_ms = max(due_ms, since_ms + 1e3 * wait_s)
            return time.time() * 1e3 < due_ms

        self._wait_while(may_come, DOUBT_MAX_S)
        return longer

    def _await_first_requests(self, replica: str) -> None:
        """Wait for the requests that decide a replica's role."""

        def count() -> int:
            return count_requests(self._trace.records(), replica)

        if usual := self._usual.get(replica):
            beginning = {replica: usual.beginning()}
            self._wait_while(lambda: not count() and self._is_starting(beginning))
        elif self._clean is not None:
            return
        elif self._scenario.plan_of(replica).ready is None or self._services.has_sessions(replica):
            cpu = CpuUse(lambda: self._services.pids([replica]))
            self._wait_while(lambda: not count(), FIRST_REQUEST_S)
            self._wait_while(lambda: not count() and cpu.is_busy(), COMPUTING_S)
        sent = self._clean.sent_at_start(replica) if self._clean else inf
        self._trace.settle(lambda records: count_requests(records, replica) >= sent)

    def _looks_unfinished(self) -> bool:
        return any(
            each.requests and not (each.is_waiting() or each.is_polling())
            for each in self._processes()
            if self._scenario.plan_of(each.replica).ready is None
        )

    def _processes(self) -> list[Process]:
        return processes_of(self._services.starts(), self._trace.records())

    def _is_starting(self, usual: Mapping[str, Start]) -> bool:
        now_ms = time.time() * 1e3
        return any(ended_ms > now_ms for _, ended_ms in self._spans(usual, now_ms))

    def _spans(self, usual: Mapping[str, Start], now_ms: float) -> Iterator[tuple[float, float]]:
        """Yield the times in which a process of these replicas was starting."""
        if not usual:
            return
        ends, owners = self._services.ends(), self._scenario.owners
        for process in (each for each in self._processes() if each.replica in usual):
            own = [each for each in ends if each.replica == process.replica]
            if sum(it.is_own and it.time_ms < process.began_ms for it in own) > EXITS_MAX:
                continue
            ended_ms = next((it.time_ms for it in own if it.time_ms > process.began_ms), inf)
            owner = owners[process.replica]
            others = (it for name, it in self._usual.items() if owners[name] == owner)
            start = process.start_among(usual[process.replica], others)
            margin_s = FIRST_REQUEST_S if self._scenario.plan_of(process.replica).ready else START_S
            first_max_s = START_SLOWDOWN * start.first_s + margin_s
            for span in process.starting_spans(start, first_max_s, min(now_ms, ended_ms)):
                yield span[0], min(span[1], ended_ms)

    def _wait_while(self, holds: Callable[[], bool], most_s: float = inf) -> None:
        began_s = time.monotonic()
        while (waited_s := time.monotonic() - began_s) < most_s and holds():
            self._limits.sleep(min(TRACE_POLL_MAX_S, max(TRACE_POLL_S, waited_s / 10)))
