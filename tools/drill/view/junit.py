"""Drills as test cases in JUnit's XML format, which every CI server reads. Pure.

Each drill is a suite with one case for the outcome, for each limit of the budget and for each
check. An undecided check is skipped. A void outcome is an error, because it must not look like a
pass.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple
from xml.etree import ElementTree

from conclave.tools.drill.report.document import UNKNOWN, BudgetLine, CheckResult, Outcome, Report
from conclave.tools.drill.view.story import MEANINGS
from conclave.tools.drill.view.text import report_lines
from conclave.tools.drill.view.word import fit

Result = Literal["failure", "error", "skipped"]
OUTCOMES: Final[dict[int, Result]] = {Outcome.BUDGET: "failure", Outcome.VIOLATED: "failure"}
"""All other outcomes except "passed" are errors."""


class Case(NamedTuple):
    """A test case. It passed if it has no result."""

    name: str
    result: Result | None = None
    message: str = ""
    text: str = ""


def junit_xml(reports: Sequence[Report]) -> str:
    """Return one document for all drills."""
    root = ElementTree.Element("testsuites", name="conclave drills")
    for report in reports:
        root.append(suite(report))
    for count in ("tests", "failures", "errors", "skipped"):
        root.set(count, str(sum(int(one.get(count, "0")) for one in root)))
    root.set("time", seconds(sum(report.duration_ms for report in reports)))
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=False) + "\n"


def suite(report: Report) -> ElementTree.Element:
    """Return the suite of one drill."""
    cases = cases_of(report)
    results = [case.result for case in cases]
    element = ElementTree.Element(
        "testsuite",
        name=fit(f"drill.{report.name}"),
        tests=str(len(cases)),
        failures=str(results.count("failure")),
        errors=str(results.count("error")),
        skipped=str(results.count("skipped")),
        time=seconds(report.duration_ms),
        timestamp=report.began.partition(".")[0].removesuffix("Z"),
        hostname="localhost",
    )
    properties = ElementTree.SubElement(element, "properties")
    for name, value in (
        ("seed", report.seed),
        ("engine", report.engine),
        ("leader_loss", report.leader_loss),
        ("nodes", report.nodes),
    ):
        ElementTree.SubElement(properties, "property", name=name, value=str(value))
    for place, case in enumerate(cases):
        element.append(case_element(report, case, 0.0 if place else report.duration_ms))
    ElementTree.SubElement(element, "system-out").text = fit("\n".join(report_lines(report)))
    return element


def cases_of(report: Report) -> list[Case]:
    """Return the cases of a drill, beginning with its outcome."""
    result = OUTCOMES.get(report.exit_code, "error") if report.exit_code else None
    message = f"{report.outcome}: {MEANINGS.get(report.outcome, '')}"
    outcome = Case("outcome", result, message, "\n".join(report.reasons))
    return [outcome, *map(budget_case, report.budget), *map(check_case, report.checks)]


def budget_case(line: BudgetLine) -> Case:
    """Return the case of one limit."""
    name = f"budget {line.name}"
    if line.found == UNKNOWN:
        return Case(name, "skipped", "undecided")
    message = f"{line.found} is more than {line.limit}"
    return Case(name, None if line.kept else "failure", message, message)


def check_case(check: CheckResult) -> Case:
    name = f"check {check.name}"
    match check.result:
        case "ok":
            return Case(name)
        case "violated":
            findings = check.findings or (check.note,)
            return Case(name, "failure", findings[0], "\n".join(findings))
        case "unknown":
            return Case(name, "skipped", check.note or "undecided")
        case "unchecked":
            return Case(name, "skipped", f"not checked: {check.note}")


def case_element(report: Report, case: Case, duration_ms: float) -> ElementTree.Element:
    """Return the XML element. The outcome's case has the whole duration, so that the sum is
    right."""
    name = fit(f"drill.{report.name}")
    element = ElementTree.Element(
        "testcase", classname=name, name=fit(case.name), time=seconds(duration_ms)
    )
    if case.result:
        child = ElementTree.SubElement(element, case.result, message=fit(case.message))
        child.text = fit(case.text) or None
    return element


def seconds(milliseconds: float) -> str:
    """Return seconds with three decimals."""
    return f"{milliseconds / 1e3:.3f}"
