"""The exceeded limits of a run as findings. Each names the fault of its worst case. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import inf
from typing import Final

from conclave.tools.drill.judge.finding.origin import (
    Origin,
    not_known,
    of_effect,
    of_fault,
    of_period,
    of_phase,
)
from conclave.tools.drill.report.document import (
    BudgetLine,
    Disaster,
    DrillFinding,
    FindingKind,
    Report,
    ServiceResult,
)
from conclave.tools.drill.report.figures import longest_gap, recoveries_ms
from conclave.tools.scenario.measure.span import ServiceSpan

KINDS: Final[Mapping[str, FindingKind]] = {
    "two_leaders_max": "two-leaders",
    "given_up_writes_max": "given-up",
    "given_up_time_max": "given-up",
    "no_leader_max": "no-leader",
    "stale_max": "stale",
    "unavailable_max": "outage",
    "unavailable_p50": "outage",
    "unavailable_total": "outage",
    "downtime_max": "outage",
    "failed_max": "degraded",
    "write_p99_max": "latency",
    "p99_max": "latency",
    "recover_max": "recovery",
    "elections_max": "elections",
}
"""The kind of finding for each limit of the cluster or of a service."""


def exceeded_limits(report: Report) -> Iterator[DrillFinding]:
    """Yield a finding for each exceeded limit."""
    services = {each.name: each for each in report.services}
    for line in (each for each in report.budget if each.exceeded):
        owner, _, key = line.name.rpartition(".")
        if owner:
            yield _of_service(report, services[owner], line, key)
        else:
            yield _of_cluster(report, line)


def _of_cluster(report: Report, line: BudgetLine) -> DrillFinding:
    kind, size = KINDS[line.name], _size(report, line)
    if line.name.startswith("unavailable_"):
        origin, size = of_effect(report, longest_gap(report)), report.unavailable_max_ms
        origin = origin if line.name == "unavailable_max" else origin.led_by("the longest")
    elif kind in ("outage", "given-up"):
        worst = max(report.disasters, key=lambda each: _cost(each, line.name))
        origin = _of_disaster(report, worst)
        size = max(each.given_up or 0 for each in report.disasters) if kind == "given-up" else size
    elif kind == "recovery":
        recoveries = recoveries_ms(report)
        origin = of_fault(report, "after", max(recoveries, key=recoveries.__getitem__))
    elif kind == "elections" and report.failovers:
        most = max(report.failovers, key=lambda each: each.elections)
        origin = of_fault(report, "after", most.injection)
    elif kind == "elections":
        origin = Origin("no fault of the drill caused an election")
    else:
        origin = _of_worst_slice(report, kind)
    return origin.finding(kind, line.excess, size)


def _cost(disaster: Disaster, limit: str) -> float:
    if limit == "downtime_max":
        downtimes = (disaster.downtime_ms, *(each.downtime_ms for each in disaster.services))
        return max(inf if each is None else each for each in downtimes)
    return (disaster.given_up if limit == "given_up_writes_max" else disaster.given_up_ms) or 0.0


def _of_disaster(report: Report, disaster: Disaster) -> Origin:
    """A restore begins its disaster, and may be the only fault of the run."""
    origin = of_period(report, disaster.began_ms, disaster.began_ms)
    later = [each for each in report.faults if each.at_ms > disaster.began_ms]
    return of_fault(report, "at", later[0].number) if origin.injection is None and later else origin


def _of_worst_slice(report: Report, kind: FindingKind) -> Origin:
    """Return the origin of the most failures, or of the slowest responses."""
    costs = [each.failed if kind == "degraded" else each.p99_ms or 0.0 for each in report.slices]
    if not any(costs):
        return not_known(report)
    starts = [*(each.at_ms for each in report.slices), report.duration_ms]
    place = costs.index(max(costs))
    return of_period(report, starts[place], starts[place + 1]).led_by("the worst")


def _of_service(report: Report, service: ServiceResult, line: BudgetLine, key: str) -> DrillFinding:
    kind, text, size = KINDS[key], line.excess, _size(report, line)
    if kind in ("degraded", "latency"):
        phases = [each for each in service.phases if each.injection is not None]
        worst = max(
            phases, key=lambda e: e.failed if kind == "degraded" else e.p99_ms, default=None
        )
        origin = of_phase(report, worst)
        return (origin.led_by("the worst") if worst else origin).finding(kind, text, size)
    effects = service.effects(kind)
    longest = max(effects, key=lambda each: each.length_ms(report.duration_ms), default=None)
    origin = of_effect(report, longest)
    if key == "unavailable_total":
        origin, size = origin.led_by("the longest"), service.unavailable_max_ms
    if replicas := longest.replicas if isinstance(longest, ServiceSpan) else ():
        state = "had two leaders" if kind == "two-leaders" else "served stale data"
        text = f"{service.name} {state} ({', '.join(replicas)}): {text}"
    return origin.finding(kind, text, size)


def _size(report: Report, line: BudgetLine) -> float:
    """A state that never ended counts as the whole run."""
    return report.duration_ms if line.value is None else line.value
