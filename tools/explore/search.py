"""A search: three clean runs, one run for each trial, and the confirmation of each failure.

A failure is a *finding* if its run fails twice more in the same way, and another clean run passes.
The first repetition is patient, so a program that only recovers slowly passes. The clean run idles
for as long as the fault has lasted, so time alone cannot be the cause. Other failures are *flaky*.
A failure after the revocation of a lease counts only if it also occurs without a revocation.

On Kubernetes, that clean run also has a resync, and idles for as long as the failure has waited.
If the objects change meanwhile, that teaches masks, and the trial begins again.
"""

from __future__ import annotations

import dataclasses
import re
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from datetime import UTC, datetime
from difflib import get_close_matches
from math import inf
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.errors import BadRequest
from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.drill.run.secret import program_variables, trace_variables
from conclave.tools.explore.finding import Explanation, hidden_texts
from conclave.tools.explore.notes import Notes
from conclave.tools.explore.plan.points import SeenPoint, find_points, occurrences, requests_of
from conclave.tools.explore.plan.scenario import Scenario
from conclave.tools.explore.plan.trial import Trial
from conclave.tools.explore.plan.trials import Choice, choose_trials
from conclave.tools.explore.report import (
    EXIT_CODES,
    Finding,
    RunOutcome,
    RunRow,
    SearchOutcome,
    SearchReport,
)
from conclave.tools.explore.result import RunResult, Strike, Symptom
from conclave.tools.explore.run.attempt import text_of
from conclave.tools.explore.run.patience import QUICK_S
from conclave.tools.explore.run.run import RunOrder
from conclave.tools.explore.run.runs import Runs
from conclave.tools.explore.run.workspace import Workspace

CLEAN_RUNS: Final = 3
REPETITIONS: Final = 2
ATTEMPTS: Final = 2
"""Runs of a trial before it counts as not reached."""
NO_REQUEST_HINT: Final = (
    "the program must connect to $ETCDCTL_ENDPOINTS, and the scenario must wait for its requests"
)
NO_KUBERNETES_HINT: Final = "the program must read $KUBECONFIG, as it does outside a cluster"
KUBE_HINT: Final = "for a program that uses Kubernetes, add --kube, or 'kubernetes: true' in a file"
OF_KUBERNETES: Final = re.compile(r"(?i)\b(?:kube(?:ctl|config|rnetes)|helm|kopf)\b")
CLEAN_HINT: Final = "make the scenario pass without a fault"
TWICE_HINT: Final = "the program runs twice, even without a fault, so it must be idempotent"


class Listener:
    """Follows a search. This class ignores all."""

    def running(self, done: int, total: int | None, text: str) -> None:
        """A run begins. `done` and `total` count trials; None = they are not known yet."""

    def planned(self, report: SearchReport) -> None:
        """The clean runs have passed, and the report lists the trials."""

    def found(self, finding: Finding) -> None:
        """A failure is confirmed."""


class Verdict(NamedTuple):
    """The outcome of one trial."""

    outcome: RunOutcome
    note: str = ""
    finding: int = 0


class Inconclusive(Exception):
    """The search shows nothing about the program."""

    def __init__(self, reason: str, hint: str, detail: Sequence[str] = ()) -> None:
        super().__init__(reason)
        self.reason, self.hint, self.detail = reason, hint, detail


class Search:
    """One search. Its `report` is complete at any time, also after an exception.

    Args:
        command_for: returns what the user types to repeat the run of this name.
        kube: as for `Runs`.

    Raises:
        BadDrill, BadRequest: the cluster or a service of the scenario cannot work.
    """

    def __init__(
        self,
        scenario: Scenario,
        workspace: Workspace,
        choice: Choice,
        command_for: Callable[[str], str],
        listener: Listener | None = None,
        kube: KubeControlPlane[Any] | None = None,
    ) -> None:
        if scenario.drill.kubernetes and "pause" in {*choice.faults, *dict(choice.only)}:
            raise BadRequest(
                "the fault 'pause' is not supported on Kubernetes",
                hint="choose from crash, lost, reject, delay, gap and down",
            )
        self._scenario = scenario
        self._runs = Runs(scenario, workspace, kube)
        self._expected = self._runs.clean_runs.objects
        self._choice = choice
        self._command_for = command_for
        self._listener = listener or Listener()
        self._hide = program_variables(scenario.drill)
        self._began_s = time.monotonic()
        self._clean = RunResult()
        self._rows: list[RunRow] = []
        self._findings: dict[tuple[str, str], Finding] = {}
        """By the identity of their symptom."""
        self._notes = Notes(scenario, choice, self._runs.clean_runs)
        self._idled = set[int]()
        """The steps after which a clean run has shown what time alone does to the objects."""
        self._place = 0
        self._head = SearchReport(
            name=scenario.drill.name,
            engine=self._runs.config.engine,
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
            masks=tuple(hidden_texts(each, self._hide) for each in self._expected.masks),
            notes=tuple(self._notes.texts(self._clean)),
        )

    def run(self, *, for_s: float = inf, only_list: bool = False) -> SearchReport:
        """Perform the search, and return its report.

        Args:
            for_s: begin no trial after this time, except the first one.
            only_list: perform only the clean runs.

        Raises:
            ClusterError: a cluster did not start.
        """
        try:
            with closing(self._runs):
                trials = self._plan()
                self._listener.planned(self.report)
                for self._place, trial in enumerate([] if only_list else trials):
                    if self._place and time.monotonic() - self._began_s > for_s:
                        break
                    began_s, verdict = time.monotonic(), self._try(trial)
                    self._set_row(verdict, duration_ms=round(1e3 * (time.monotonic() - began_s)))
            self._end("listed" if only_list else self._outcome())
        except Inconclusive as error:
            detail = tuple(map(self._hide, error.detail))
            self._end("inconclusive", reason=error.reason, hint=error.hint, detail=detail)
        return self.report

    def _end(self, outcome: SearchOutcome, **fields: Any) -> None:
        self._head = replace(self._head, outcome=outcome, exit_code=EXIT_CODES[outcome], **fields)

    def _outcome(self) -> SearchOutcome:
        """A search passes only if a fault has struck, and each one that the user has named."""
        if self._findings:
            return "found"
        missed = [row.name for row in self._rows if row.outcome == "not-reached"]
        performed = [row for row in self._rows if row.outcome != "left"]
        if missed and (self._choice.only or len(missed) == len(performed)):
            raise Inconclusive(
                f"the fault was not injected: {missed[0]}", "conclave explore --list"
            )
        return "passed"

    # The plan.

    def _plan(self) -> list[Trial]:
        self._clean = clean = self._clean_run(1, None)
        unseen = f"no request to {self._scenario.server} was seen"
        hint = NO_KUBERNETES_HINT if self._scenario.drill.kubernetes else NO_REQUEST_HINT
        hint = KUBE_HINT if self._lacks_kubernetes(clean.log) else hint
        if not requests_of(clean):
            raise Inconclusive(unseen, hint)
        runs = [clean, *(self._clean_run(number, clean) for number in range(2, CLEAN_RUNS + 1))]
        clean.final_checks = tuple(
            each for each in clean.final_checks if all(each in run.final_checks for run in runs)
        )
        points = find_points(runs, self._scenario.owners, trace_variables(self._scenario.drill))
        self._head = replace(self._head, requests=len(requests_of(clean)), points=len(points))
        if not points:
            raise Inconclusive(f"{unseen} in all clean runs", hint)
        trials = choose_trials(self._scenario, clean, points, self._choice)
        self._rows = [RunRow(name=str(each), fault=each.fault, point=each.point) for each in trials]
        for trial in trials if self._choice.only else ():
            self._require_point(trial, runs, points)
        if not trials and self._choice.shard[1] == 1:
            raise Inconclusive(
                "the selected faults do not apply to any point in the scenario",
                "conclave explore --list",
            )
        return trials

    def _clean_run(self, number: int, first: RunResult | None) -> RunResult:
        self._listener.running(0, None, f"clean run {number} of {CLEAN_RUNS}")
        run = self._perform_clean(RunOrder(clean=first))
        if (symptom := run.symptom) is not None:
            detail = dict.fromkeys([*"\n".join(symptom.detail).splitlines(), *run.log])
            hint = self._hint_for(symptom, run)
            raise Inconclusive(f"clean run {number}: {symptom.text}", hint, list(detail))
        self._head = replace(self._head, clean_runs=number)
        return run

    def _perform_clean(self, order: RunOrder) -> RunResult:
        """Perform a run without a fault, and again if a revocation may have made it fail."""
        run = self._runs.perform(order)
        if run.symptom and run.leases.revoked:
            return self._runs.perform(dataclasses.replace(order, revokes=False))
        return run

    def _hint_for(self, symptom: Symptom, run: RunResult) -> str:
        """Return the likely cause of a clean run's failure."""
        if self._lacks_kubernetes([*symptom.detail, *run.log]):
            return KUBE_HINT
        if self._scenario.is_job:
            return TWICE_HINT if len(run.steps) > 1 else CLEAN_HINT
        if symptom.kind == "exits" and not run.records:
            return "check the service's command: it exited before its first request"
        if symptom.kind == "exits":
            return f"{CLEAN_HINT}; a service that may exit needs 'restart: on-failure'"
        plans = self._scenario.drill.services.items()
        unready = [name for name, plan in plans if plan.run and plan.ready is None]
        return f"{CLEAN_HINT}; {unready[0]} may need a 'ready' check" if unready else CLEAN_HINT

    def _lacks_kubernetes(self, output: Sequence[str]) -> bool:
        """Whether the scenario seems to be meant for a control plane, and has none."""
        drill = self._scenario.drill
        commands = [*map(text_of, drill.steps), *(plan.run for plan in drill.services.values())]
        is_meant = drill.ignore or any(map(OF_KUBERNETES.search, (*commands, *output)))
        return drill.kubernetes is None and bool(is_meant)

    def _require_point(
        self, trial: Trial, runs: Sequence[RunResult], points: Sequence[SeenPoint]
    ) -> None:
        point, owners = trial.point, self._scenario.owners
        if trial.step:
            exists = point.service in owners and trial.step <= len(self._clean.steps)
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

    # One trial.

    def _try(self, trial: Trial) -> Verdict:
        run = self._perform(trial, str(trial))
        symptom, strike = run.symptom, run.strike
        if symptom is not None and (strike is None or symptom.kind == "unknown"):
            before = " before the fault" * (strike is None)
            return Verdict("flaky", self._hide(f"{symptom.text}{before}: {_last_line(symptom)}"))
        if strike is None:
            return Verdict("not-reached", f"the fault was not injected in {ATTEMPTS} runs")
        self._notes.take(trial, run)
        if symptom is None:
            return Verdict("passed")
        if symptom.identity in self._findings:
            return self._join(trial, symptom)
        self._set_row(
            Verdict("flaky", f"{symptom.text}, and the search ended before confirming it")
        )
        return self._confirm(trial, run, symptom, strike)

    def _perform(
        self, trial: Trial, text: str, *, patient: bool = False, revokes: bool = True
    ) -> RunResult:
        """Perform the run of a trial, and again if it says nothing about the fault."""
        order = RunOrder(clean=self._clean, trial=trial, patient=patient, revokes=revokes)
        for _ in range(ATTEMPTS):
            self._listener.running(self._place, len(self._rows), text)
            run = self._runs.perform(order)
            if run.symptom.kind != "unknown" if run.symptom else run.strike is not None:
                break
        return run

    def _join(self, trial: Trial, symptom: Symptom) -> Verdict:
        known = self._findings[symptom.identity]
        self._findings[symptom.identity] = replace(known, also=(*known.also, str(trial)))
        return Verdict("failed", self._hide(symptom.text), known.number)

    def _confirm(self, trial: Trial, run: RunResult, first: Symptom, strike: Strike) -> Verdict:
        patient = self._perform(trial, f"confirming {trial}", patient=True)
        if patient.strike and not patient.symptom and patient.recovery_s > QUICK_S:
            return Verdict("passed", f"the recovery took {patient.recovery_s:.0f} s")
        symptom = patient.symptom
        # Objects may go on changing during the longer wait. That result is then the one to repeat.
        has_moved = symptom is not None and symptom.identity != first.identity
        has_moved = has_moved and bool(run.mismatch and patient.mismatch)
        if not (patient.strike and symptom and (has_moved or symptom.repeats(first))):
            return self._flaky(first, 1, run)
        first = symptom if has_moved else first
        if first.identity in self._findings:
            return self._join(trial, first)
        revoked = bool(patient.leases.revoked)
        last = self._perform(
            trial, f"confirming {trial}", patient=has_moved or revoked, revokes=not revoked
        )
        if not (last.strike and last.symptom and last.symptom.repeats(symptom)):
            return self._flaky(first, 2, patient)
        lasted_s = max(each.lasted_s for each in (strike, patient.strike, last.strike))
        idled, covered = len(self._idled), self._covered(patient)
        control = self._control(trial, patient, patient.strike, lasted_s)
        if control.symptom is not None:
            text = f"{first.text}, but in a clean run that idles as long, {control.symptom.text}"
            return Verdict("flaky", self._hide(text))
        if len(self._idled) > idled and self._covered(patient) > covered:  # once for each step
            return self._try(trial)
        return self._add_finding(trial, first, patient, symptom, patient.strike)

    def _flaky(self, symptom: Symptom, failed: int, run: RunResult) -> Verdict:
        after = f", after {run.leases.revoked[0]}" if run.leases.revoked else ""
        text = f"{symptom.text} in {failed} of {failed + 1} runs{after}: {_last_line(symptom)}"
        return Verdict("flaky", self._hide(text))

    def _control(self, trial: Trial, run: RunResult, strike: Strike, idle_s: float) -> RunResult:
        """Perform the clean run of a confirmation."""
        self._listener.running(self._place, len(self._rows), f"confirming {trial}: a clean run")
        step = trial.step - 1 if trial.step else run.step_at(strike.time_ms)
        order = RunOrder(clean=self._clean, idle=(step, idle_s), idle_at_end_s=run.renewal_s)
        if (mismatch := run.mismatch) and mismatch.step not in self._idled:
            idle = mismatch.step, idle_s + run.recovery_s + mismatch.waited_s
            order = RunOrder(clean=self._clean, idle=idle, resync=True)
            self._idled.add(mismatch.step)
        return self._perform_clean(order)

    def _covered(self, run: RunResult) -> int:
        """Return how many differences of a run's objects have a learned mask."""
        if (mismatch := run.mismatch) is None:
            return 0
        return sum(self._expected.is_learned(mismatch.step, it) for it in mismatch.differences)

    def _add_finding(
        self, trial: Trial, first: Symptom, run: RunResult, symptom: Symptom, strike: Strike
    ) -> Verdict:
        finding = Explanation(self._scenario, trial, run, strike, self._clean).finding(
            len(self._findings) + 1,
            symptom,
            failed_runs=1 + REPETITIONS,
            clean_runs=CLEAN_RUNS + 1,
            command=self._command_for(str(trial)),
        )
        self._findings[first.identity] = finding
        verdict = Verdict("failed", self._hide(symptom.text), finding.number)
        self._set_row(verdict)
        self._listener.found(finding)
        return verdict

    def _set_row(self, verdict: Verdict, **more: Any) -> None:
        if verdict.outcome == "flaky":
            command = self._command_for(self._rows[self._place].name)
            verdict = verdict._replace(note=f"{verdict.note}\n{command}")
        self._rows[self._place] = replace(self._rows[self._place], **verdict._asdict(), **more)


def _last_line(symptom: Symptom) -> str:
    output = symptom.output * (symptom.kind != "objects")
    return output or (symptom.detail[0].splitlines()[0] if symptom.detail else "")
