"""Names the fault of a finding, with the nodes that the fault has affected. Pure.

The words state only what the run has recorded, which is how the two are related in time:

    during fault 2: pause leader → n1
    4.20 s after the end of fault 2: pause leader → n1
    before the first fault
    it is not known which of the 5 faults caused it
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import Final, NamedTuple

from conclave.tools.drill.report.document import (
    DrillFinding,
    FindingKind,
    Injection,
    Report,
    ServiceOutage,
    ServicePhase,
    Window,
)
from conclave.tools.report.word import short
from conclave.tools.scenario.measure.span import ServiceSpan
from conclave.wording import format_measured

PART_MAX: Final = 48
"""Characters of a step, and of its nodes."""


class Origin(NamedTuple):
    """The fault of a finding."""

    words: str | None = None
    """None = the run has no fault."""
    injection: int | None = None

    def led_by(self, subject: str) -> Origin:
        """Return the origin of a part of the finding, such as "the longest"."""
        return self._replace(words=self.words and f"{subject} {self.words}")

    def finding(self, kind: FindingKind, text: str, size: float = 0.0) -> DrillFinding:
        """Return a finding whose text ends with this origin."""
        text = text if self.words is None else f"{text} ({self.words})"
        return DrillFinding(kind=kind, text=text, size=size, injection=self.injection)


def of_fault(report: Report, relation: str, injection: int) -> Origin:
    """Return a fault after a word such as "during"."""
    place, fault = next(row for row in enumerate(report.faults, 1) if row[1].number == injection)
    label = " → ".join(short(part, PART_MAX) for part in fault.label.split(" → ", 1))
    return Origin(f"{relation} fault {place}: {label}", injection)


def not_known(report: Report) -> Origin:
    """Return the origin of a finding without a time."""
    match _acting(report):
        case []:
            return Origin()
        case [only]:
            return of_fault(report, "in a run with only", only.number)
        case faults:
            return Origin(f"it is not known which of the {len(faults)} faults caused it")


def of_effect(report: Report, effect: Window | ServiceOutage | ServiceSpan | None) -> Origin:
    """Return the origin of an outage or a span, whose measurement has chosen a fault."""
    if effect is None:
        return not_known(report)
    fault = next((each for each in report.faults if each.number == effect.injection), None)
    return _since(report, fault, effect.began_ms)


def of_phase(report: Report, phase: ServicePhase | None) -> Origin:
    """Return the origin of the requests of one phase."""
    if phase is None or phase.injection is None:
        return not_known(report)
    return of_fault(report, phase.phase, phase.injection)


def of_period(report: Report, began_ms: float, ended_ms: float) -> Origin:
    """Return the last fault that was active in a period, otherwise the last one before it."""
    earlier = [each for each in _acting(report) if each.at_ms <= ended_ms]
    active = [each for each in earlier if _end_ms(each) >= began_ms]
    return _since(report, next(reversed(active or earlier), None), began_ms)


def of_loss(report: Report, began_ms: float, ended_ms: float) -> Origin:
    """Return the origin of a lost write. If no fault was active while the write was under way, only
    a later one can have removed it."""
    faults = [each for each in _acting(report) if _end_ms(each) >= began_ms]
    if faults and faults[0].at_ms > ended_ms:
        return of_fault(report, "before", faults[0].number)
    return of_period(report, began_ms, ended_ms)


def _since(report: Report, fault: Injection | None, began_ms: float) -> Origin:
    if fault is not None:
        later_ms = began_ms - _end_ms(fault)
        relation = f"{format_measured(later_ms)} after the end of" if later_ms > 0 else "during"
        return of_fault(report, relation, fault.number)
    if not (faults := _acting(report)):
        return Origin()
    is_early = began_ms < faults[0].at_ms
    return Origin("before the first fault" if is_early else "before any fault of the cluster")


def _acting(report: Report) -> Sequence[Injection]:
    return [each for each in report.injections if each.took_effect]


def _end_ms(fault: Injection) -> float:
    return inf if fault.ended_ms is None else fault.ended_ms
