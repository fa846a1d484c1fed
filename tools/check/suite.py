"""Runs all checks on a history, and compares the revision check with the linearizability check.

A history that is not linearizable has no order of writes either. If only the linearizability check
finds a violation, one of the two checks has a bug.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from conclave.tools.check.agreement import check_hashes
from conclave.tools.check.history import History
from conclave.tools.check.lease import check_leases
from conclave.tools.check.linearizability import CONFIGURATIONS_MAX, check_linearizability
from conclave.tools.check.revision import check_revisions
from conclave.tools.check.timeline import STEPS_MAX
from conclave.tools.check.verdict import Finding, Result, Verdict, judge
from conclave.tools.check.watch import check_watches


class Bounds(Struct, frozen=True, kw_only=True):
    """Limits of the search, and facts about the run.

    `steps_max` limits the search for the order of writes, and `configurations_max` the
    linearizability check. `expiry_grace_ns` is how long a lease may outlive its time in this run;
    None = not checked.
    """

    steps_max: int = STEPS_MAX
    configurations_max: int = CONFIGURATIONS_MAX
    expiry_grace_ns: int | None = None


DEFAULT_BOUNDS: Final = Bounds()


def check_history(history: History, bounds: Bounds = DEFAULT_BOUNDS) -> list[Verdict]:
    """Run all checks, the revision check first."""
    report = check_revisions(history, steps_max=bounds.steps_max)
    black_box = check_linearizability(history, configurations_max=bounds.configurations_max)
    return [
        report.verdict,
        black_box,
        check_watches(history, report.timeline),
        check_leases(history, report.timeline, expiry_grace_ns=bounds.expiry_grace_ns),
        check_hashes(history),
        _cross_check(report.verdict, black_box),
    ]


def result_of(verdicts: list[Verdict]) -> Result:
    """Return the result of the run: "violated" before "unknown" before "ok"."""
    results = {verdict.result for verdict in verdicts}
    for result in (Result.VIOLATED, Result.UNKNOWN):
        if result in results:
            return result
    return Result.OK


def _cross_check(revision: Verdict, black_box: Verdict) -> Verdict:
    agree = not (revision.result == Result.OK and black_box.result == Result.VIOLATED)
    text = "only the linearizability check found a violation, so one of the checks has a bug"
    return judge("cross-check", () if agree else [Finding("checks agree", text)])
