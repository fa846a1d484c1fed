"""The loop of a search: it performs the runs that `plan/` and `confirm` ask for, and keeps the
report up to date.

Three runs without a fault show the program's requests. The search then performs one run for each
fault at each request, and repeats those that fail.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import closing
from datetime import UTC, datetime
from difflib import get_close_matches
from math import inf
from typing import Any, Final, TypeVar, cast

from msgspec.structs import replace

from conclave.cluster.host.event import rfc3339
from conclave.tools.drill.run.secret import program_variables, trace_variables
from conclave.tools.explore.baseline import first_runs
from conclave.tools.explore.confirm import (
    Evidence,
    Inconclusive,
    Rule,
    Rules,
    RunVerdict,
    run_without_fault,
    search_outcome,
)
from conclave.tools.explore.finding import Explanation, hidden_texts
from conclave.tools.explore.notes import Notes
from conclave.tools.explore.plan.choice import Choice, choose_runs
from conclave.tools.explore.plan.coverage import requests_of
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import Points, SeenPoint, find_points, occurrences
from conclave.tools.explore.report import (
    EXIT_CODES,
    Finding,
    RunRow,
    SearchOutcome,
    SearchReport,
)
from conclave.tools.explore.result import RunResult, Symptom
from conclave.tools.explore.run.backend import Backend
from conclave.tools.explore.run.run import perform_run
from conclave.tools.explore.spec import RunSpec
from conclave.tools.explore.start import common_starts

CLEAN_RUNS: Final = 3
CLEAN_HINT: Final = "make the scenario pass without a fault"
TWICE_HINT: Final = "the program runs twice, even without a fault, so it must be idempotent"
READY_HINT: Final = (
    "check the service's 'ready'; for a slow start, raise its timeout: 'ready: {…, timeout: 2m}'"
    " in a file, --ready-timeout, or ready_timeout in pytest"
)
Some = TypeVar("Some")


class Listener:
    """Follows a search. This class ignores all."""

    def running(self, done: int, total: int | None, text: str) -> None:
        """A run begins. `done` and `total` count planned runs; None = not known yet."""

    def planned(self, report: SearchReport) -> None:
        """The clean runs have passed, and the report lists the runs."""

    def found(self, finding: Finding) -> None:
        """A failure is confirmed."""


class Search:
    """One search. Its `report` is complete at any time, also after an exception.

    Args:
        command_for: returns what the user types to repeat the run of this name.
        perform: performs one run.

    Raises:
        BadRequest: the server does not support a chosen fault.
    """

    def __init__(
        self,
        backend: Backend,
        choice: Choice,
        command_for: Callable[[str], str],
        listener: Listener | None = None,
        perform: Callable[[Backend, RunSpec], RunResult] = perform_run,
    ) -> None:
        self._scenario = scenario = backend.scenario
        choice.require_support(scenario.server)
        self._backend = backend
        self._perform = perform
        self._choice = choice
        self._command_for = command_for
        self._listener = listener or Listener()
        self._hide = program_variables(scenario.drill)
        self._began_s = time.monotonic()
        self._clean = RunResult()
        self._points = Points()
        self._rows: list[RunRow] = []
        self._findings: dict[int, Finding] = {}
        self._notes = Notes(backend, choice)
        self._rules = Rules(backend.count_masked)
        self._place = 0
        self._head = SearchReport(
            name=scenario.drill.name,
            engine=backend.config.engine,
            began=rfc3339(datetime.now(UTC)),
        )

    @property
    def report(self) -> SearchReport:
        """The report so far."""
        return replace(
            self._head,
            duration_ms=round(1e3 * (time.monotonic() - self._began_s)),
            runs=tuple(self._rows),
            findings=tuple(self._findings.values()),
            masks=tuple(hidden_texts(each, self._hide) for each in self._backend.masks),
            notes=tuple(self._notes.texts(self._clean)),
        )

    def run(self, *, for_s: float = inf, only_list: bool = False) -> SearchReport:
        """Perform the search, and return its report.

        Args:
            for_s: begin no run after this time, except the first one.
            only_list: perform only the clean runs.

        Raises:
            ClusterError: a cluster did not start.
        """
        if only_list and for_s < inf:
            self._notes.add("--for has no effect with --list")
        verdicts = dict[str, RunVerdict]()
        try:
            with closing(self._backend):
                runs = self._plan()
                self._listener.planned(self.report)
                for self._place, planned in enumerate([] if only_list else runs):
                    if self._place and time.monotonic() - self._began_s > for_s:
                        break
                    verdicts[str(planned)] = self._try(planned)
            is_selected = bool(self._choice.only)
            self._end("listed" if only_list else search_outcome(verdicts, is_selected=is_selected))
        except Inconclusive as error:
            detail = tuple(map(self._hide, error.detail))
            self._end("inconclusive", reason=error.reason, hint=error.hint, detail=detail)
        return self.report

    def _end(self, outcome: SearchOutcome, **fields: Any) -> None:
        self._head = replace(self._head, outcome=outcome, exit_code=EXIT_CODES[outcome], **fields)

    # The plan.

    def _plan(self) -> list[PlannedRun]:
        runs, note = self._follow(first_runs(self._scenario), f"clean run 1 of {CLEAN_RUNS}")
        if note:
            self._notes.add(note)
        self._clean = clean = self._accept(runs[0])
        unseen = f"no request to {self._scenario.server.subject} was seen"
        hint = self._backend.hint_for(clean.log) or self._scenario.server.hint
        if not requests_of(clean):
            raise Inconclusive(unseen, hint)
        runs[1:] = map(self._accept, runs[1:])
        while len(runs) < CLEAN_RUNS:
            title = f"clean run {len(runs) + 1} of {CLEAN_RUNS}"
            runs.append(self._accept(self._follow(run_without_fault(RunSpec(clean=clean)), title)))
        clean.usual_starts = common_starts([run.usual_starts for run in runs])
        clean.final_checks = tuple(
            each for each in clean.final_checks if all(each in run.final_checks for run in runs)
        )
        self._points = find_points(
            runs, self._scenario.owners, trace_variables(self._scenario.drill)
        )
        points = self._points.seen
        self._head = replace(
            self._head,
            requests=len(requests_of(clean)),
            points=len(points),
            left_out=tuple(self._points.left_out),
        )
        if not points:
            raise Inconclusive(f"{unseen} in all clean runs", hint)
        offered = [*points, *self._points.similar] if self._choice.only else points
        chosen = choose_runs(self._scenario, clean, offered, self._choice)
        self._rows = [RunRow(name=str(each), fault=each.fault, point=each.point) for each in chosen]
        for planned in chosen if self._choice.only else ():
            self._require_point(planned, runs, points)
        self._notes.take_plan(self._points, chosen)
        if not chosen and self._choice.shard[1] == 1:
            raise Inconclusive(
                "the selected faults do not apply to any point in the scenario",
                "conclave explore --list",
            )
        return chosen

    def _accept(self, run: RunResult) -> RunResult:
        """Count the next clean run, which must have passed."""
        number = self._head.clean_runs + 1
        self._rules.count_clean(run)
        if (symptom := run.symptom) is not None:
            detail = "\n".join(symptom.detail).splitlines()
            detail += () if {*run.log} <= {*detail} else run.log
            hint = self._hint_for(symptom, run)
            raise Inconclusive(f"clean run {number}: {symptom.text}", hint, detail)
        self._head = replace(self._head, clean_runs=number)
        return run

    def _hint_for(self, symptom: Symptom, run: RunResult) -> str:
        """Return the likely cause of a clean run's failure."""
        if symptom.kind == "not-ready":
            return "; ".join(filter(None, (self._backend.hint_for(run.log), READY_HINT)))
        if hint := self._backend.hint_for([*symptom.detail, *run.log]):
            return hint
        if self._scenario.is_one_shot:
            return TWICE_HINT if len(run.steps) > 1 else CLEAN_HINT
        if symptom.kind == "exits" and not run.records:
            return "check the service's command: it exited before its first request"
        if symptom.kind == "exits":
            return f"{CLEAN_HINT}; a service that may exit needs 'restart: on-failure'"
        plans = self._scenario.drill.services.items()
        unready = [name for name, plan in plans if plan.run and plan.ready is None]
        return f"{CLEAN_HINT}; {unready[0]} may need a 'ready' check" if unready else CLEAN_HINT

    def _require_point(
        self, planned: PlannedRun, runs: Sequence[RunResult], points: Sequence[SeenPoint]
    ) -> None:
        point, owners = planned.point, self._scenario.owners
        if planned.step:
            exists = point.service in owners and planned.step <= len(self._clean.steps)
        elif point.step is not None:
            exists = self._points.write_at(point) is not None
        else:
            counts = (len(occurrences(point, requests_of(run), owners)) for run in runs)
            exists = max(counts) >= point.occurrence
        if not exists:
            similar = get_close_matches(str(point), [str(each.point) for each in points], n=3)
            self._rows = [
                replace(row, outcome="not-reached") if row.point == point else row
                for row in self._rows
            ]
            raise Inconclusive(
                f"the clean runs have no point '{point}'",
                "conclave explore --list",
                [f"a similar point: {each}" for each in similar],
            )

    # The runs with a fault.

    def _follow(self, rule: Rule[Some], text: str, total: int | None = None) -> Some:
        """Perform the runs that a rule asks for, and return its decision."""
        needed = next(rule)
        while True:
            title = text
            if needed.suspect is not None:
                note = f"{needed.suspect.text}, and the search ended before confirming it"
                self._set_row(RunVerdict("flaky", note))
                title = (
                    f"confirming {text}"
                    if needed.spec.planned
                    else f"confirming {text}: a clean run"
                )
            self._listener.running(self._place, total, title)
            run = self._perform(self._backend, needed.spec)
            self._notes.take(needed.spec, run)
            try:
                needed = rule.send(run)
            except StopIteration as end:
                return cast("Some", end.value)

    def _try(self, planned: PlannedRun) -> RunVerdict:
        began_s = time.monotonic()
        spec = RunSpec(clean=self._clean, planned=planned, match=self._points.match(planned.point))
        verdict = self._follow(self._rules.verdict(spec), str(planned), len(self._rows))
        self._set_row(verdict, duration_ms=round(1e3 * (time.monotonic() - began_s)))
        if verdict.passed is not None:
            self._notes.take_passed(planned, verdict.passed)
            self._set_row(
                verdict,
                retries=tuple(hidden_texts(it, self._hide) for it in verdict.passed.retries),
            )
        elif verdict.evidence is not None:
            self._add_finding(planned, verdict.finding, verdict.evidence)
        elif known := self._findings.get(verdict.finding):
            self._findings[known.number] = replace(known, also=(*known.also, str(planned)))
        return verdict._replace(evidence=None, passed=None)  # the traces need much memory

    def _add_finding(self, planned: PlannedRun, number: int, evidence: Evidence) -> None:
        explanation = Explanation(
            self._scenario,
            planned,
            evidence.run,
            evidence.injection,
            self._clean,
            self._points.write_at(planned.point),
        )
        self._findings[number] = explanation.finding(
            number, evidence.symptom, evidence.counts, self._command_for(str(planned))
        )
        self._listener.found(self._findings[number])

    def _set_row(self, verdict: RunVerdict, **more: Any) -> None:
        row, note = self._rows[self._place], self._hide(verdict.note)
        if verdict.outcome == "flaky":
            note += f"\n{self._command_for(row.name)}"
        self._rows[self._place] = replace(
            row, outcome=verdict.outcome, note=note, finding=verdict.finding, **more
        )
