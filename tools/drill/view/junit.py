"""Drills as test cases in JUnit's XML format, which every CI server reads. Pure.

Each drill is a suite with one case for the outcome, for each limit of the budget and for each
check. A case passes only if the other views give it a tick. One that is undecided or was not tested
is skipped, and so is the case of each warning. A void outcome is an error, because it must not look
like a pass.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, Literal, NamedTuple
from xml.etree import ElementTree

from conclave.tools.drill.report.document import Outcome, Report
from conclave.tools.drill.view.claim import Claim, budget_claim, check_claim, meaning
from conclave.tools.drill.view.text import report_lines
from conclave.tools.drill.view.word import fit, outcome_name

Result = Literal["failure", "error", "skipped"]
OUTCOMES: Final[dict[int, Result]] = {Outcome.BUDGET: "failure", Outcome.VIOLATED: "failure"}
"""All other outcomes except "passed" are errors."""


class Case(NamedTuple):
    """A test case. It passed if it has no result."""

    name: str
    result: Result | None = None
    message: str = ""
    text: str = ""
    duration_ms: float = 0.0
    output: str = ""


class Suite(NamedTuple):
    """A drill or a search. Its texts may contain any character."""

    name: str
    began: str
    """RFC 3339, in UTC."""
    duration_ms: float
    properties: Mapping[str, object]
    cases: Sequence[Case]
    output: Sequence[str]


def junit_xml(reports: Sequence[Report]) -> str:
    """Return one document for all drills."""
    return suites_xml("conclave drills", [suite_of(report) for report in reports])


def suite_of(report: Report) -> Suite:
    """Return the suite of one drill."""
    return Suite(
        name=f"drill.{report.name}",
        began=report.began,
        duration_ms=report.duration_ms,
        properties={
            "seed": report.seed,
            "engine": report.engine,
            "leader_loss": report.leader_loss,
            "nodes": report.nodes,
        },
        cases=cases_of(report),
        output=report_lines(report),
    )


def cases_of(report: Report) -> list[Case]:
    """Return the cases of a drill. The first is its outcome, and has the whole duration."""
    result = OUTCOMES.get(report.exit_code, "error") if report.exit_code else None
    cause = report.reasons[0] if report.reasons else meaning(report)
    message = f"{outcome_name(report.outcome)}: {cause}"
    return [
        Case("outcome", result, message, "\n".join(report.reasons), report.duration_ms),
        *(case_of(f"budget {line.name}", budget_claim(report, line)) for line in report.budget),
        *(
            case_of(f"check {check.name}", check_claim(report, check), check.findings)
            for check in report.checks
        ),
        *(
            Case(f"warning {place}", "skipped", text)
            for place, text in enumerate(report.warnings, 1)
        ),
    ]


def case_of(name: str, claim: Claim, findings: Sequence[str] = ()) -> Case:
    """Return the case of a limit or a check."""
    match claim.tone.glyph:
        case "✓":
            return Case(name)
        case "✗":
            findings = findings or (claim.why,)
            return Case(name, "failure", findings[0], "\n".join(findings))
        case _:
            return Case(name, "skipped", ": ".join(filter(None, (claim.tone.word, claim.why))))


def suites_xml(name: str, suites: Sequence[Suite]) -> str:
    """Return a document with these suites."""
    root = ElementTree.Element("testsuites", name=name)
    root.extend([suite_element(suite) for suite in suites])
    for count in ("tests", "failures", "errors", "skipped"):
        root.set(count, str(sum(int(one.get(count, "0")) for one in root)))
    root.set("time", seconds(sum(suite.duration_ms for suite in suites)))
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=False) + "\n"


def suite_element(suite: Suite) -> ElementTree.Element:
    """Return the XML element of a suite."""
    results = [case.result for case in suite.cases]
    element = ElementTree.Element(
        "testsuite",
        name=fit(suite.name),
        tests=str(len(results)),
        failures=str(results.count("failure")),
        errors=str(results.count("error")),
        skipped=str(results.count("skipped")),
        time=seconds(suite.duration_ms),
        timestamp=suite.began.partition(".")[0].removesuffix("Z"),
        hostname="localhost",
    )
    properties = ElementTree.SubElement(element, "properties")
    for name, value in suite.properties.items():
        ElementTree.SubElement(properties, "property", name=name, value=str(value))
    element.extend([case_element(suite.name, case) for case in suite.cases])
    ElementTree.SubElement(element, "system-out").text = fit("\n".join(suite.output))
    return element


def case_element(suite: str, case: Case) -> ElementTree.Element:
    """Return the XML element of a case."""
    element = ElementTree.Element(
        "testcase", classname=fit(suite), name=fit(case.name), time=seconds(case.duration_ms)
    )
    if case.result:
        child = ElementTree.SubElement(element, case.result, message=fit(case.message))
        child.text = fit(case.text) or None
    if case.output:
        ElementTree.SubElement(element, "system-out").text = fit(case.output)
    return element


def seconds(milliseconds: float) -> str:
    """Return seconds with three decimals."""
    return f"{milliseconds / 1e3:.3f}"
