"""Performs the cases of one run, one after the other.

Each case has to leave the objects as it has found them. The run ends after one that does not, and
the remaining cases get another run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import PropertyName
from conclave.tools.explore.model.scenario import is_wait
from conclave.tools.explore.model.waits import BATCH_S
from conclave.tools.explore.objects.children import changed_places
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.updates import is_metadata
from conclave.tools.explore.run.cases.changes import change_and_undo, create_sample
from conclave.tools.explore.run.cases.deletions import damage_child, delete_sample
from conclave.tools.explore.run.cases.reactions import Reactions
from conclave.tools.explore.run.cases.restarts import idle_and_restart
from conclave.tools.explore.run.kinds import Creation

ACTIONS: Final[Mapping[PropertyName, Callable[[Reactions, Case], Iterator[Observation]]]] = {
    "quiet": idle_and_restart,
    "updates": change_and_undo,
    "cleanup": delete_sample,
    "repair": damage_child,
}
"""`alive` needs only the steps."""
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
        if kind.cases[0].name == "alive":
            for number in range(1, kind.cases[0].after + 1):
                self._perform(number)
                self._settle(number)
                run.rest()  # the objects may be right before the panic
            self.observations.append([Observation()])
            return
        self._perform_steps(kind.cases[0].after)
        run.begin()
        end_s = clock.now_s() + BATCH_S
        for case in kind.cases:
            seen = list(ACTIONS[case.name](run, case))
            self.observations.append(seen)
            if not _is_intact(seen) or clock.now_s() > end_s:
                return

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
        if remark := create_sample(run, case.sample, kind.desired):
            return replace(run.glance(began_ms), remark=remark)
        for number in range(origin.end + 1, case.after + 1):
            if not is_wait(steps[number - 1]):
                run.rest()
                self._perform(number)
        run.rest(kind.titles)
        return run.glance(began_ms)


def _is_intact(seen: Sequence[Observation]) -> bool:
    """Whether the next case finds the usual objects. A left-over annotation does not disturb it."""
    first, last = seen[0], seen[-1]
    if last.wrong or last.panic or last.endless or last.sign or last.refusal:
        return False
    is_restored = all(map(is_metadata, changed_places(first.children, last.children)))
    return is_restored and (first.desired == last.desired or not last.desired)
