"""The runs that serve one task, on its way to a verdict.

    survey or batch ──► verdict ◄───────────────────┐
               └──► suspect ──► waits ──► confirmation

A task that was flaky, unclear or not reached beside other runs begins again, alone. So jobs lose no
finding.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain, count
from math import inf
from typing import Any, TypeAlias, cast

from conclave.tools.explore.model.result import CleanResult, FaultResult, RunResult
from conclave.tools.explore.run.kinds import Idle, Reference
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.idle import is_alike
from conclave.tools.explore.verdict.queue.source import Order, Purpose, Room
from conclave.tools.explore.verdict.queue.suspects import Next, Suspects
from conclave.tools.explore.verdict.rule import Rule, RunVerdict, Suspect
from conclave.tools.explore.verdict.task import Task

Decision: TypeAlias = RunVerdict | Suspect[Any]


class OwnRuns:
    """A `Source` that follows the rule of each task."""

    def __init__(
        self,
        rules: Rules,
        suspects: Suspects,
        on_change: Callable[[Sequence[Task]], None],
        *,
        is_parallel: bool,
    ) -> None:
        self._rules = rules
        self._suspects = suspects
        self._on_change = on_change
        self._is_parallel = is_parallel
        self._orders: dict[Task, list[Order]] = {}
        self._turns = count()
        self.survey_times_s: list[float] = []

    def add(self, tasks: Iterable[Task]) -> None:
        """Take tasks that begin with a run of their own. The others enter by `take_decisions`."""
        for task in tasks:
            self._begin_survey(task)
        self.advance_suspects()

    def orders(self, room: Room) -> Iterable[Order]:
        """Return the next run of each rule, and the early idle runs."""
        return chain.from_iterable(self._orders.values())

    def begin(self, order: Order) -> None:
        """Give a task its turn."""
        if not order.task.has_begun:
            order.task.turn = next(self._turns)
            self.advance_suspects()  # it may be the last task of the first pass

    def take(self, order: Order, run: RunResult) -> None:
        """Pass a result to the task's rule."""
        task = order.task
        if order not in self._orders.get(task, ()):
            return
        self._orders[task].remove(order)
        task.spent_s += run.took_s
        if isinstance(run, FaultResult) and run.injection and not isinstance(order.kind, Reference):
            task.panics = task.panics or run.panics
        if not order.confirms:
            self.survey_times_s.append(run.took_s)
        if order.purpose is Purpose.EARLY_IDLE:
            self._rules.take_idle(cast("Idle", order.kind), cast("CleanResult", run))
        else:
            self._advance(task, run)
        self.advance_suspects()

    def drop(self, order: Order) -> None:
        """No suspect must wait for a run that will have no result."""
        self._orders.pop(order.task, None)
        if not order.confirms:
            order.task.turn = inf
        self.advance_suspects()

    def take_decisions(self, decisions: Mapping[Task, Decision]) -> None:
        """Go on with tasks that a batch has surveyed."""
        for task in decisions:
            task.turn = next(self._turns)
        self._end(decisions)
        self.advance_suspects()

    def advance_suspects(self) -> None:
        """Begin the rule of each suspect that no longer has to wait."""
        while found := self._suspects.pop():
            task, suspect, what = found
            if what is Next.REPETITION:
                self._begin(task, self._rules.repeat(suspect))
            else:
                self._begin(task, self._rules.of(task.survey).confirm(suspect))
                self._add_early_idle(task, suspect)

    def _add_early_idle(self, task: Task, suspect: Suspect[Any]) -> None:
        if not self._is_parallel or task.planned.is_of_property or task.discarded:
            return
        is_likely = task.suspect and self._suspects.is_first_of_group(suspect)
        if is_likely and (idle := self._rules.early_idle(suspect)):
            orders = chain.from_iterable(self._orders.values())
            early = (cast("Idle", it.kind) for it in orders if it.purpose is Purpose.EARLY_IDLE)
            if not any(is_alike(each, idle) for each in early):
                self._add(Order(self, [task], idle, Purpose.EARLY_IDLE))

    def _add(self, order: Order) -> None:
        self._orders.setdefault(order.task, []).append(order)

    def _begin_survey(self, task: Task) -> None:
        self._begin(task, self._rules.of(task.survey).survey(task.survey))

    def _begin(self, task: Task, rule: Rule[Decision]) -> None:
        task.rule = rule
        self._advance(task, None)

    def _advance(self, task: Task, run: RunResult | None) -> None:
        assert task.rule is not None
        try:
            needed = next(task.rule) if run is None else task.rule.send(run)
        except StopIteration as end:
            task.rule = None
            self._end({task: end.value})
        else:
            alone = needed.alone or bool(task.discarded)
            self._add(Order(self, [task], needed.kind, _purpose_of(task), alone))

    def _end(self, decisions: Mapping[Task, Decision]) -> None:
        """Report all changes at once, because each call of `on_change` builds a whole report."""
        if changed := [task for task, it in decisions.items() if self._apply(task, it)]:
            self._on_change(changed)
        for task in changed:
            if task.verdict:  # traces need much memory
                task.verdict = task.verdict._replace(evidence=None, passed=())

    def _apply(self, task: Task, decision: Decision) -> bool:
        """Return whether the decision changes the report."""
        self._orders.pop(task, None)
        if isinstance(decision, Suspect):
            task.suspect = decision
            return True
        self._suspects.take(task, decision)
        task.suspect = None
        is_unclear = decision.outcome in ("flaky", "not-reached", "unclear")
        is_repeated = task.planned.is_of_property and decision.symptom is not None
        if self._is_parallel and is_unclear and not is_repeated and task.discarded is None:
            task.discarded = decision
            self._begin_survey(task)
            return True
        decision = _of_both_forms(task.earlier, decision)
        if task.later_forms and decision.outcome in ("passed", "accepted", "injected-error"):
            task.earlier, task.survey = decision, task.later_forms.pop(0)
            self._begin_survey(task)
            return False
        task.earlier, task.verdict = None, decision
        return True


def _purpose_of(task: Task) -> Purpose:
    if task.suspect:
        return Purpose.CONFIRMATION
    if task.discarded:
        return Purpose.RETRY
    return Purpose.FOLLOW_UP if task.has_begun else Purpose.SURVEY


def _of_both_forms(earlier: RunVerdict | None, later: RunVerdict) -> RunVerdict:
    """The worse verdict counts."""
    if earlier is None or later.outcome != "passed":
        return later
    if earlier.outcome != "passed":
        return earlier
    passed = *earlier.passed, *later.passed
    return later._replace(reason=later.reason or earlier.reason, passed=passed)
