"""Gives each finding about a service the rows around it. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from conclave.cluster.model.trace import Record
from conclave.tools.drill.explain.finding import Recorded, findings_of
from conclave.tools.drill.explain.timeline import Timeline, mark, timeline_of
from conclave.tools.drill.explain.weight import FRAME, Focus
from conclave.tools.drill.judge.cause import exited_proxy
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.report.document import Report, ServiceFinding, TraceRow

ROWS_MAX: Final = 120
"""Rows of one finding."""
FINDINGS_MAX: Final = 8
"""Findings of one service."""
MARKS: Final = {
    "two-leaders": ("two replicas claim to be leader (split brain)", "only one leader remains"),
    "no-leader": ("no replica is leader", "a replica is leader again"),
    "stale": ("etcd commits a value that the service does not serve", "the last stale response"),
    "outage": ("the outage begins", "the outage ends"),
    "lost": (
        "conclave sends write {}",
        "write {} completes; it is acknowledged, but later missing",
    ),
    "duplicated": (
        "conclave sends write {}",
        "write {} completes; the service later lists it more than once",
    ),
}
"""The words for the beginning and the end of a finding. Other kinds have rows already."""


def explained(report: Report, run: Run, records: Sequence[Record]) -> Report:
    """Return the report with the findings of its services.

    Args:
        records: the run's trace, ordered by time.
    """
    if exited_proxy(report):
        return report
    zero_ms, services = run.recording.began_at_ms, []
    for result, recorded in zip(report.services, run.services, strict=True):
        names = result.replicas or (result.name,)
        own = [replace(e, time_ms=e.time_ms - zero_ms) for e in records if e.service in names]
        service = Recorded(report, result, recorded, own)
        findings = findings_of(service, run.trial)[:FINDINGS_MAX]
        if own and findings:
            timeline = timeline_of(service)
            findings = [_with_rows(each, timeline, report) for each in findings]
        services.append(replace(result, findings=tuple(findings)))
    return replace(report, services=tuple(services))


def _with_rows(finding: ServiceFinding, timeline: Timeline, report: Report) -> ServiceFinding:
    around = Focus(finding, timeline, report).weighed()
    rows = [*(replace(entry.row, weight=weight) for entry, weight in around), *_marks(finding)]
    rows.sort(key=lambda row: row.at_ms)
    return replace(finding, rows=tuple(rows)).shortened(ROWS_MAX)


def _marks(finding: ServiceFinding) -> Iterator[TraceRow]:
    for at_ms, text in zip(
        (finding.began_ms, finding.ended_ms), MARKS.get(finding.kind, ()), strict=False
    ):
        if at_ms is not None:
            yield replace(mark(at_ms, "finding", text.format(finding.write)).row, weight=FRAME)
