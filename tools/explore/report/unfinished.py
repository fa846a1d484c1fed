"""Completes the report of a resumed search that has not ended. Pure.

A search treats an earlier failure as a suspect, because it repeats that run. But its report may
replace the earlier one at any time. So each earlier result stays until its run has a new verdict.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from conclave.tools.explore.report.accept import without_hashes
from conclave.tools.explore.report.document import Finding, SearchReport
from conclave.tools.explore.report.resume import Origin, taken_over
from conclave.tools.scenario.secret.hiding import Hide, hidden_texts

NAMES: Final = ("run", "command", "regression_command", "property")
"""These fields of a finding must stay exact."""


def with_earlier_results(report: SearchReport, origin: Origin, hide: Hide) -> SearchReport:
    """Return an unfinished report with the earlier rows and findings that it has not replaced."""
    earlier = {row.title: row for row in origin.rows}
    listed = {row.title: row for row in report.runs}
    rows = {row.title: replace(row, finding=0) for row in report.other_runs} | listed
    rows |= {it: taken_over(row, origin, hide) for it, row in earlier.items() if it not in rows}
    findings = {each.number: each for each in report.findings}
    failed = (it for it in origin.findings if rows[it].outcome in ("suspect", "failed"))
    waiting = {it: origin.findings[it] for it in failed if not rows[it].finding}
    for title, old in waiting.items():
        if rows[title].name == old.run:
            number = 1 + max(findings, default=0)
            findings[number] = replace(_hidden(old, hide), number=number, also=())
            rows[title] = taken_over(earlier[title], origin, hide, number)
    # The other runs of a finding were never confirmed, so they depend on the one that was.
    for title, old in waiting.items():
        row = rows[title]
        confirmed = rows.get(replace(row, name=old.run).title, row)
        if not row.finding and (number := confirmed.finding):
            findings[number] = replace(findings[number], also=(*findings[number].also, row.name))
            rows[title] = taken_over(earlier[title], origin, hide, number)
    return replace(
        report,
        runs=tuple(rows[title] for title in listed),
        other_runs=tuple(row for title, row in rows.items() if title not in listed),
        findings=tuple(findings.values()),
    )


def _hidden(finding: Finding, hide: Hide) -> Finding:
    """As `hidden_row` does for a row."""
    hidden = hidden_texts(finding, lambda text: without_hashes(hide(text)))
    return replace(hidden, **{name: getattr(finding, name) for name in NAMES})
