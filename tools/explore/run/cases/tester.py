"""Performs the cases of one run, one after the other.

Each case has to leave the objects as it has found them. The run ends after one that does not, and
the remaining cases get another run.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import replace

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.scenario import is_wait
from conclave.tools.explore.model.waits import POLL_MAX_S, POLLING_QUIET_S
from conclave.tools.explore.objects.children import titles_in
from conclave.tools.explore.properties.cases import Case, Sample
from conclave.tools.explore.properties.desired import copy_of, to_create
from conclave.tools.explore.properties.differences import is_restored
from conclave.tools.explore.properties.property import NotApplied
from conclave.tools.explore.run.cases.reach import has_reacted
from conclave.tools.explore.run.cases.reactions import Reactions
from conclave.tools.explore.run.kinds import Creation
from conclave.tools.kube.client import Document

PerformStep = Callable[[int], object]


class Tester:
    """The cases of one run. Methods raise `Failed`.

    Args:
        perform: performs the step with a number.
        settle: waits for the objects after it, as a clean run does.
    """

    def __init__(self, run: Reactions, perform: PerformStep, settle: PerformStep) -> None:
        self._run = run
        self._perform = perform
        self._settle = settle
        self.observations: list[Sequence[Observation]] = []
        """Of each case that the run has performed."""

    def perform(self) -> None:
        """Perform the steps, and then the cases."""
        run, kind, clock = self._run, self._run.kind, self._run.cluster.clock
        if isinstance(kind, Creation):
            self.observations.append([self._create(kind)])
            return
        if kind.rules.observes_steps:
            for number in range(1, kind.cases[0].after + 1):
                self._perform(number)
                self._settle(number)
                run.rest()  # the objects may be right before the panic
        else:
            self._perform_steps(kind.cases[0].after)
        run.begin()
        end_s = clock.now_s() + kind.for_s
        with closing(run):
            for case in kind.cases:
                seen = self._act(case)
                self.observations.append(seen)
                if not _is_intact(seen) or clock.now_s() > end_s:
                    return

    def _act(self, case: Case) -> list[Observation]:
        kind, seen = self._run.kind, list[Observation]()
        try:
            seen.extend(kind.rules.act(self._run, case))
        except NotApplied as error:
            when = f"at a request for {case.title}"  # a webhook may have panicked
            seen.append(replace(self._run.glance(), when=when, remark=error.remark))
        last = seen[-1]
        if last.wrong and kind.rules.needs_reaction and self._run.confirms:
            is_reached = any(each.object in last.reached for each in last.wrong)
            is_silent = not is_reached and self._ignores_new_sample(case, last)
            seen[-1] = replace(last, trouble=last.trouble._replace(is_silent=is_silent))
        return seen

    def _ignores_new_sample(self, case: Case, seen: Observation) -> bool:
        """A controller with a cache sends no request if it overlooks a change, and neither does
        one whose worker is blocked. Only the first reacts to a copy of the sample."""
        run, cluster = self._run, self._run.cluster
        samples = [case.sample] if case.sample else cluster.clean_runs.clean_objects().samples
        created_ms = cluster.clock.now_ms()
        groups = list[str]()
        for sample in (each for each in samples if each.origin.end <= case.after):
            with suppress(NotApplied):  # a schema may allow only one name
                run.create(copy_of(sample.first.document, str(len(groups))))
                groups.append(sample.first.kind.group)
        while groups and not has_reacted(cluster.records(), seen, created_ms, groups):
            if run.services.exceeds(cluster.clock.now_s() - created_ms / 1e3, POLLING_QUIET_S):
                return True
            run.services.timeline.sleep(POLL_MAX_S)
        return False

    def _perform_steps(self, last: int) -> None:
        for number in range(1, last + 1):
            self._perform(number)
            self._settle(number)

    def _create(self, kind: Creation) -> Observation:
        """The steps that wait would wait for the unchanged sample, so they are left out."""
        run, case = self._run, kind.cases[0]
        assert case.sample is not None
        origin, steps = case.sample.origin, run.cluster.scenario.drill.steps
        self._perform_steps(origin.action - 1)
        run.begin()
        began_ms = run.cluster.clock.now_ms()
        if remark := _create_sample(run, case.sample, kind.desired):
            return replace(run.glance(began_ms), remark=remark)
        for number in range(origin.end + 1, case.after + 1):
            if not is_wait(steps[number - 1]):
                run.rest()
                self._perform(number)
        early = run.await_quiet(began_ms) if kind.complaints else Observation()
        if _is_declined(early, kind):
            return early
        endless, seen = run.rest(kind.titles), run.glance(began_ms)
        trouble = seen.trouble.after(early.trouble)
        return replace(seen, endless=endless, panic=early.panic or seen.panic, trouble=trouble)


def _is_declined(seen: Observation, kind: Creation) -> bool:
    """Whether the controller has stopped with the same complaints as after the change."""
    lacks_child = not titles_in(seen.children).issuperset(kind.titles)
    is_same = seen.trouble.wordings().issuperset(kind.complaints)
    return bool(kind.complaints) and is_same and lacks_child and not seen.trouble.pods


def _create_sample(run: Reactions, sample: Sample, desired: Document) -> Remark | None:
    """Create the objects of a sample's step. Returns a remark if the API server refuses one."""
    for each in sample.origin.of_user:
        try:
            run.create(to_create(each.document, desired if each == sample.first else None))
        except NotApplied as error:
            if each == sample.first:
                return error.remark
            text = f"{error}; create {each.kind.kind} {each.name} in 'setup' instead of that step"
            return Remark("not-performed", text)
    return None


def _is_intact(seen: Sequence[Observation]) -> bool:
    """Whether the next case finds the usual objects."""
    first, last = seen[0], seen[-1]
    if last.wrong or last.panic or last.endless or last.trouble.has_stopped:
        return False
    is_undone = first.desired == last.desired or not last.desired
    return is_undone and is_restored(first.children, last.children)
