"""What the clean runs on Kubernetes have shown. They are the measure of all other runs, so the
user gets a note if they look wrong."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from threading import RLock
from typing import Final, NamedTuple, TypeAlias

from conclave.cluster.model.trace import KUBERNETES_WRITES, LACKS_RULE, Record
from conclave.tools.explore.model.records import LOOP_MIN, grouped, is_routine, real_changes
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import CLEAN_S, LEARN_QUIET_S, UNFINISHED_QUIET_S
from conclave.tools.explore.model.words import LISTED_MAX
from conclave.tools.explore.objects.compare import ABSENT, Difference, shown
from conclave.tools.explore.objects.expected import Expected, Mask
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.objects.unclear.ends import (
    Ends,
    Split,
    States,
    for_any_member,
    states_of,
)
from conclave.tools.explore.properties.cases import CleanObjects, StepObjects
from conclave.tools.explore.properties.cleanup import Cleanup
from conclave.tools.explore.properties.quiet import Quiet

INTO_CONTAINER: Final = re.compile(r"/pods/[^/]+/(exec|attach|portforward)$")
Written: TypeAlias = frozenset[tuple[GroupKind, str]]
"""The kinds and names of the objects that the change of a field has reached."""


class Watch(NamedTuple):
    """A service watches a resource."""

    service: str
    resource: str
    group: str
    scope: str | None = None
    """Its namespace and its selectors; None = any watch of the resource."""


class Habits:
    """How the operator reacts to a change. `run.cases.shortcut` learns and uses that."""

    def __init__(self) -> None:
        self.checked_changes = 0
        self.pauses = False
        """It has changed a child after it had been idle."""
        self.awaits_rollout: dict[Written, bool] = {}
        """Whether it changes a child again during or after the rollout of such a change."""


class CleanRuns:
    """Shared by all jobs. Numbers are those of steps; 0 = the start of the services."""

    def __init__(self, scenario: Scenario) -> None:
        self._scenario = scenario
        self.lock = RLock()
        """Guards `objects` and the ends."""
        self.stalled = set[tuple[GroupKind, str]]()
        """The values of `Health.unfinished` that have outlasted a wait."""
        self._early: list[str] = []
        """The states because of which the clean runs were repeated."""
        self.habits = Habits()
        self.forget()

    def forget(self) -> None:
        """Begin again, because the earlier runs have begun or ended their steps too soon."""
        if not self._early:  # otherwise the ends tell the new runs what to wait for
            self._ends = Ends()
        drill = self._scenario.drill
        self.objects = Expected(drill.ignore if drill.kubernetes else ())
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
        with self.lock:
            is_of_job = any((step, title, field) in self.job_fields for step in self.took_s)
            varies = self.objects.varies(title, field) or self.objects.varies(title, "")
            return is_of_job or varies or self.objects.is_ignored(title, field)

    def titles(self, snapshot: Snapshot) -> Callable[[Stored], str]:
        """Return the function that names the objects of a snapshot."""
        with self.lock:
            return self.objects.titles(snapshot)

    def clean_objects(self) -> CleanObjects:
        """Return the objects for the properties, as far as the first run has got."""
        last_step = len(self._scenario.drill.steps)
        return CleanObjects(last_step, list(self.steps), self.titles, self.is_masked)

    def health_after(self, step: int) -> Health:
        """Return the state of the first run after a step."""
        return Health(next((it.snapshot for it in self.steps if it.end == step), Snapshot()))

    def count_masked(self, step: int, differences: Sequence[Difference]) -> int:
        """Return how many differences the learned masks cover."""
        with self.lock:
            return sum(self.objects.is_learned(step, each) for each in differences)

    # The states in which the runs end.

    def patience_s(self, step: int, snapshot: Snapshot) -> float:
        """Return how long a run with these objects waits for the state of another run."""
        with self.lock:
            if not self._ends.needs_wait(step, self._states(snapshot)):
                return 0.0
        long_s = self._scenario.recovery_s or self._scenario.server.long_wait_s
        return self.took_s.get(step, 0.0) + max(CLEAN_S, long_s)

    def take_end(self, step: int, snapshot: Snapshot, kept_s: float) -> None:
        """As `Ends.take`."""
        with self.lock:
            self._ends.take(step, self._states(snapshot), kept_s)

    def review(self) -> bool:
        """Return whether the first runs have to be repeated, because one may have ended early."""
        if recovery_s := self._scenario.recovery_s:
            self._ends.trust(max(recovery_s, UNFINISHED_QUIET_S))
        splits = list(self._ends.splits())
        if not any(each.is_final for each in splits):
            self._early = [self._text_of(it) for it in splits if it.step not in self.restless]
        return bool(self._early)

    def different_ends(self) -> list[str]:
        """Return a clause for each field with which the runs end in different states."""
        return [self._text_of(each) for each in self._final_splits().values()]

    @property
    def masks(self) -> list[Mask]:
        """The learned masks, without the fields of `different_ends`."""
        with self.lock:
            split, masks = self._final_splits(), self.objects.masks
        return [it for it in masks if (*map(for_any_member, (it.object, it.field)),) not in split]

    def _states(self, snapshot: Snapshot) -> States:
        return states_of(self.objects.objects_of(snapshot), self.objects.is_ignored)

    def _final_splits(self) -> dict[tuple[str, str], Split]:
        """Return the first split of each field."""
        found = dict[tuple[str, str], Split]()
        with self.lock:
            for each in self._ends.splits():
                if each.is_final:
                    found.setdefault(each.place, each)
        return found

    def _text_of(self, split: Split) -> str:
        hide = self.objects.secrets.hide
        first, *others = shown([hide(" and ".join(sorted(it))) or None for it in split.states])
        return (
            f"{hide(': '.join(split.place))} is {first} in some clean runs, but"
            f" {' or '.join(others)} in others, after {self._scenario.comparison_title(split.step)}"
        )

    # The notes.

    def notes(self, first: CleanResult) -> Iterator[str]:
        """Yield the notes of the report."""
        scenario = self._scenario
        for name in self.failing_webhooks:
            yield f"the webhook {name} fails without a fault, and its failurePolicy hides that"
        if first.other_records:
            yield "requests to etcd are not explored in a search on Kubernetes"
        if not scenario.has_test:  # a test may want a write to fail, and no objects are compared
            yield from _notes_on_requests(first.records)
            with self.lock:
                notes = list(self._notes_on_objects(first))
            yield from notes

    def _notes_on_objects(self, first: CleanResult) -> Iterator[str]:
        scenario = self._scenario
        if self._early and not self._final_splits():
            yield (
                f"{self._early[0]}; the clean runs were repeated with a longer wait, and then"
                " agreed; add an `expect` that waits for the right state"
            )
        if any(not it.field or ABSENT in it.values for it in self.masks):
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


def loops_in(scenario: Scenario, first: CleanResult) -> dict[str, str]:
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
