"""The main figures of a drill, each with its budget. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable
from math import inf
from typing import Final, NamedTuple

from conclave.tools.drill.report.coverage import measures_outages
from conclave.tools.drill.report.document import BudgetLine, Report, write_gaps
from conclave.tools.drill.report.figures import elections, longest_gap, outages_ms, recoveries_ms
from conclave.tools.drill.view.block import Depth, Note
from conclave.tools.drill.view.story import Spread, spread
from conclave.tools.report.word import NONE
from conclave.wording import format_measured

FAST_MS: Final = 100.0
"""A report mentions the latency above which an answer counts as an outage only if it is higher."""


class Figure(NamedTuple):
    """A figure that was measured for every fault."""

    name: str
    explained: str
    over_faults: Spread | None
    """None = not known, or there was no fault."""
    budget: tuple[BudgetLine, ...]
    write: Callable[[float | None], str]
    part: bool = False
    """Whether it is a part of the outage: detection, election, commit, or client."""

    def texts(self) -> tuple[str, str, str]:
        """Return minimum, median and maximum as text."""
        low, middle, high = self.over_faults or (None, None, None)
        return self.write(low), self.write(middle), self.write(high)


def count_text(count: float | None) -> str:
    """Return a count as text. The median of an even number of counts may lie between two."""
    return NONE if count is None else f"{count:g}"


def duration_text(milliseconds: float | None) -> str:
    """Return a duration as text. A recovery may never have ended."""
    return "never" if milliseconds == inf else format_measured(milliseconds)


ROWS: Final = (
    ("unavailable", "longest write outage for a client that fails over", False),
    ("detect", "from the fault until an election starts", True),
    ("elect", "until a leader is elected", True),
    ("commit", "until it commits an entry in its term", True),
    ("client", "until the client's writes succeed again", True),
    ("recover", "from the end of the fault until all members have applied all writes", False),
    ("elections", "per fault", False),
)


def figures(report: Report) -> list[Figure]:
    """Return the figures in the order in which they affect clients."""
    limits = [line for line in report.budget if "." not in line.name]
    found = []
    for name, explained, part in ROWS:
        budget = tuple(line for line in limits if line.name.startswith(f"{name}_"))
        # Without a fault, only a limit makes the whole run count as one.
        over_faults = _spread(report, name, bool(budget)) if report.failovers or budget else None
        write = count_text if name == "elections" else duration_text
        found.append(Figure(name, explained, over_faults, budget, write, part))
    return found


def _spread(report: Report, name: str, has_limit: bool) -> Spread | None:
    """Return the values that the budget has judged; None = they were not measured."""
    match name:
        case "unavailable":
            outages = spread(outages_ms(report)) if measures_outages(report) else None
            return outages and outages._replace(high=report.unavailable_max_ms)
        case "recover":
            return spread(ms for ms in recoveries_ms(report).values() if has_limit or ms < inf)
        case "elections":
            return spread(elections(report))
    return spread(getattr(each, f"{name}_ms") for each in report.failovers)


def unjudged_note(report: Report) -> Note:
    """Return the longest outage that the budget has left out. The terminal shows it only if no
    judged one is longer."""
    if (gap := longest_gap(report, judged=False)) is None:
        return Note("")
    why = (
        "it began before the first fault"
        if report.steady_ms is None
        else "it ended before the cluster was steady and the steps began"
    )
    length, began = format_measured(gap.length_ms), format_measured(gap.began_ms)
    is_longest = gap.length_ms > max(report.unavailable_max_ms, FAST_MS)
    text = f"not judged: an outage of {length} at {began}, because {why}"
    return Note(text, Depth.SUMMARY if is_longest else Depth.REPORT)


def is_without_fault(report: Report) -> bool:
    """Return whether no fault has caused or prolonged the longest outage."""
    gap = longest_gap(report)
    of_faults_ms = max((each.unavailable_ms for each in report.failovers), default=0.0)
    return gap is not None and gap.injection is None and gap.length_ms > of_faults_ms


def slow_note(report: Report) -> str:
    """Return which answers count as an outage, if the cluster was slow before the first fault;
    "" = it was not."""
    if report.stall_ms <= FAST_MS:
        return ""
    return (
        f"with a leader, only responses slower than {format_measured(report.stall_ms)} "
        "count as an outage (twice the p99 latency before the first fault)"
    )


def lateness_note(report: Report) -> str:
    """Return how much time was left out of the outages; "" = none."""
    late_ms = max((each.probe_late_ms for each in write_gaps(report.windows)), default=0.0)
    if not late_ms:
        return ""
    return (
        f"not counted: up to {format_measured(late_ms)} per outage, in which the drill's own "
        "clients did not run"
    )


def relation(line: BudgetLine) -> str:
    """Return the sign between a figure and its limit."""
    return ">" if line.exceeded else "≤"


def bound_words(line: BudgetLine) -> str:
    """Return a limit as text: `max ≤ 1.50s`, or `max 2.20s > 1.50s` if it was exceeded."""
    which = line.name.removesuffix("_ms").rpartition("_")[2]
    if line.exceeded:
        return f"{which} {line.found} > {line.limit}"
    return f"{which} ≤ {limit_text(line)}"


def limit_text(line: BudgetLine) -> str:
    """Return a limit that stands beside a table's value. If that value is in milliseconds and the
    limit in seconds, they have no decimals in common, and `4.000s` becomes `4s`."""
    return (
        re.sub(r"\.?0+s$", "s", line.limit) if re.fullmatch(r"0\.\d+s", line.found) else line.limit
    )


def other_budget(report: Report) -> list[BudgetLine]:
    """Return the limits that belong to none of the figures, such as the share of failed
    operations."""
    names = tuple(f"{name}_" for name, *_ in ROWS)
    return [line for line in report.budget if not line.name.startswith(names)]
