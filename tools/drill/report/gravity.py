"""Orders findings and runs, the worst first. `FindingKind` has the order of the kinds. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, get_args

from conclave.tools.drill.report.document import SEVERITY, DrillFinding, FindingKind, Report

KINDS: Final = get_args(FindingKind)


def rank(kind: FindingKind) -> int:
    """Return the place of a kind; 0 = the worst."""
    return KINDS.index(kind)


def is_grave(finding: DrillFinding) -> bool:
    """Return whether a finding is a violation or two leaders. It then heads its report, even if the
    run was also disturbed or aborted."""
    return rank(finding.kind) <= rank("command")


def worst_first(findings: Iterable[DrillFinding]) -> list[DrillFinding]:
    """Return findings by kind, and the largest of each kind first."""
    return sorted(findings, key=_order)


def run_order(report: Report) -> tuple[float, ...]:
    """Return the key that puts the run with the worst headline first."""
    outcome = -SEVERITY.index(report.exit_code)
    heading = next((each for each in report.findings if each.text in report.reasons[:1]), None)
    if heading is None:
        return 1, outcome, len(KINDS)
    return (0, *_order(heading), outcome) if is_grave(heading) else (1, outcome, *_order(heading))


def _order(finding: DrillFinding) -> tuple[int, float]:
    return rank(finding.kind), -finding.size
