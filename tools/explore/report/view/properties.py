"""Words for the results of the properties."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import Final

from conclave.tools.explore.model.properties import PROPERTIES
from conclave.tools.explore.model.records import grouped
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.properties.updates import Updates
from conclave.tools.explore.report.document import RunRow, SearchReport
from conclave.tools.explore.report.view.extent import about
from conclave.tools.explore.report.view.reasons import waited_text
from conclave.wording import counted

WORDS: Final[Mapping[str, str]] = {
    "failed": "failed",
    "suspect": "not confirmed",
    "unclear": "unclear",
    "not-performed": "not performed",
    "choice": "by choice",
    "accepted": "accepted",
    "passed": "passed",
    "remains": "passed with a note",
    "restart": "only after a restart",
    "no-effect": "without a visible effect",
    "rejected": "rejected",
    "immutable": "that Kubernetes does not let the controller update",
    "stuck": "with a stuck controller",
    "flaky": "flaky",
}
"""By remark, or else by outcome, in the order of a line."""


def property_lines(report: SearchReport) -> Iterator[str]:
    """Yield a line for each property that has runs."""
    for name in PROPERTIES:
        if rows := [
            row for row in report.runs if row.fault == name and row.outcome != "not-reached"
        ]:
            text = (
                _of_alive(report, rows[0]) if BY_NAME[name].observes_steps else _counts(name, rows)
            )
            if name == Updates.name and report.untried_fields:
                text += f"; {len(report.untried_fields)} more have no run"
            yield f"{name}: {text}{_rest(report, rows)}"


def choice_texts(report: SearchReport) -> Iterator[str]:
    """Yield a line for each kind of choice."""
    remarks = (row.remark for row in report.runs if row.outcome == "choice" and row.remark)
    for own in grouped(remarks, lambda each: each.choice or each.text).values():
        first, others = own[0], {each.child for each in own} - {own[0].child}
        more = f" and {len(others)} more" if others else ""
        waited = f" {waited_text(first.waited_ms / 1e3)}" if first.waited_ms else ""
        yield f"{first.text}{more}{waited}"


def same_symptom_lines(report: SearchReport) -> Iterator[str]:
    """Yield the other runs of each property's finding. Each may need a fix of its own."""
    for finding in report.findings:
        if finding.property and finding.also:
            names = ", ".join(first_few([_short(it, finding.run) for it in finding.also], 10))
            yield f"as '{finding.run}', also: {names}"


def _of_alive(report: SearchReport, own: RunRow) -> str:
    """It can fail in any run."""
    numbers = {each.number for each in report.findings if each.kind == Alive.name}
    if failed := sum(row.finding in numbers for row in report.runs):
        return f"failed in {counted(failed, 'run')}"
    if others := sum(bool(row.panics) for row in report.runs):
        return f"a panic or an exit in {counted(others, 'run')}, but no finding"
    return WORDS.get(own.outcome, "not started")


def _counts(name: str, rows: Sequence[RunRow]) -> str:
    results = Counter[str](row.remark.kind if row.remark else row.outcome for row in rows)
    tried = len(rows) - results["left"]
    extent = counted(len(rows), BY_NAME[name].noun)
    parts = [f"{results[key]} {word}" for key, word in WORDS.items() if results[key]]
    head = f"{extent} tried" if tried == len(rows) else f"{tried} of {extent} tried"
    return f"{head} ({', '.join(parts)})" if parts else head


def _rest(report: SearchReport, rows: Sequence[RunRow]) -> str:
    """Estimate the time for the runs that are left, with as many jobs as the search has had."""
    done_ms = [row.duration_ms for row in rows if row.outcome != "left" and not row.taken_over]
    left = sum(row.outcome == "left" for row in rows)
    if not (left and any(done_ms)):
        return ""
    all_ms = sum(row.duration_ms for row in report.runs if not row.taken_over)
    pace_ms = median(done_ms) * min(1, report.duration_ms / all_ms)
    return f"; the rest would take {about(left * pace_ms)}"


def _short(name: str, first: str) -> str:
    """Leave out the property, and the object if it is the same."""
    return name.removeprefix(f"{first.rpartition(' ')[0]} ").removeprefix("repair of ")


def remark_notes(rows: Sequence[RunRow]) -> Iterator[tuple[str, bool]]:
    """Yield a note for the runs with the same remark, and whether it is minor."""
    remarked = (row for row in rows if row.outcome in ("passed", "skipped"))
    for remark, (first, *others) in grouped(remarked, lambda row: row.remark).items():
        if remark is None or remark.kind == "no-effect":
            continue
        runs = f"'{first.name}'" + (f" and {counted(len(others), 'more run')}" if others else "")
        text = remark.text
        match remark.kind:
            case "restart":
                yield f"{runs}: the child was not back after {text}, but after a restart", False
            case "remains":
                yield f"{runs}: not a finding, because it may be kept on purpose: {text}", False
            case "immutable":
                yield f"{runs}: Kubernetes does not let the controller update {text}", False
            case "stuck":
                yield f"{runs}: not checked, because the controller is stuck: {text}", False
            case _:
                yield f"{runs}: rejected: {text}", True
