"""A search in JUnit's XML format, with one test case for each run. Pure.

Only a run that has passed is a pass. A search that is inconclusive or was interrupted has one more
case, which is an error. A shard, a search that has run out of time, and a stuck operator have one
that is skipped.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from conclave.cluster.model.hints import command
from conclave.tools.explore.report.document import RunRow, SearchReport
from conclave.tools.explore.report.view.extent import (
    first_pass_text,
    origin_text,
    partial_text,
    uncovered_lines,
)
from conclave.tools.explore.report.view.progress import sign_texts, stuck_clause
from conclave.tools.explore.report.view.text import finding_lines, report_lines
from conclave.tools.report.junit import Case, Suite, suites_xml

NOT_REPEATED: Final = "This run was not repeated. It has the same symptom as this finding:"


def junit_xml(report: SearchReport) -> str:
    """Return the document of a search."""
    properties: dict[str, object] = {"engine": report.engine, "points": report.points}
    if report.etcd_version:
        properties["etcd"] = report.etcd_version
    if partial := partial_text(report):
        properties["partial"] = partial
    if first_pass := first_pass_text(report):
        properties["first_pass"] = first_pass
    if stuck := stuck_clause(report.stuck):
        properties["stuck"] = stuck
    suite = Suite(
        name=f"explore.{report.name}",
        began=report.began,
        duration_ms=report.duration_ms,
        properties=properties,
        cases=[*_search_cases(report), *(_run_case(report, row) for row in report.runs)],
        output=report_lines(report),
    )
    return suites_xml(str(command("explore")), [suite])


def _search_cases(report: SearchReport) -> Iterator[Case]:
    if stuck := stuck_clause(report.stuck):
        yield Case("progress", "skipped", stuck, "\n".join(sign_texts(report.stuck)))
    for each in report.tests:
        if each.outcome in ("left", "skipped", "inconclusive"):
            yield Case(each.test, "skipped", each.reason or "the search ended before this test")
    if report.outcome == "inconclusive":
        yield Case("search", "error", f"inconclusive: {report.reason}", "\n".join(report.detail))
    elif report.outcome == "interrupted":
        yield Case("search", "error", "interrupted")
    elif not report.runs:  # a list; some CI servers refuse a document without a case
        yield Case("search", "skipped", "this shard has no runs")
    elif (report.count("left") or report.shard[1] > 1) and (partial := partial_text(report)):
        yield Case("search", "skipped", partial, "\n".join(uncovered_lines(report.covered)))


def _run_case(report: SearchReport, row: RunRow) -> Case:
    case = Case(row.title, duration_ms=row.duration_ms, output=origin_text(row) or "")
    match row.outcome:
        case "passed":
            return case
        case "failed":
            finding = next(each for each in report.findings if each.number == row.finding)
            message = finding.title
            text = "\n".join(finding_lines(finding))
            if finding.run != row.name:
                message = f"{row.reason}, as with '{finding.run}'"
                text = f"{NOT_REPEATED}\n{text}"
            return case._replace(result="failure", message=message, text=text)
        case "injected-error":
            message = "the test shows only the injected error"
            return case._replace(result="skipped", message=message, text="\n".join(row.output))
        case _:
            reason = row.reason or "the search ended before this run"
            word = row.outcome.replace("-", " ")
            text = "\n".join([*row.output, row.command])
            return case._replace(result="skipped", message=f"{word}: {reason}", text=text)
