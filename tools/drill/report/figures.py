"""The values that a run has for each fault. The budget judges them, and the views show them. Pure.

If no fault has affected the cluster, the whole run counts as one fault.
"""

from __future__ import annotations

from math import inf
from operator import attrgetter

from conclave.tools.drill.report.document import Report, Window, write_gaps


def outages_ms(report: Report) -> list[float]:
    """Return the longest outage of each fault."""
    return [each.unavailable_ms for each in report.failovers] or [report.unavailable_max_ms]


def recoveries_ms(report: Report) -> dict[int, float]:
    """Return the recovery of each fault that has ended, by its number; infinite = never."""
    ended = {each.number for each in report.injections if each.ended_ms is not None}
    return {
        each.injection: inf if each.recover_ms is None else each.recover_ms
        for each in report.failovers
        if each.injection in ended
    }


def elections(report: Report) -> list[int]:
    """Return the elections of each fault; [] = no supervisor has counted them."""
    if not (report.events or report.before):
        return []
    return [each.elections for each in report.failovers] or [len(report.unexplained_elections)]


def longest_gap(report: Report, *, judged: bool = True) -> Window | None:
    """Return the longest outage of writes that the budget has judged, or that it has left out."""
    gaps = (each for each in write_gaps(report.windows) if report.is_judged(each) == judged)
    return max(gaps, key=attrgetter("length_ms"), default=None)
