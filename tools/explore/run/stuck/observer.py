"""Collects the facts at the end of each step of the first clean run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from conclave.cluster.host.log_errors import error_excerpt, error_messages
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.model.progress import Sign, StepProgress
from conclave.tools.explore.model.records import without_numbers
from conclave.tools.explore.model.result import Panic
from conclave.tools.explore.model.scenario import is_check, is_wait
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.kinds import POD
from conclave.tools.explore.run.stuck.facts import LoggedError, StepEnd
from conclave.tools.explore.run.stuck.signs import signs_of
from conclave.tools.explore.run.stuck.summary import summary_of


class Observer:
    """Follows one run. Methods raise `ClusterError`."""

    def __init__(self, cluster: KubeCluster) -> None:
        self._cluster = cluster
        self._scenario = cluster.scenario
        self._ends: list[StepEnd] = []
        self._began_ms = self._changed_ms = 0.0
        self._began_at = dict.fromkeys(self._scenario.owners, 0)
        self._changed_at = dict(self._began_at)
        """The offset in each replica's log at the step's beginning, and at the last change."""
        self._logged = Counter[tuple[str, str]]()

    def note_change(self) -> None:
        """An object has just changed."""
        self._changed_ms = self._cluster.clock.now_ms()
        self._changed_at = self._cluster.log_sizes()

    def end_step(self, number: int, *, has_passed: bool = True) -> None:
        """The objects have come to rest after a step, or the step has failed."""
        cluster, steps = self._cluster, self._scenario.drill.steps
        action = number
        while action and is_wait(steps[action - 1]):
            action -= 1
        if self._ends and self._ends[-1].step >= action:
            return
        health, records, sizes = (
            Health(cluster.store.snapshot()),
            cluster.records(),
            cluster.log_sizes(),
        )
        failures = [it for it in cluster.failed_connections() if it[1].time_ms >= self._began_ms]
        self._ends.append(
            StepEnd(
                step=action,
                has_passed=has_passed,
                health=health,
                is_checked=any(map(is_check, steps[action:number])),
                records=[each for each in records if each.time_ms >= self._began_ms],
                earlier_records=[each for each in records if each.time_ms < self._began_ms],
                changed_ms=self._changed_ms,
                errors=[it for replica in sizes for it in self._errors(replica, sizes[replica])],
                failures=failures,
                programs=dict(self._programs(health)),
            )
        )
        self._began_ms, self._began_at, self._changed_at = cluster.clock.now_ms(), sizes, sizes

    def progress(self) -> list[StepProgress]:
        """Return a line for each step."""
        return [StepProgress(each.step, summary_of(each)) for each in self._ends if each.step]

    def signs(self, panics: Sequence[Panic]) -> list[Sign]:
        """Return the signs that a service is stuck."""
        return signs_of(self._ends, [(it, "".join(error_excerpt(it.log)[:1])) for it in panics])

    def _errors(self, replica: str, end: int) -> Iterator[LoggedError]:
        begin, changed = self._began_at[replica], self._changed_at[replica]
        last = dict[str, tuple[str, bool]]()
        for is_unresolved, part in ((False, (begin, changed)), (True, (changed, end))):
            for message in error_messages(self._cluster.log_between(replica, *part)):
                self._logged[replica, without_numbers(message)] += 1
                last[without_numbers(message)] = message, is_unresolved
        for key, (message, is_unresolved) in last.items():
            yield LoggedError(replica, message, self._logged[replica, key], is_unresolved)

    def _programs(self, health: Health) -> Iterator[tuple[str, str]]:
        for pod in health.documents(POD) if self._scenario.images else ():
            if (log := self._cluster.program_log(pod)) is not None:
                yield pod["metadata"]["uid"], "".join(error_excerpt(log, 1)[-1:])
