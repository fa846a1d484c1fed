"""Compares the figures of a report with the budget, the limits that its drill sets. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from math import inf
from statistics import median
from typing import Final

from msgspec.structs import replace

from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.report.coverage import OF_FAULTS, why_unchecked
from conclave.tools.drill.report.document import UNKNOWN, BudgetLine, Report, write_gaps
from conclave.tools.drill.report.figures import elections, outages_ms, recoveries_ms
from conclave.tools.report.word import percent
from conclave.tools.scenario.measure.leaders import TWO_LEADERS_MS
from conclave.tools.scenario.plan.drill import Budget
from conclave.tools.scenario.plan.service import ServiceBudget
from conclave.wording import beside_limit, format_compared, format_measured, same_decimals

INFINITE: Final = inf


def budget_lines(budget: Budget, report: Report) -> Iterator[BudgetLine]:
    """Yield a line for each limit of the cluster's budget. If no fault has affected the cluster,
    the whole run counts as one fault.
    """
    failovers, operations = report.failovers, report.operations
    late = [
        each.p99_ms
        for each in report.load
        if each.kind == "write" and (each.phase == "during" or not failovers)
    ]
    tried = operations.acked + operations.failed + operations.unknown
    figures: Mapping[str, float | None] = {
        "unavailable_max_ms": report.unavailable_max_ms,
        "unavailable_p50_ms": median(outages_ms(report)),
        "unavailable_total_ms": sum(report.write_gaps_ms),
        "recover_max_ms": max(recoveries_ms(report).values(), default=0.0),
        "elections_max": max(elections(report), default=None),
        "write_p99_max_ms": max(late, default=INFINITE if failovers else 0.0),
        "failed_max": (operations.failed + operations.unknown) / tried if tried else None,
    }
    for line in _lines(budget, {**figures, **_disaster_figures(report)}):
        whole_run = not failovers and line.name in OF_FAULTS - {"recover_max"}
        yield _unless_unchecked(replace(line, whole_run=whole_run), budget, report)


def _unless_unchecked(line: BudgetLine, budget: Budget, report: Report) -> BudgetLine:
    """A limit is kept only if the run could have exceeded it."""
    why = line.kept and (why_unchecked(report, line) or _below_threshold(line, budget, report))
    return replace(line, found=UNKNOWN, value=None, kept=False, note=why) if why else line


def _below_threshold(line: BudgetLine, budget: Budget, report: Report) -> str:
    """Return why writes that do not count as outages may have exceeded a limit; "" = none did."""
    if not line.name.startswith("unavailable_"):
        return ""
    slow_ms = report.uncounted_ms
    if line.name == "unavailable_p50" and report.failovers:
        slow_ms = median(max(each.unavailable_ms, each.uncounted_ms) for each in report.failovers)
    if slow_ms <= getattr(budget, f"{line.name}_ms"):
        return ""
    return (
        f"a write took {format_measured(report.uncounted_ms)}, but only responses slower than "
        f"{format_measured(report.stall_ms)} count as an outage"
    )


def _disaster_figures(report: Report) -> dict[str, float | None]:
    """Return the worst values of all disasters. Without writers, they are not measured."""
    found = report.disasters
    downtimes = [each.downtime_ms for each in found]
    downtimes += [service.downtime_ms for each in found for service in each.services]
    figures: dict[str, float | None] = {
        "downtime_max_ms": max((INFINITE if ms is None else ms for ms in downtimes), default=0.0),
        "given_up_writes_max": max((each.given_up or 0 for each in found), default=0),
        "given_up_time_max_ms": max((each.given_up_ms or 0.0 for each in found), default=0.0),
    }
    has_writers = write_gaps(report.windows) or all(each.downtime_ms is not None for each in found)
    return figures if has_writers else dict.fromkeys(figures)


def service_budget_lines(services: Iterable[ServiceRun], report: Report) -> Iterator[BudgetLine]:
    """Yield a line for each limit of the services' budgets, such as `lockd.unavailable_max`."""
    results = {each.name: each for each in report.services}
    for service in services:
        found = results[service.name]
        figures: Mapping[str, float | None] = {
            "unavailable_max_ms": found.unavailable_max_ms,
            "unavailable_total_ms": found.unavailable_total_ms,
            "failed_max": found.failed_share,
            "p99_max_ms": found.p99_ms,
        }
        known = figures if service.probes or service.answers else dict.fromkeys(figures)
        promised = {
            "two_leaders_max_ms": found.two_leaders_max_ms,
            "no_leader_max_ms": found.no_leader_max_ms,
            "stale_max_ms": found.stale_max_ms,
        }
        # Default limits: two leaders, and a bad state that lasts to the end of the run.
        usual = {f"{kind.replace('-', '_')}_max_ms": service.recovery_ms for kind in found.lasting}
        if found.two_leaders_max_ms is not None:
            usual["two_leaders_max_ms"] = TWO_LEADERS_MS
        budget = ServiceBudget(**{**usual, **service.budget.limits})
        yield from _lines(budget, {**known, **promised}, f"{service.name}.")


def _lines(
    budget: Budget | ServiceBudget, figures: Mapping[str, float | None], prefix: str = ""
) -> Iterator[BudgetLine]:
    for name, value in figures.items():
        limit = getattr(budget, name)
        if limit is not None:
            found, bound = _write(name, limit if value in (None, INFINITE) else value or 0, limit)
            yield BudgetLine(
                name=prefix + name.removesuffix("_ms"),
                limit=bound,
                found={None: UNKNOWN, INFINITE: "never"}.get(value, found),
                value=None if value == INFINITE else value,
                kept=value is not None and value <= limit,
            )


def _write(name: str, value: float, limit: float) -> tuple[str, str]:
    """Write a value and its limit with the same unit: `1.41s` and `0.80s`. The value has the digits
    that it has in the rest of the report."""
    if name.endswith("_ms"):
        found, bound = format_compared(value, limit)
        return found.replace(" ", ""), bound.replace(" ", "")
    if name == "failed_max":
        shown = percent(value).removesuffix("%")
        decimals = len(shown.partition(".")[2])
        found, bound = beside_limit(100 * value, float(shown), 100 * limit, decimals)
        return f"{found}%", f"{bound}%"
    return same_decimals(value, limit, 0)
