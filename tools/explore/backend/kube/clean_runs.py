"""What the clean runs on Kubernetes have shown. They are the measure of all other runs, so the
user gets a note if they look wrong."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from threading import RLock
from typing import Final, NamedTuple

from conclave.cluster.model.trace import KUBERNETES_WRITES, LACKS_RULE, Record
from conclave.tools.explore.model.records import LOOP_MIN, grouped, is_routine, real_changes
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import CLEAN_S, LEARN_QUIET_S
from conclave.tools.explore.model.words import LISTED_MAX
from conclave.tools.explore.objects.compare import ABSENT, Difference
from conclave.tools.explore.objects.expected import Expected
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.cases import CleanObjects, StepObjects
from conclave.tools.explore.properties.cleanup import Cleanup
from conclave.tools.explore.properties.quiet import Quiet

INTO_CONTAINER: Final = re.compile(r"/pods/[^/]+/(exec|attach|portforward)$")


class Watch(NamedTuple):
    """A service watches a resource."""

    service: str
    resource: str
    group: str
    scope: str | None = None
    """Its namespace and its selectors; None = any watch of the resource."""


class CleanRuns:
    """Shared by all jobs. Numbers are those of steps; 0 = the start of the services."""

    def __init__(self, scenario: Scenario) -> None:
        self._scenario = scenario
        self.lock = RLock()
        """Guards `objects`."""
        self.stalled = set[tuple[GroupKind, str]]()
        """The values of `Health.unfinished` that have outlasted a wait."""
        self.forget()

    def forget(self) -> None:
        """Begin again, because the earlier runs have begun their steps too soon."""
        self.objects = Expected(self._scenario.drill.ignore)
        self.watches: dict[int, frozenset[Watch]] = {}
        """Those that were open in all runs."""
        self.took_s: dict[int, float] = {}
        """Until the last activity, in the slowest run."""
        self.restless = set[int]()
        """The objects still changed after `CLEAN_S`."""
        self.written: dict[int, list[Counter[str]]] = {}
        """The objects that the step itself has written in each run, by kind."""
        self.job_fields = set[tuple[int, str, str]]()
        """The fields that have another value in each job, as in `OwnValues`."""
        self.failing_webhooks = Counter[str]()
        """The ignored failures during the steps of the first run."""
        self.steps: list[StepObjects] = []
        self.of_start: Sequence[Stored] = ()
        """Of the first run: the objects after each step, and those before the first one."""

    def is_masked(self, title: str, field: str) -> bool:
        """Whether a field is not compared after some step; "" = the whole object."""
        is_of_job = any((step, title, field) in self.job_fields for step in self.took_s)
        objects = self.objects
        varies = objects.varies(title, field) or objects.varies(title, "")
        return is_of_job or varies or objects.is_ignored(title, field)

    def clean_objects(self) -> CleanObjects:
        """Return the objects for the properties. No run may be active."""
        last_step = len(self._scenario.drill.steps)
        return CleanObjects(last_step, self.steps, self.objects.titles, self.is_masked)

    def health_after(self, step: int) -> Health:
        """Return the state of the first run after a step."""
        return Health(next((it.snapshot for it in self.steps if it.end == step), Snapshot()))

    def count_masked(self, step: int, differences: Sequence[Difference]) -> int:
        """Return how many differences the learned masks cover."""
        with self.lock:
            return sum(self.objects.is_learned(step, each) for each in differences)

    def notes(self, first: RunResult) -> Iterator[str]:
        """Yield the notes of the report."""
        scenario = self._scenario
        for name in self.failing_webhooks:
            yield f"the webhook {name} fails without a fault, and its failurePolicy hides that"
        if first.other_records:
            yield "requests to etcd are not explored in a search on Kubernetes"
        if not scenario.has_test:  # a test may want a write to fail, and no objects are compared
            yield from _notes_on_requests(first.records)
            yield from self._notes_on_objects(first)

    def _notes_on_objects(self, first: RunResult) -> Iterator[str]:
        scenario = self._scenario
        if any(not it.field or ABSENT in it.values for it in self.objects.masks):
            yield (
                "an object or a field exists in only some clean runs, so its absence cannot be"
                " detected; if it appears late, add an `expect` that waits for it"
            )
        for step, title, field in list(self.objects.varying_histories())[:LISTED_MAX]:
            when = scenario.comparison_title(step)
            yield f"{when} changes {title} {field} in only some clean runs, so that is not compared"
        for step in sorted(self.restless):
            when = scenario.comparison_title(step)
            yield f"in a clean run, objects still change {CLEAN_S:g} s after {when}"
        if Quiet.name not in scenario.properties:
            for text in list(loops_in(scenario, first).values())[:LISTED_MAX]:
                yield f"in a clean run, {text}; to make that a finding, select the property 'quiet'"
        if Cleanup.name not in scenario.properties:
            for step, sample, child in list(self.clean_objects().leftovers())[:LISTED_MAX]:
                yield (
                    f"in a clean run, {child} remains after {scenario.title_of(step)} deletes"
                    f" {sample}; to make that a finding, select the property 'cleanup'"
                )
        if not scenario.is_one_shot:
            for entry in self.objects.unused_entries():
                yield f"ignore: {entry!r} matches no object or field"
        yield from self.objects.ambiguous_entries()


def loops_in(scenario: Scenario, first: RunResult) -> dict[str, str]:
    """Return a clause for each key whose writes outlast a step. Other steps end after a silence."""
    ends_ms = [*(each.time_ms for each in first.steps), first.ended_ms]
    changes = (each for each in real_changes(first.records) if each.time_ms < first.ended_ms)
    loops = dict[str, str]()
    for (step, key), own in grouped(
        changes, lambda it: (first.step_at(it.time_ms), it.key)
    ).items():
        goes_on = step and own[-1].time_ms > ends_ms[step] - 1e3 * LEARN_QUIET_S / 2
        if goes_on and scenario.compares_after(step) and len(own) >= LOOP_MIN:
            when = scenario.title_of(first.action_of(step))
            loops.setdefault(key, f"{own[-1].service} keeps writing {key} after {when}")
    return loops


def _notes_on_requests(records: Sequence[Record]) -> Iterator[str]:
    writes = [each for each in records if each.verb in KUBERNETES_WRITES and not is_routine(each)]
    if not any(each.outcome == "ok" for each in writes):
        yield "the services write no objects in a clean run, so only `expect` can check them"
    last_attempts = {(each.verb, each.group, each.key): each for each in writes}.values()
    for each in list(filter(_is_unusual_error, last_attempts))[:LISTED_MAX]:
        yield f"a write fails without a fault: {each.verb} {each.key}: {each.response}"
    if refused := next((each for each in records if INTO_CONTAINER.search(each.key)), None):
        yield (
            f"{refused.key} fails without a fault, because fake nodes run no containers; the"
            f" search does not test what {refused.service} does after it succeeds"
        )


def _is_unusual_error(write: Record) -> bool:
    """A conflict or a missing object is usual, and a missing RBAC rule has its own note."""
    is_usual = write.response.startswith(("404", "409")) or LACKS_RULE in write.response
    return write.outcome == "error" and not is_usual
