"""Drills as test cases in JUnit's XML format, which every CI server reads.

Each drill is a suite with one case for the outcome, for each limit of the budget and for each
check. A case passes only if the other views give it a tick. One that is undecided or was not tested
is skipped, and so is the case of each warning. A void outcome is an error, because it must not look
like a pass.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

from conclave.cluster.host.event import rfc3339
from conclave.tools.drill.report.document import Outcome, Report
from conclave.tools.drill.view.claim import Claim, budget_claim, check_claim, meaning
from conclave.tools.drill.view.story import outcome_name
from conclave.tools.drill.view.text import report_lines
from conclave.tools.report.junit import Case, Result, Suite, suites_xml

OUTCOMES: Final[dict[int, Result]] = {Outcome.BUDGET: "failure", Outcome.VIOLATED: "failure"}
"""All other outcomes except "passed" are errors."""


def junit_xml(reports: Sequence[Report]) -> str:
    """Return one document for all drills."""
    return suites_xml("conclave drills", [suite_of(report) for report in reports])


def command_xml(reports: Sequence[Report], failure: str | None) -> str:
    """Return the document of a command. It has a failing case exactly if the command has failed.

    Args:
        failure: why it has failed; None = it has succeeded, although a run may have tested nothing.
    """
    suites = [suite_of(report) for report in reports]
    if failure is None:
        for place, suite in enumerate(suites):
            cases = [it._replace(result="skipped") if it.result else it for it in suite.cases]
            suites[place] = suite._replace(cases=cases)
    elif not any(report.exit_code for report in reports):
        case = Case("outcome", "error", failure.partition("\n")[0], failure)
        suites.append(Suite("drill.command", rfc3339(datetime.now(UTC)), 0.0, {}, [case], ()))
    return suites_xml("conclave drills", suites)


def suite_of(report: Report) -> Suite:
    """Return the suite of one drill."""
    return Suite(
        name=f"drill.{report.name}",
        began=report.began,
        duration_ms=report.duration_ms,
        properties={
            "seed": report.seed,
            "engine": report.engine,
            **({"etcd": report.environment["etcd"]} if "etcd" in report.environment else {}),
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
