"""Tells what a run has measured, and so which of its limits can be checked. Pure."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from conclave.tools.drill.report.document import BudgetLine, Report
from conclave.tools.drill.report.figures import recoveries_ms
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.yaml_value import open_tree

NO_WRITERS: Final = "the workload had no writers"
OF_FAULTS: Final = frozenset({"unavailable_p50", "recover_max", "elections_max", "write_p99_max"})
"""The limits on what is measured for each fault."""
ZEROS: Final = ("0", "0.0", "0/s", "0.0/s")
"""A count or a rate of zero in a drill file."""


def why_unchecked(report: Report, line: BudgetLine) -> str:
    """Return why the run has nothing to compare with a limit of the cluster; "" = it has."""
    if line.name.startswith(("unavailable_", "write_")) and not measures_outages(report):
        return NO_WRITERS
    if line.name in OF_FAULTS and not (report.failovers or line.whole_run):
        return "no fault was injected"
    if line.name.startswith(("downtime_", "given_up_")) and not (
        report.disasters and all(each.repair for each in report.disasters)
    ):
        return "no disaster was repaired"
    if line.name == "recover_max" and not recoveries_ms(report):
        return "no fault ended during the run"
    return ""


def measures_outages(report: Report) -> bool:
    """Return whether conclave's own load had writers. Outages of etcd are measured on them."""
    sent = any(each.kind == "write" for each in report.windows) or has_acked(report, "write")
    return sent and not is_turned_off(report, "rate")  # the clients of leases also write


def has_acked(report: Report, kind: str) -> bool:
    """Return whether the load has an acknowledged "write" or "read"."""
    return any(each.kind == kind for each in report.load)


def is_turned_off(report: Report, key: str) -> bool:
    """Return whether the executed drill sets a key of its `workload` to 0."""
    return key in _zero_keys(report.plan)


@lru_cache(maxsize=1)
def _zero_keys(plan: str) -> frozenset[str]:
    """Only `workload` is read, because the other keys may need variables of the run."""
    try:
        workload = open_tree(plan, "plan.yaml", {}).items().get("workload")
        values = workload.items() if workload else {}
    except BadDrill:  # the report has no plan, or was edited
        return frozenset()
    return frozenset(key for key, value in values.items() if value.node.value in ZEROS)
