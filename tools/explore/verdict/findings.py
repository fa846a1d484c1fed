"""The failures that a search knows already: its findings, and those that its scenario accepts."""

from __future__ import annotations

from collections.abc import Callable

from conclave.tools.explore.model.result import Identity, Symptom
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.verdict.reasons import Accepted
from conclave.tools.explore.verdict.rule import Evidence, RunVerdict

AcceptReason = Callable[[PlannedRun, Symptom], str | None]
"""Returns why the scenario accepts a failure, if it does."""


class Findings:
    """Numbers the findings of one search."""

    def __init__(self, accept_reason: AcceptReason) -> None:
        self._accept_reason = accept_reason
        self._numbers: dict[Identity, int] = {}

    def accepted(self, planned: PlannedRun, symptom: Symptom) -> RunVerdict | None:
        """Return the verdict of a failure that the scenario accepts."""
        reason = self._accept_reason(planned, symptom)
        return RunVerdict("accepted", Accepted(reason), symptom=symptom) if reason else None

    def known(self, symptom: Symptom) -> RunVerdict | None:
        """Return the verdict of a failure that has the symptom of a finding."""
        number = self._numbers.get(symptom.identity)
        return RunVerdict("failed", finding=number, symptom=symptom) if number else None

    def add(self, identity: Identity, evidence: Evidence) -> RunVerdict:
        """Return the verdict of a confirmed failure. Another job may have confirmed it too."""
        new = None if identity in self._numbers else evidence
        number = self._numbers.setdefault(identity, len(self._numbers) + 1)
        return RunVerdict("failed", finding=number, evidence=new, symptom=evidence.symptom)
