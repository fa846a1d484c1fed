"""Turns the suspects and verdicts of a search into the rows and findings of its report."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from msgspec.structs import replace

from conclave.tools.drill.run.secret import program_variables
from conclave.tools.explore.confirm import Evidence, RunVerdict
from conclave.tools.explore.finding import Explanation, hidden_texts
from conclave.tools.explore.notes import Notes
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import Points
from conclave.tools.explore.plan.scenario import Scenario
from conclave.tools.explore.report import Finding, RunRow, SearchReport
from conclave.tools.explore.result import RunResult
from conclave.tools.explore.schedule import Task


class Listener:
    """Follows a search. This class ignores all."""

    def running(self, done: int, total: int | None, text: str) -> None:
        """A run begins. `done` and `total` count planned runs; None = not known yet."""

    def planned(self, report: SearchReport) -> None:
        """The clean runs have passed, and the report lists the runs."""

    def suspected(self, suspect: Finding) -> None:
        """A run has failed with a new symptom. Its number is 0."""

    def found(self, finding: Finding) -> None:
        """A failure is confirmed."""


class Tally:
    """The results so far.

    Args:
        command_for: returns what the user types to repeat the run of this name.
    """

    def __init__(
        self,
        scenario: Scenario,
        notes: Notes,
        command_for: Callable[[str], str],
        listener: Listener,
    ) -> None:
        self._scenario = scenario
        self._notes = notes
        self._command_for = command_for
        self._listener = listener
        self._hide = program_variables(scenario.drill)
        self._clean, self._points = RunResult(), Points()
        self._findings: list[Finding] = []
        self._shown = set[tuple[str, str]]()
        """The groups of suspects that the listener knows."""
        self.rows: list[RunRow] = []

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The findings, each with the other runs that have its symptom."""

        def others(finding: Finding) -> tuple[str, ...]:
            names = (row.name for row in self.rows if row.finding == finding.number)
            return tuple(name for name in names if name != finding.run)

        return tuple(replace(each, also=others(each)) for each in self._findings)

    def take_plan(self, clean: RunResult, points: Points, runs: Sequence[PlannedRun]) -> None:
        """Add a row for each run."""
        self._clean, self._points = clean, points
        self.rows = [RunRow(name=str(each), fault=each.fault, point=each.point) for each in runs]

    def take(self, task: Task) -> None:
        """Take a task that has become a suspect, or has its verdict."""
        row = self.rows[task.place]
        planned = PlannedRun(row.fault, row.point)
        if task.verdict is not None:
            self._take_verdict(task, planned, task.verdict)
        elif (suspect := task.suspect) is not None:
            note = f"{suspect.evidence.symptom.text}, and the search ended before confirming it"
            self._set_row(task, RunVerdict("suspect", note))
            if suspect.group not in self._shown:
                self._shown.add(suspect.group)
                self._listener.suspected(self._explain(planned, 0, suspect.evidence))

    def _take_verdict(self, task: Task, planned: PlannedRun, verdict: RunVerdict) -> None:
        retries = verdict.passed.retries if verdict.passed else []
        self._set_row(task, verdict, retries=tuple(hidden_texts(it, self._hide) for it in retries))
        if verdict.passed is not None:
            self._notes.take_passed(planned, verdict.passed)
            if task.discarded and task.discarded.outcome == "flaky":
                self._notes.take_disturbed(planned, task.discarded.note)
        elif verdict.evidence is not None:
            self._findings.append(self._explain(planned, verdict.finding, verdict.evidence))
            self._listener.found(self._findings[-1])

    def _explain(self, planned: PlannedRun, number: int, evidence: Evidence) -> Finding:
        explanation = Explanation(
            self._scenario,
            planned,
            evidence.run,
            evidence.injection,
            self._clean,
            self._points.write_at(planned.point),
        )
        command = self._command_for(str(planned))
        return explanation.finding(number, evidence.symptom, evidence.counts, command)

    def _set_row(self, task: Task, verdict: RunVerdict, **more: Any) -> None:
        row, note = self.rows[task.place], self._hide(verdict.note)
        if verdict.outcome in ("flaky", "suspect"):
            note += f"\n{self._command_for(row.name)}"
        self.rows[task.place] = replace(
            row,
            outcome=verdict.outcome,
            note=note,
            finding=verdict.finding,
            duration_ms=round(1e3 * task.spent_s),
            **more,
        )
