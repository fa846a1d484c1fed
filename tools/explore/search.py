"""A search from its first run to its report.

Three runs without a fault show the program's requests. The search then checks the properties,
performs one run for each fault at each request, and repeats those that fail. `schedule` orders
these runs, and `jobs/` performs them.

With a time limit, the fields get a head start: they need only the creation of their sample. Its
results count after the clean runs have passed, and are discarded if those show other children.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from contextlib import closing
from datetime import UTC, datetime
from math import inf
from typing import Any, Final

from msgspec.structs import replace

from conclave.cluster.engine.binary import find_etcd
from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.hints import Hint
from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.jobs.capacity import Capacity
from conclave.tools.explore.jobs.dispatch import Dispatcher
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.jobs.pool import Perform, Pool
from conclave.tools.explore.jobs.trial import Trial
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.properties import PropertyName
from conclave.tools.explore.model.records import CHANGES
from conclave.tools.explore.model.result import CleanResult, Inconclusive, NothingToTest, Symptom
from conclave.tools.explore.model.start import common_starts
from conclave.tools.explore.model.waits import GRACE_FRACTION, SHORT_WAIT_S
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.coverage import requests_of
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import Points, find_points
from conclave.tools.explore.plan.property_runs import property_runs
from conclave.tools.explore.plan.selector import selection_text
from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.updates import Updates
from conclave.tools.explore.report.document import EXIT_CODES, SearchOutcome, SearchReport
from conclave.tools.explore.report.hints import clean_run_hint
from conclave.tools.explore.report.logs import without_log
from conclave.tools.explore.report.notes import Notes
from conclave.tools.explore.report.outcome import LIST, outcome_of, require_selections
from conclave.tools.explore.report.resume import Origin, hidden_row
from conclave.tools.explore.report.tally import Listener, Tally
from conclave.tools.explore.run.kinds import CleanRun, FirstRun, RunKind
from conclave.tools.explore.run.run import perform_run
from conclave.tools.explore.verdict.baseline import blocking_rules, first_runs
from conclave.tools.explore.verdict.confirm import Rules, run_without_fault
from conclave.tools.explore.verdict.queue.batches import fits_batch
from conclave.tools.explore.verdict.queue.source import Order
from conclave.tools.explore.verdict.queue.sweeps import needs_sweeps
from conclave.tools.explore.verdict.rule import RunVerdict, follow
from conclave.tools.explore.verdict.schedule import Schedule
from conclave.tools.explore.verdict.task import Task
from conclave.tools.scenario.run.secret import secrets_of

CLEAN_RUNS: Final = 3
TRIAL_RUNS: Final = 3
"""The trial of the jobs does not pay with less time than this many runs take."""
BLOCKED_HINT: Final = (
    "add the rule to the manifests; if the denial is intended, add an `expect` for the result"
)
DIFFERENT_ENDS: Final = "runs without a fault end in different states, and that may be a bug"
ENDS_HINT: Final = "add an `expect` for the right state; if both are right, `ignore` the field"
RUNS_HINT: Final = "and its runner must neither skip it nor use a cached result"
OVERRUN: Final = "the time is up, but the search goes on to confirm '{}'"
LATE_BEGIN: Final = "the time was up before the first fault, but a search performs at least one run"


class Search:
    """One search. Its `report` is complete at any time, also after an exception.

    Args:
        command_for: returns what the user types to perform the runs of a name or a selector.
        list_command: what the user types to list the runs.
        perform: performs one run.
        machine: measures the load; None = that of this host.
        origin: the results of earlier searches; None = there are none.

    Raises:
        BadRequest: the server does not support a chosen fault.
    """

    def __init__(
        self,
        backend: Backend,
        choice: Choice,
        command_for: Callable[[str], str],
        listener: Listener | None = None,
        perform: Perform = perform_run,
        machine: Machine | None = None,
        origin: Origin | None = None,
        list_command: Hint | str = LIST,
    ) -> None:
        self._scenario = scenario = backend.scenario
        choice = choice.for_scenario(scenario)
        self._backend = backend
        self._choice = choice
        self._listener = listener or Listener()
        self._secrets = secrets_of(scenario.drill)
        self._clock = Clock()
        self._began_s = self._ready_s = self._clock.now_s()
        """The beginning of the search, and that of its schedule."""
        self._for_s = inf
        self._allows_head_start = False
        self._clean = CleanResult()
        self._failed: CleanResult | None = None
        self._command_for = command_for
        self._list_command = list_command
        self._origin = origin or Origin()
        self._notes = Notes(backend, choice)
        self.has_nothing_to_test = False
        self.unmatched = frozenset[str]()
        """The values of `--only` that it has left to the searches of other tests."""
        self._overruns = set[str]()
        self._tally: Tally | None = None
        self._planned: SearchReport | None = None
        """Both None until the clean runs have passed."""
        extra_wait_s = 0.0 if scenario.recovery_s else scenario.server.long_wait_s - SHORT_WAIT_S
        self._rules = Rules(
            backend.clean_runs.count_masked, extra_wait_s, self._accept_reason, scenario.selection
        )
        self._pool = Pool(backend, perform, machine or Machine())
        self._capacity = Capacity(self._pool.machine, scenario.server, scenario.drill.jobs or "1")
        self._dispatcher = Dispatcher(self._pool, self._capacity, self._notes, self._left_s)
        self._schedule = Schedule(self._rules, self._take, is_parallel=False)
        config = backend.config
        self._head = SearchReport(
            name=scenario.drill.name,
            engine=config.engine,
            etcd_version=find_etcd(config.etcd_path).release.text
            if config.engine == "etcd"
            else "",
            began=rfc3339(datetime.now(UTC)),
            shard=choice.shard,
            is_selected=bool(choice.selections) or choice.shard[1] > 1,
            source=scenario.source,
            scenario_digest=self._origin.scenario_digest,
            program_digest=self._origin.program_digest,
            other_runs=tuple(hidden_row(row, self._secrets.hide) for row in self._origin.rows),
        )

    @property
    def report(self) -> SearchReport:
        """The report so far."""
        report = self._with_results(self._head)
        notes = self._notes.collected(self._clean, report.runs)
        return replace(
            report,
            masks=tuple(self._backend.clean_runs.masks),
            notes=tuple(each.text for each in notes),
            minor_notes=tuple(each.text for each in notes if each.is_minor),
        )

    def run(self, *, for_s: float = inf, only_list: bool = False) -> SearchReport:
        """Perform the search, and return its report.

        Args:
            for_s: the time in which the search should end. In any case, it repeats earlier
                failures, performs one other run, and confirms its strong suspects.
            only_list: perform only the clean runs.

        Raises:
            ClusterError: a cluster did not start.
        """
        if only_list and for_s < inf:
            self._notes.add("--for has no effect with --list")
        self._for_s, choice = for_s, self._choice
        is_of_fields = Updates.name in choice.properties and not choice.selections
        self._allows_head_start = is_of_fields and for_s < inf
        if only_list or self._backend.jobs_obstacle:
            self._dispatcher.use_one_job(self._backend.jobs_obstacle)
        self._listener.changed(self.report)
        try:
            with closing(self._pool):
                try:
                    tally = self._plan()
                except Inconclusive:
                    if only_list or not self._confirms_panic():
                        raise
                    self._end("found")
                    return self.report
                self._listener.planned(self.report)
                verdicts = {} if only_list else self._try_all(tally)
            self._end("listed" if only_list else outcome_of(tally, verdicts, self._notes))
        except Inconclusive as error:
            self.has_nothing_to_test = isinstance(error, NothingToTest)
            if error.advice == LIST:
                # The names of points have no values of variables, and must stay exact.
                hint, detail = str(self._list_command), tuple(error.detail)
            else:
                hint, detail = error.hint, tuple(map(self._secrets.hide, error.detail))
            self._end("inconclusive", reason=error.reason, hint=hint, detail=detail)
        self._report_different_ends()
        return self.report

    def _report_different_ends(self) -> None:
        """A search whose clean runs disagree does not pass. Any other outcome stays."""
        ends = first_few(self._backend.clean_runs.different_ends())
        if ends and self._head.outcome == "passed":
            self._end("inconclusive", reason=DIFFERENT_ENDS, hint=ENDS_HINT, detail=tuple(ends))
        else:
            for text in ends:
                self._notes.add(f"{text}; {ENDS_HINT}")

    def _end(self, outcome: SearchOutcome, **fields: Any) -> None:
        self._head = replace(self._head, outcome=outcome, exit_code=EXIT_CODES[outcome], **fields)

    def _with_results(self, report: SearchReport) -> SearchReport:
        return replace(
            self._tally.fill(report) if self._tally else report,
            duration_ms=round(1e3 * (self._clock.now_s() - self._began_s)),
            jobs=max(1, len(self._dispatcher.used)),
        )

    def _accept_reason(self, planned: PlannedRun, symptom: Symptom) -> str | None:
        return self._tally.accept_reason(planned, symptom) if self._tally else None

    # The plan.

    def _clean_runs(self) -> list[CleanResult]:
        """Perform the clean runs. The first one gets only what all of them have in common."""
        runs, note = follow(first_runs(self._scenario), self._perform_clean)
        if note:
            self._notes.add(note)
        progress, stuck = tuple(runs[0].progress), tuple(runs[0].stuck)
        self._head = replace(self._head, progress=progress, stuck=stuck)
        self._count_clean(runs[0])
        self._clean = first = runs[0]
        if not requests_of(first):
            raise self._unseen("")
        if rules := blocking_rules(self._scenario, first.records):
            raise Inconclusive("a write is denied without a fault", BLOCKED_HINT, rules)
        for number in range(2, CLEAN_RUNS + 1):
            if len(runs) < number:
                runs.append(follow(run_without_fault(CleanRun(clean=first)), self._perform_clean))
            self._count_clean(runs[number - 1])
        lasting = set(first.final_checks).intersection(*(each.final_checks for each in runs))
        starts = common_starts([each.usual_starts for each in runs])
        self._clean = dataclasses.replace(
            first,
            usual_starts=starts,
            tests=runs[-1].tests,  # the first run may have compiled them
            final_checks=tuple(sorted(lasting)),
            panics=[panic for each in runs for panic in each.panics],
        )
        return [self._clean, *runs[1:]]

    def _unseen(self, where: str) -> Inconclusive:
        server = self._scenario.server
        hint = self._backend.hint_for(self._clean.log) or server.hint
        if self._scenario.has_test and self._scenario.is_one_shot:
            hint = self._backend.hint_for(()) or f"{server.test_hint}, {RUNS_HINT}"
        return NothingToTest(f"no request to {server.subject} was seen{where}", hint)

    def _plan(self) -> Tally:
        runs = self._clean_runs()
        if self._backend.clean_runs.review():
            self._head = replace(self._head, clean_runs=0)
            runs = self._clean_runs()
        points = find_points(runs, self._scenario.owners, self._secrets.hide_in_name)
        self._head = replace(
            self._head,
            requests=len(requests_of(self._clean)),
            points=len(points.seen),
            left_out=tuple(points.left_out),
        )
        if not points.seen:
            raise self._unseen(" in all clean runs")
        catalog = Catalog(
            self._scenario, runs, points, self._choice, self._property_runs(self._clean)
        )
        unmatched = catalog.unmatched() if self._choice.is_shared else []
        if 0 < len(unmatched) < len(self._choice.selections):
            self.unmatched = frozenset(map(selection_text, unmatched))
            catalog = Catalog(self._scenario, runs, points, self._choice.without(unmatched))
        tally = self._begin_tally(catalog)
        self._head = replace(
            self._head,
            untried_faults=catalog.untried_faults(),
            untried_fields=tuple(catalog.untried_fields),
        )
        self._notes.take_faults(catalog)
        require_selections(tally)
        self._notes.take_plan(catalog, list(tally.rows))
        if not tally.rows and self._choice.shard[1] == 1:
            raise NothingToTest("the selected faults do not apply to any request or step", LIST)
        return tally

    def _property_runs(self, clean: CleanResult, *only: PropertyName) -> dict[PlannedRun, Case]:
        names, objects = only or self._choice.properties, self._backend.clean_runs.clean_objects()
        return property_runs(clean, objects, names, self._secrets.hide_in_name)

    def _begin_tally(self, catalog: Catalog) -> Tally:
        self._tally = Tally(catalog, self._origin, self._notes, self._command_for, self._listener)
        return self._tally

    def _confirms_panic(self) -> bool:
        """Return whether a clean run has failed with a panic that is a finding of `alive`."""
        # An exit before the first step is rather a mistake in the scenario.
        clean = self._failed
        if not (clean and clean.panics and clean.steps and Alive.name in self._choice.properties):
            return False
        self._for_s = inf
        self._clean, choice = clean, Choice(has_faults=False, properties=[Alive.name])
        catalog = Catalog(
            self._scenario, [clean], Points(), choice, self._property_runs(clean, Alive.name)
        )
        verdicts = self._try_all(self._begin_tally(catalog))
        self._notes.add("no other run was planned, because a clean run has failed")
        return any(each.finding for each in verdicts.values())

    def _count_clean(self, run: CleanResult) -> None:
        """Count the next clean run, which must have passed."""
        number = self._head.clean_runs + 1
        self._rules.count_clean(run)
        if (symptom := run.symptom) is not None:
            detail = "\n".join(symptom.detail).splitlines()
            if not set(run.log) <= set(detail):
                detail = [*without_log(detail, run.log), *run.log]
            self._head = replace(self._head, log=run.log)
            self._failed, hint = run, clean_run_hint(self._backend, symptom, run)
            raise Inconclusive(f"clean run {number}: {symptom.text}", hint, detail)
        self._head = replace(self._head, clean_runs=number)

    def _perform_clean(self, kind: RunKind) -> CleanResult:
        """A failure counts only if the head start cannot have caused it."""
        self._listener.running(0, None, f"clean run {self._head.clean_runs + 1} of {CLEAN_RUNS}")
        dispatcher, on_step = self._dispatcher, None
        if isinstance(kind, FirstRun):  # it replaces the objects that other runs depend on
            dispatcher.pause_head_start()
            on_step = self._begin_early if self._allows_head_start else None
        run = dispatcher.perform_clean(kind, on_step, prepares=not self._choice.only)
        if run.symptom and dispatcher.used:
            self._allows_head_start = False
            self._begin_schedule(is_parallel=False)
            return self._perform_clean(kind)
        return run

    # The head start.

    def _begin_early(self, so_far: CleanResult) -> None:
        """Plan the fields of the samples that the first clean run has created so far."""
        cases = self._property_runs(so_far, Updates.name)
        catalog = Catalog(self._scenario, [so_far], Points(), self._choice, cases)
        tally = Tally(catalog, self._origin, self._notes, self._command_for, Listener())
        tasks = list(filter(fits_batch, tally.tasks(has_limit=True)))
        if tasks and not self._keeps_head_start(so_far, tasks):
            self._begin_schedule(is_parallel=True)
        if tasks and self._dispatcher.shares_nothing(so_far):
            self._schedule.add(tasks, so_far.took_s, is_early=True)
            self._dispatcher.head_start = self._schedule

    def _keeps_head_start(self, clean: CleanResult, tasks: Sequence[Task]) -> bool:
        """A later step or run may give a sample other children, or use a shared port or file."""
        is_planned = bool(self._schedule.tasks) and self._schedule.can_add(tasks)
        return is_planned and self._dispatcher.shares_nothing(clean)

    def _begin_schedule(self, *, is_parallel: bool) -> None:
        """Begin with no task, and without any result of a head start."""
        self._dispatcher.pause_head_start()
        self._dispatcher.used.clear()
        self._rules.forget_cases()
        self._ready_s = self._clock.now_s()
        grace_s = GRACE_FRACTION * self._for_s if self._for_s < inf else 0.0
        self._schedule = Schedule(self._rules, self._take, grace_s, is_parallel=is_parallel)

    # The runs of the plan.

    def _try_all(self, tally: Tally) -> dict[str, RunVerdict]:
        """Return the verdicts of the runs that were performed, by name."""
        began_s, tasks = self._clock.now_s(), tally.tasks(has_limit=self._for_s < inf)
        self._planned = self.report  # masks and notes cannot be read while jobs learn them
        self._listener.changed(self._planned)
        writes = [it.point for it in tally.catalog.points.seen if it.point.verb in CHANGES]
        trial = Trial(self._pool, self._clean, writes)
        if not self._keeps_head_start(self._clean, tasks):
            self._dispatcher.pause_head_start()  # the trial needs its jobs
            self._begin_schedule(is_parallel=self._can_use_jobs(trial, len(tasks)))
        elif early := [it for it in self._schedule.tasks if it.result or it.suspect]:
            self._take(early)
        run_s = self._dispatcher.run_s
        # Only a comparison of the objects shows the step in which a sweep has failed.
        sweeps = self._scenario.compares_objects and needs_sweeps(tasks, run_s, self._left_s())
        self._schedule.add(tasks, run_s, sweeps=sweeps)
        tasks = self._schedule.tasks

        def announce(order: Order) -> None:
            done = sum(each.verdict is not None for each in tasks)
            self._listener.running(done, len(tasks), order.title)

        self._dispatcher.perform_all(self._schedule, trial, announce)
        self._notes.take_failed_sweeps(tasks)
        if tasks and not (self._scenario.drill.jobs or self._backend.jobs_obstacle):
            longest_s = max(each.spent_s for each in tasks)
            saving_s = self._capacity.saving_s(self._clock.now_s() - began_s, longest_s)
            self._head = replace(self._head, jobs_saving_ms=round(1e3 * saving_s))
        return {str(each.planned): each.result for each in tasks if each.result}

    def _take(self, changed: Sequence[Task]) -> None:
        """Report the results of some tasks, unless the clean runs are still under way."""
        if (tally := self._tally) is None or self._planned is None:
            return
        lacked_first_pass = tally.lacks_first_pass
        for task in changed:
            tally.take(task)
        pace_s = self._schedule.pace_s(self._clock.now_s() - self._ready_s)
        self._head = replace(self._head, pace_ms=round(1e3 * pace_s))
        report = self._with_results(replace(self._planned, pace_ms=self._head.pace_ms))
        self._listener.changed(report)
        if lacked_first_pass and not tally.lacks_first_pass:
            self._listener.passed_first(report)

    def _left_s(self) -> float:
        """Return the remaining time, and say once for each reason why the search outlasts it."""
        end_s = self._began_s + self._for_s
        left_s = end_s - self._clock.now_s()
        if left_s + self._schedule.grace_s < 0 and self._schedule.tasks:
            reasons = [OVERRUN.format(each.planned) for each in self._schedule.outlasting()]
            if not reasons and self._ready_s > end_s:
                reasons = [LATE_BEGIN]
            for text in set(reasons) - self._overruns:
                self._overruns.add(text)
                self._notes.add(text)
                self._listener.overruns(text)
        return left_s

    def _can_use_jobs(self, trial: Trial, runs: int) -> bool:
        has_time = self._left_s() > TRIAL_RUNS * self._dispatcher.run_s
        if min(runs, self._capacity.jobs_max) <= 1 or not has_time:
            self._dispatcher.use_one_job()
            return False
        self._listener.running(0, runs, "two clean runs side by side")
        return self._dispatcher.try_jobs(trial)
