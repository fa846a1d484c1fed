"""Decides what a report may claim: which checks and limits get a tick, and whose writes were
checked. Pure.

In report.json, a check is "ok" and a limit is `kept` if nothing contradicted it. A tick says more:
the run has tested it, and the verdict agrees. All views take their ticks from here.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from conclave.tools.drill.report.coverage import has_acked, is_turned_off, why_unchecked
from conclave.tools.drill.report.document import (
    UNKNOWN,
    BudgetLine,
    CheckResult,
    Report,
    ServiceResult,
)
from conclave.tools.drill.view.story import BROKEN, KEPT, RESULTS
from conclave.tools.report.verdict import Tone
from conclave.tools.report.word import plural
from conclave.tools.scenario.plan.step import SHELL_STEPS
from conclave.wording import listed

OK: Final = RESULTS["ok"]
VIOLATED: Final = RESULTS["violated"]
UNDECIDED: Final = RESULTS["unknown"]
UNCHECKED: Final = RESULTS["unchecked"]
OVER_BUDGET: Final = Tone("over budget", "✗", "red")
MEANINGS: Final[Mapping[str, str]] = {
    "passed": "No check failed, and no limit was exceeded.",
    "budget": "A limit was exceeded.",
    "violated": "A check failed.",
    "void": "The run is inconclusive.",
    "aborted": "The drill could not be completed, or a target needs repair.",
}
NO_WRITES: Final = "the workload had no acknowledged writes"
NO_FINAL_STATE: Final = "the final state is not known"
"""The beginning of a reason of an inconclusive run. Stored reports contain these words."""
OF_ANSWERS: Final = frozenset({"revision", "linearizability", "watch", "lease", "cross-check"})
"""The checks of the responses to conclave's own load."""


class Claim(NamedTuple):
    """The state that views show, and the reason for it."""

    tone: Tone
    why: str = ""


def meaning(report: Report) -> str:
    """Return the outcome as a sentence, then what the run shows about writes and what it has not
    tested."""
    # A weakness of a service has the outcome "budget" without a limit. Its reason explains it.
    explained = report.outcome != "budget" or any(line.exceeded for line in report.budget)
    outcome = MEANINGS.get(report.outcome, "") if explained else ""
    untested = "; ".join(_untested(report))
    sentences = (outcome, *_kept_writes(report), untested and f"Not tested: {untested}.")
    return " ".join(filter(None, sentences))


def _kept_writes(report: Report) -> Iterator[str]:
    """Yield whose writes were checked and found. Only a run that was completed says so."""
    if report.outcome not in ("passed", "budget"):
        return
    given_up = sum(each.given_up or 0 for each in report.disasters)
    no = "No other" if given_up else "No"
    if given_up:
        yield f"The drill gave up {plural(given_up, 'acknowledged write')} on purpose."
    if count_claim(report, "lost").tone == OK:
        yield f"{no} acknowledged write of the built-in workload was lost."
    for service in report.services:
        if service.writes and service.writes.acked and not service.writes.lost:
            yield f"{no} acknowledged write of {service.name} was lost."


def _untested(report: Report) -> Iterator[str]:
    if not has_acked(report, "write"):
        yield "writes of the built-in workload"
    for service in report.services:
        tested = {
            "outages": service.probes > 0,
            "writes": has_acked_writes(service),
            "two leaders": service.two_leaders_max_ms is not None,
            "stale data": service.stale_max_ms is not None,
        }
        if missing := [name for name, done in tested.items() if not done]:
            yield f"{listed(missing)} of {service.name}"


def has_acked_writes(service: ServiceResult) -> bool:
    """Return whether a service has acknowledged a write that was looked for afterwards."""
    return service.writes is not None and service.writes.acked > 0


def count_claim(report: Report, name: str) -> Claim:
    """Return the state of the count "lost", "duplicated" or "stale" of conclave's own load."""
    if getattr(report.operations, name):
        return Claim(VIOLATED)
    if not has_acked(report, "write"):
        return Claim(UNCHECKED, NO_WRITES)
    if name == "stale":
        reads = has_acked(report, "read")
        return Claim(OK) if reads else Claim(UNCHECKED, "the workload had no linearizable reads")
    if any(reason.startswith(NO_FINAL_STATE) for reason in report.reasons):
        return Claim(UNDECIDED, NO_FINAL_STATE)
    if any(each.name == "revision" and each.result != "ok" for each in report.checks):
        return Claim(UNDECIDED, "the revision check did not pass")
    return Claim(OK)


def check_claim(report: Report, check: CheckResult) -> Claim:
    """Return the state of a check."""
    if check.result != "ok":
        return Claim(RESULTS[check.result], check.note)
    for service in report.services:
        if check.name == f"service {service.name}":
            return _service_claim(report, service)
        if check.name == f"writes of {service.name}":
            acked = has_acked_writes(service)
            return _if_completed(report, OK) if acked else Claim(UNCHECKED, "no write was acked")
    if check.name in OF_ANSWERS and not report.operations.acked:
        return Claim(UNCHECKED, "no operation was acked")
    if check.name == "lease" and is_turned_off(report, "leases"):
        return Claim(UNCHECKED, "the workload had no leases")
    if check.name == "watch" and is_turned_off(report, "watchers"):
        return Claim(UNCHECKED, "the workload had no watchers")
    if check.name in {*OF_ANSWERS, "kept data"} - {"lease"} and not has_acked(report, "write"):
        return Claim(UNCHECKED, NO_WRITES)
    return Claim(OK, check.note)


def _service_claim(report: Report, service: ServiceResult) -> Claim:
    """Return the state of a service as a whole. Its check only says that it has survived."""
    if service.writes and (service.writes.lost or service.writes.doubled):
        return Claim(VIOLATED, "it lost or duplicated writes")
    limits = [line for line in report.budget if line.name.startswith(f"{service.name}.")]
    if excesses := [line.excess for line in limits if line.exceeded]:
        return Claim(OVER_BUDGET, "; ".join(excesses))
    if report.outcome != "budget" and not all(line.kept for line in limits):
        return Claim(UNDECIDED, "a metric with a limit was not measured")
    if service.outcome != "passed":
        own = (reason for reason in report.reasons if service.name in reason)
        return Claim(OVER_BUDGET, next(own, service.reason))
    return _if_completed(report, OK, "it kept running and stayed within its limits")


def budget_claim(report: Report, line: BudgetLine) -> Claim:
    """Return the state of a limit."""
    if line.found == UNKNOWN:
        return Claim(UNDECIDED, line.note or "not measured")
    if not line.kept:
        return Claim(BROKEN, f"{line.found} exceeds {line.limit}")
    if "." in line.name:
        return _if_completed(report, KEPT)
    if why := why_unchecked(report, line):
        return Claim(UNCHECKED, why)
    faults = [each for each in report.injections if each.harmful]
    has_command = any(each.verb in SHELL_STEPS for each in report.injections)
    is_tested = (line.whole_run and has_command) or not all(each.idle for each in faults)
    if report.outcome in ("void", "aborted") and not is_tested:
        return Claim(UNCHECKED, "no fault took effect")
    return Claim(KEPT, "over the whole run" if line.whole_run else "")


def _if_completed(report: Report, tone: Tone, why: str = "") -> Claim:
    """Return a success of a service, unless the run is inconclusive or its steps ended early."""
    if report.outcome == "void":
        return Claim(UNDECIDED, "the run is inconclusive")
    if report.outcome == "aborted" or any(each.name == "exec" for each in report.checks):
        return Claim(UNDECIDED, "the drill did not complete")
    return Claim(tone, why)
