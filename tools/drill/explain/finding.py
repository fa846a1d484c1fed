"""Lists the findings about a service, each with its time. Pure.

A *finding* is a reason for which the service did not pass: an exit, a lost or duplicated write, an
effect beyond a limit of its budget, or the weakness that `conclave drill service` has found.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from conclave.cluster.model.trace import Record
from conclave.tools.drill.judge.finding.limit import KINDS
from conclave.tools.drill.judge.service import ServiceRun, death_of, write_period
from conclave.tools.drill.judge.symptom import Observation, Trial, symptoms
from conclave.tools.drill.judge.weakness import verdict
from conclave.tools.drill.report.document import (
    FindingKind,
    Report,
    ServiceFinding,
    ServiceOutage,
    ServiceResult,
)
from conclave.tools.drill.report.gravity import rank
from conclave.tools.scenario.measure.leaders import TWO_LEADERS_MS
from conclave.tools.scenario.measure.span import ServiceSpan

EACH_MAX: Final = 3
"""Findings of one kind."""


class Recorded(NamedTuple):
    """All that is known about one service in a run."""

    report: Report
    result: ServiceResult
    run: ServiceRun
    records: Sequence[Record]
    """Its trace, on the report's clock."""


def findings_of(service: Recorded, trial: Trial | None) -> list[ServiceFinding]:
    """Return the findings without their rows, the most important one first."""
    report, result = service.report, service.result
    kinds = {
        KINDS[line.name.rpartition(".")[2]]
        for line in report.budget
        if line.exceeded and line.name.startswith(f"{result.name}.")
    }
    # Outages explain failed and slow requests too.
    kinds = {"outage" if kind in ("degraded", "latency") else kind for kind in kinds}
    if result.outcome == "down":
        kinds.add("stale" if "stale" in result.lasting and not result.outages else "outage")
    found = [*_writes(service), *_exit(service)]
    found += [each for kind in kinds for each in _effects(service, kind)]
    found.sort(key=lambda each: rank(each.kind))
    weakness = list(_weakness(service, trial)) if trial else []
    return list(dict.fromkeys([*weakness, *found]))


def _weakness(service: Recorded, trial: Trial) -> Iterator[ServiceFinding]:
    """Yield the finding behind the verdict of a ready-made drill."""
    if trial.subject.service != service.result.name or not verdict(trial, service.report).found:
        return
    seen = Observation(trial, service.report)
    symptom = symptoms(seen)[0]
    if symptom.cause is not None:
        fault = symptom.cause
        yield ServiceFinding(
            kind=symptom.kind, began_ms=fault.at_ms, ended_ms=fault.ended_ms, injection=fault.number
        )
    elif symptom.kind in ("lost", "duplicated", "exit"):
        certain = (*_writes(service), *_exit(service))
        yield from [each for each in certain if each.kind == symptom.kind][:1]
    elif symptom.kind != "two-leaders" and (effect := seen.worst_effect(symptom.kind)):
        yield _finding(effect, symptom.kind)
    else:
        yield from _effects(service, symptom.kind)


def _effects(service: Recorded, kind: FindingKind) -> list[ServiceFinding]:
    """Return the worst outage or span, and the next ones that exceed the limit too."""
    end_ms, budget = service.report.duration_ms, service.run.budget
    limit_ms = {
        "two-leaders": budget.two_leaders_max_ms or TWO_LEADERS_MS,
        "no-leader": budget.no_leader_max_ms,
        "stale": budget.stale_max_ms,
        "outage": budget.unavailable_max_ms,
    }.get(kind)
    effects = sorted(service.result.effects(kind), key=lambda each: -each.length_ms(end_ms))
    chosen = [
        _finding(each, kind)
        for place, each in enumerate(effects)
        if not place or each.ended_ms is None or each.length_ms(end_ms) > (limit_ms or end_ms)
    ]
    return chosen[:EACH_MAX] or [_worst_fault(service, kind)]


def _finding(effect: ServiceOutage | ServiceSpan, kind: FindingKind) -> ServiceFinding:
    return ServiceFinding(
        kind=kind,
        replicas=effect.replicas if isinstance(effect, ServiceSpan) else (),
        began_ms=effect.began_ms,
        ended_ms=effect.ended_ms,
        injection=effect.injection,
    )


def _worst_fault(service: Recorded, kind: FindingKind) -> ServiceFinding:
    """A limit may be exceeded without a listed effect, as by slow requests. The finding then has
    the time of the fault that cost users most."""
    phases = sorted(service.result.phases, key=lambda each: (each.failed, each.p99_ms))
    faults = {each.number: each for each in service.report.injections if each.harmful}
    numbers = [*faults, *(each.injection for each in phases if each.injection in faults)]
    fault = faults.get(numbers[-1] or 0) if numbers else None
    return ServiceFinding(
        kind="degraded" if kind == "outage" else kind,
        began_ms=fault.at_ms if fault else 0.0,
        ended_ms=fault.ended_ms if fault else None,
        injection=fault.number if fault else None,
    )


def _exit(service: Recorded) -> Iterator[ServiceFinding]:
    death, _ = death_of(service.run, service.report.events)
    if death is not None:
        yield _at(service, "exit", death["at_ms"], death["at_ms"], replicas=(death["node"],))


def _writes(service: Recorded) -> Iterator[ServiceFinding]:
    """Yield the first lost and the first duplicated writes. A write lasts as long as its command
    and the requests that name it."""
    writes = service.result.writes
    kinds: dict[FindingKind, Sequence[int]] = (
        {"lost": writes.lost, "duplicated": writes.doubled} if writes else {}
    )
    for kind, numbers in kinds.items():
        for number in numbers[:EACH_MAX]:
            own = [each for each in service.records if names_write(each, number)]
            times = [at for e in own for at in (e.time_ms, e.time_ms + (e.took_ms or 0.0))]
            times += write_period(service.run, number) or ()
            last_ms = max(times, default=service.report.duration_ms)
            yield _at(service, kind, min(times, default=0.0), last_ms, write=number)


def names_write(record: Record, number: int) -> bool:
    """Return whether a request has the id of a write in its key or value."""
    text = f"{record.key} {record.request}"
    named = str(number) in text and re.search(rf"(?<!\d)0*{number}(?!\d)", text)
    return bool(named) and record.took_ms is not None


def _at(
    service: Recorded,
    kind: FindingKind,
    began_ms: float,
    ended_ms: float,
    *,
    replicas: tuple[str, ...] = (),
    write: int | None = None,
) -> ServiceFinding:
    causes = [e.number for e in service.report.injections if e.harmful and e.at_ms <= ended_ms]
    return ServiceFinding(
        kind=kind,
        replicas=replicas,
        write=write,
        began_ms=began_ms,
        ended_ms=ended_ms,
        injection=causes[-1] if causes else None,
    )
