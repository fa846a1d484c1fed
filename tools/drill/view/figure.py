"""The main figures of a drill, each with its budget. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from conclave.tools.drill.report.coverage import measures_outages
from conclave.tools.drill.report.document import BudgetLine, Failover, Report, write_gaps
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


ROWS: tuple[tuple[str, str, Callable[[Failover], float | None], bool], ...] = (
    (
        "unavailable",
        "longest write outage for a client that fails over",
        lambda found: found.unavailable_ms,
        False,
    ),
    ("detect", "from the fault until an election starts", lambda found: found.detect_ms, True),
    ("elect", "until a leader is elected", lambda found: found.elect_ms, True),
    ("commit", "until it commits an entry in its term", lambda found: found.commit_ms, True),
    ("client", "until the client's writes succeed again", lambda found: found.client_ms, True),
    (
        "recover",
        "from the end of the fault until all members have applied all writes",
        lambda found: found.recover_ms,
        False,
    ),
    ("elections", "per fault", lambda found: found.elections, False),
)


def figures(report: Report) -> list[Figure]:
    """Return the figures in the order in which they affect clients.

    Elections are counted in the supervisor's events, and outages on writes. Without them, these
    figures are not known.
    """
    known = {"elections": bool(report.events), "unavailable": measures_outages(report)}
    limits = [line for line in report.budget if "." not in line.name]
    return [
        Figure(
            name,
            explained,
            spread(map(of, report.failovers)) if known.get(name, True) else None,
            tuple(line for line in limits if line.name.startswith(f"{name}_")),
            count_text if name == "elections" else format_measured,
            part,
        )
        for name, explained, of, part in ROWS
    ]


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
