"""The rows and findings of a report. Rows without a result become tasks, which then fill them."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime
from itertools import starmap
from typing import Any

from msgspec.structs import replace

from conclave.cluster.host.event import rfc3339
from conclave.tools.explore.faults.table import FAULTS, RARE_FAULTS, read_fault
from conclave.tools.explore.model.result import Symptom
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.report.accept import (
    UNCLEAR_REASON,
    Acceptance,
    proposed_entries,
    symptom_text,
)
from conclave.tools.explore.report.document import CoveredRuns, Finding, RunRow, SearchReport
from conclave.tools.explore.report.finding import Explanation, property_finding
from conclave.tools.explore.report.notes import Notes
from conclave.tools.explore.report.resume import FRESH, EarlierResults, Origin
from conclave.tools.explore.report.symptom_pattern import pattern_of
from conclave.tools.explore.report.view.reasons import output_lines, reason_text, withdrawal_text
from conclave.tools.explore.run.kinds import PropertyTest, Survey, Target
from conclave.tools.explore.verdict.reasons import Waited
from conclave.tools.explore.verdict.rule import Evidence, RunVerdict
from conclave.tools.explore.verdict.task import Lead, Task


class Listener:
    """Follows a search. This class ignores all."""

    def next_test(self, number: int, count: int, test: str) -> None:
        """The search of one of several tests begins."""

    def running(self, done: int, total: int | None, text: str) -> None:
        """A run begins. `done` and `total` count planned runs; None = not known yet."""

    def planned(self, report: SearchReport) -> None:
        """The clean runs have passed, and the report lists the runs."""

    def changed(self, report: SearchReport) -> None:
        """The search begins, has its plan, or has a new result."""

    def suspected(self, suspect: Finding) -> None:
        """A run has failed with a new subject. Its number is 0."""

    def withdrawn(self, suspect: Finding, reason: str) -> None:
        """Neither this suspect nor another of its subject has held."""

    def passed_first(self, report: SearchReport) -> None:
        """The first pass is complete."""

    def overruns(self, text: str) -> None:
        """The time is up, but the search goes on."""

    def found(self, finding: Finding) -> None:
        """A failure is confirmed."""


class Tally:
    """The results so far, with those of earlier searches.

    Args:
        command_for: returns what the user types to perform the runs of a name or a selector.
    """

    def __init__(
        self,
        catalog: Catalog,
        origin: Origin,
        notes: Notes,
        command_for: Callable[[str], str],
        listener: Listener,
    ) -> None:
        self.catalog = catalog
        self._origin = origin
        self._notes = notes
        self._command_for = command_for
        self._listener = listener
        self._acceptance = Acceptance(catalog.scenario.drill.accept, catalog)
        self._findings: list[Finding] = []
        self._patterns: dict[int, str] = {}
        """The symptom of each finding, by its number."""
        self._directory = os.getcwd()
        self._shown: dict[str, tuple[Task, Finding]] = {}
        """By subject: the suspect that the listener knows."""
        self.earlier = EarlierResults(origin, catalog, self._acceptance)
        if fields := origin.plan.new_untried_fields(catalog):
            names = ", ".join(first_few(fields))
            notes.add(f"these new fields have no run; set them in the sample: {names}")
        self.rows = {row.planned: row for row in self.earlier.rows}
        listed = set(map(catalog.identity, self.rows))
        runs = [*self.rows, *(it for it in catalog.whole if catalog.identity(it) not in listed)]
        self._cells = {run: (catalog.step_of(run), run.fault) for run in runs}

    def tasks(self, *, has_limit: bool) -> list[Task]:
        """Return the runs to perform. With a time limit, old results are due too."""
        due = self.earlier.due(rfc3339(datetime.now(UTC) - FRESH) if has_limit else None)
        urgent, new = (
            {it.planned for it in rows} for rows in (self.earlier.urgent, self.earlier.new)
        )
        tasks = list(starmap(self._task_of, enumerate(due)))
        for task in tasks:
            task.is_urgent, task.is_new = task.planned in urgent, task.planned in new
        return tasks

    def _task_of(self, place: int, planned: PlannedRun) -> Task:
        catalog, row, clean = self.catalog, self.rows[planned], self.catalog.clean
        if case := catalog.cases.get(planned):
            return Task(place, PropertyTest(clean=clean, planned=planned, cases=[case]))
        record, match = catalog.record_of(planned), catalog.points.match(planned.point)
        forms = FAULTS[read_fault(planned.fault)].forms(catalog.scenario.server, clean, record)
        first, *later = (
            Survey(clean=clean, target=Target(planned, it, record, match)) for it in forms
        )
        return Task(
            place,
            first,
            later,
            step=catalog.step_of(planned),
            is_first_pass=row.first_pass and row.without_outdated().outcome == "left",
            is_swept=row.swept,
            lead=Lead(row.sweep_subject) if row.sweep_subject else None,
        )

    def fill(self, report: SearchReport) -> SearchReport:
        """Return a report with these results."""
        rows = tuple(self.rows.values())
        done = Counter(self._cells[run] for run, row in self.rows.items() if row.outcome != "left")
        outdated = Counter(self._cells[run] for run, row in self.rows.items() if row.is_outdated)
        whole = sorted(Counter(self._cells.values()).items())
        # A time limit can make the schedule confirm a rare fault before another one.
        rare = {row.name for row in rows if row.fault in RARE_FAULTS}
        findings = sorted(self._findings, key=lambda each: each.run in rare)
        return replace(
            report,
            runs=rows,
            other_runs=tuple(self.earlier.others),
            findings=tuple(map(self._with_its_runs, findings)),
            accepted=tuple(self._acceptance.results([row for row in rows if not row.is_outdated])),
            covered=tuple(
                CoveredRuns(*cell, count, done[cell], outdated[cell]) for cell, count in whole
            ),
        )

    def accept_reason(self, planned: PlannedRun, symptom: Symptom) -> str | None:
        """Return why the scenario accepts a failure, if it does."""
        self._acceptance.learn(symptom.secrets)
        entries = self._acceptance.entries_for(planned, self._text_of(symptom))
        return entries[0].reason if entries else None

    @property
    def lacks_first_pass(self) -> bool:
        """Whether a run of the first pass is left."""
        return any(row.first_pass and row.outcome == "left" for row in self.rows.values())

    def take(self, task: Task) -> None:
        """Take a task that is swept, has become a suspect, or has a result."""
        if (verdict := task.result) is not None:
            self._take_verdict(task, verdict)
            self._withdraw_suspects(task)
        elif (suspect := task.suspect) is not None:
            mismatch, symptom = suspect.evidence.run.mismatch, suspect.symptom
            waited = Waited(mismatch.waited_s if mismatch and mismatch.differences else 0.0)
            self._set_row(task, RunVerdict("suspect", waited, symptom=symptom))
            if suspect.symptom.subject not in self._shown:
                shown = self._explain(task, 0, suspect.evidence)
                self._shown[suspect.symptom.subject] = task, shown
                self._listener.suspected(shown)
        else:
            row, subject = self.rows[task.planned], task.lead.subject if task.lead else ""
            self.rows[task.planned] = replace(row, swept=task.is_swept, sweep_subject=subject)

    def _withdraw_suspects(self, last: Task) -> None:
        held = {it.subject for it in self.rows.values() if it.outcome in ("suspect", "failed")}
        for subject, (task, shown) in list(self._shown.items()):
            # A finding may have another subject, if the objects have changed during the long wait.
            if subject not in held and self.rows[task.planned].outcome != "failed":
                del self._shown[subject]
                decided = task if task.result else last
                assert decided.result is not None
                reason = self.rows[decided.planned].reason
                self._listener.withdrawn(shown, withdrawal_text(decided.result, reason))

    def _text_of(self, symptom: Symptom) -> str:
        return symptom_text(symptom, self._directory)

    def _with_its_runs(self, finding: Finding) -> Finding:
        rows = [row for row in self.rows.values() if row.finding == finding.number]
        others = tuple(row.name for row in rows if row.name != finding.run)
        return replace(
            finding, also=others, accept=proposed_entries(rows, self._patterns[finding.number])
        )

    def _take_verdict(self, task: Task, verdict: RunVerdict) -> None:
        planned = task.planned
        retries = {each.identity: each for run in verdict.passed for each in run.retries}
        self._set_row(task, verdict, retries=tuple(retries.values()))
        if verdict.outcome == "unclear" and (row := self.rows[planned]).symptom:
            entries = proposed_entries([row], pattern_of([row.symptom]), UNCLEAR_REASON)
            self.rows[planned] = replace(row, accept=entries)
        for run in verdict.passed:
            self._notes.take_passed(str(planned), run)
        if verdict.passed and task.discarded and task.discarded.outcome == "flaky":
            self._notes.take_disturbed(planned, reason_text(task.discarded, is_of_property=False))
        if verdict.evidence is not None:
            texts = map(self._text_of, verdict.evidence.repetitions)
            self._patterns[verdict.finding] = pattern_of(texts)
            self._findings.append(self._explain(task, verdict.finding, verdict.evidence))
            self._listener.found(self._findings[-1])

    def _explain(self, task: Task, number: int, evidence: Evidence) -> Finding:
        catalog, planned = self.catalog, task.planned
        command = self._command_for(str(planned))
        if planned.is_of_property:
            return property_finding(planned, number, evidence, command)
        explanation = Explanation(
            catalog.scenario,
            task.target,
            evidence.fault_run,
            evidence.injection,
            catalog.clean,
            catalog.points.write_at(planned.point),
        )
        finding = explanation.finding(number, evidence.symptom, evidence.counts, command)
        if number and (selector := catalog.selector_of(planned)):
            return replace(finding, regression_command=self._command_for(str(selector)))
        return finding

    def _set_row(self, task: Task, verdict: RunVerdict, **more: Any) -> None:
        planned, is_open = task.planned, verdict.outcome in ("flaky", "suspect", "unclear")
        reason = reason_text(verdict, is_of_property=planned.is_of_property)
        self.rows[planned] = RunRow(
            name=str(planned),
            fault=planned.fault,
            point=planned.point,
            outcome=verdict.outcome,
            finding=verdict.finding,
            duration_ms=round(1e3 * task.spent_s),
            symptom=self._text_of(verdict.symptom) if verdict.symptom else "",
            subject=verdict.symptom.subject if verdict.symptom else "",
            remark=verdict.remark,
            output=output_lines(verdict),
            first_pass=self.rows[planned].first_pass,
            panics=tuple(task.panics),
            step=self.catalog.step_of(planned),
            performed=rfc3339(datetime.now(UTC)),
            program_digest=self._origin.program_digest,
            **more,
        ).explained(reason, self._command_for(str(planned)) if is_open else "")
