"""Reads the objects, the requests, the logged errors and the failed connections after a step."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from conclave.cluster.host.log_errors import error_excerpt, error_messages
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.guesses.errors import HANDLER
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.progress import Sign, StepProgress
from conclave.tools.explore.model.records import is_routine, without_numbers
from conclave.tools.explore.model.scenario import is_check, is_wait
from conclave.tools.explore.model.waits import LEARN_QUIET_S, QUIET_TIMES_MAX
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
        self.ends: list[StepEnd] = []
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
        steps, action = self._scenario.drill.steps, number
        while action and is_wait(steps[action - 1]):
            action -= 1
        if not self.ends or self.ends[-1].step < action:
            is_checked = any(map(is_check, steps[action:number]))
            self.ends.append(
                replace(self.facts(action), has_passed=has_passed, is_checked=is_checked)
            )

    def resync(self, sleep: Callable[[float], None]) -> None:
        """After the last step, let the services look at the objects again, if that may show more.

        Some operators turn to their pods only at their next periodic resync, which no run awaits.
        """
        cluster, last = self._cluster, self.ends[-1]
        if not last.health.new_pods or last.health.is_confirmed or self.signs(()):
            return
        cluster.store.begin_step(cluster.store.snapshot())
        cluster.resync()
        requests = set[tuple[str, str]]()
        for _ in range(QUIET_TIMES_MAX):
            sleep(LEARN_QUIET_S)
            new = (it for it in cluster.records() if it.time_ms >= self._began_ms)
            known, requests = requests, {(it.verb, it.key) for it in new if not is_routine(it)}
            if requests == known:
                break
        self.ends.append(replace(self.facts(last.step), is_resync=True))

    def progress(self) -> list[StepProgress]:
        """Return a line for each step."""
        ends = (each for each in self.ends if each.step and not each.is_resync)
        return [StepProgress(each.step, summary_of(each)) for each in ends]

    def signs(self, panics: Sequence[Panic]) -> list[Sign]:
        """Return the signs that a service is stuck."""
        return signs_of(self.ends, [(it, "".join(error_excerpt(it.log)[:1])) for it in panics])

    def facts(self, step: int) -> StepEnd:
        """Return the facts since the last call."""
        cluster, began_ms = self._cluster, self._began_ms
        health, records = Health(cluster.store.snapshot()), cluster.records()
        sizes, programs = cluster.log_sizes(), dict(self._programs(health))
        facts = StepEnd(
            step=step,
            health=health,
            records=[each for each in records if each.time_ms >= began_ms],
            earlier_records=[each for each in records if each.time_ms < began_ms],
            changed_ms=self._changed_ms,
            errors=[it for replica in sizes for it in self._errors(replica, sizes[replica])],
            failures=[it for it in cluster.failed_connections() if it[1].time_ms >= began_ms],
            programs=programs,
            program_hint=cluster.program_hint() if programs else None,
        )
        self._began_ms, self._began_at, self._changed_at = cluster.clock.now_ms(), sizes, sizes
        return facts

    def _errors(self, replica: str, end: int) -> Iterator[LoggedError]:
        changed = self._changed_at[replica]
        before = self._cluster.log_between(replica, self._began_at[replica], changed)
        after = self._cluster.log_between(replica, changed, end)
        last = dict[str, tuple[str, bool]]()
        for lines in (before, after):
            for message in error_messages(lines):
                self._logged[replica, without_numbers(message)] += 1
                last[without_numbers(message)] = message, lines is after
        outcomes = dict(HANDLER.findall("\n".join([*before, *after])))
        for key, (message, is_unresolved) in last.items():
            is_pending = any(outcomes.get(name) == "failed" for name, _ in HANDLER.findall(message))
            times = self._logged[replica, key]
            yield LoggedError(replica, message, times, is_unresolved, is_pending)

    def _programs(self, health: Health) -> Iterator[tuple[str, str]]:
        for pod in health.documents(POD) if self._scenario.images else ():
            if (log := self._cluster.program_log(pod)) is not None:
                yield pod["metadata"]["uid"], "".join(error_excerpt(log, 1)[-1:])
