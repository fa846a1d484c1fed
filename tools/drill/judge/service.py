"""Measures the user's services in a drill from the supervisor's events. Pure.

A *probe* is the repeated check of a service. These events count:

    service.unavailable   an outage began `late_ms` earlier, when the first failed probe was sent
    service.available     the outage has ended; it took `after_ms`
    service.exited        the service has died, unless a step or a user ended it, or it restarts

Outages count from the first step on. An outage belongs to the last fault before its first error.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import Any, Final, TypeVar, cast

import msgspec

from conclave.cluster.model.document import Exit, ending
from conclave.percentile import percentile
from conclave.tools.drill.judge.excerpt import LogLine, excerpt
from conclave.tools.drill.judge.promise import listed_stale, stale_spans, writes_of
from conclave.tools.drill.judge.users import (
    ProbeResult,
    by_probe,
    failed_share,
    phases_of,
    silences,
    under_faults,
    waits,
    worst_second,
)
from conclave.tools.drill.report.document import (
    CheckResult,
    Injection,
    ServiceOutage,
    ServiceResult,
    ServiceTrace,
)
from conclave.tools.scenario.measure.events import is_death, pauses_of
from conclave.tools.scenario.measure.leaders import (
    PromiseRun,
    leader_spans,
    silent_leader,
    without_pauses,
)
from conclave.tools.scenario.measure.span import ServiceSpan
from conclave.tools.scenario.plan.drill import RECOVERY_MS
from conclave.tools.scenario.plan.service import ServiceBudget

IDS_SHOWN: Final = 10
CAUSE_MS: Final = 500.0
"""A fault up to this long after the beginning of a span can still be its cause."""
Effect = TypeVar("Effect", ServiceOutage, ServiceSpan)


class ServiceRun(msgspec.Struct, frozen=True, kw_only=True):
    """The recording of a service, besides its events."""

    name: str
    budget: ServiceBudget = ServiceBudget()
    recovery_ms: float = RECOVERY_MS
    """The time that the service had to recover after the last step."""
    probes: int = 0
    failed: int = 0
    answers: tuple[ProbeResult, ...] = ()
    """The results of its probes; () = they are not known, as in older recordings."""
    early_errors: dict[str, str] = {}
    """The errors of outages that had begun before the load, by probe. They have no event."""
    down: str = ""
    """Why the service did not answer any more after all faults had ended; "" = it did."""
    logs: dict[int, tuple[str, ...]] = {}
    """Its log lines around events, by the `seq` of the event."""
    lines: tuple[LogLine, ...] = ()
    """The unusual lines of its log, with their times."""
    replicas: tuple[str, ...] = ()
    promises: PromiseRun = PromiseRun()
    trace: ServiceTrace | None = None


def service_results(
    services: Iterable[ServiceRun],
    events: Sequence[Mapping[str, Any]],
    injections: Sequence[Injection],
    ended_ms: float,
) -> Iterator[ServiceResult]:
    """Yield the figures of each service.

    Args:
        events: with `at_ms`.
        ended_ms: end of the run, and of outages that last.
    """
    first_ms = min((each.at_ms for each in injections), default=0.0)
    for service in services:
        own = [event for event in events if event.get("node") == service.name]
        outages = [
            each
            for each in _outages(own, injections, service.logs)
            if (each.ended_ms or ended_ms) > first_ms
            and each.began_ms < ended_ms
            and each.ended_ms != each.began_ms
        ]
        answers = by_probe(service.answers, ended_ms)
        for probe, rows in answers.items():
            known = [each for each in outages if each.probe == probe]
            early = service.early_errors.get(probe, "")
            outages += _silent_outages(probe, rows, known, injections, first_ms, ended_ms, early)
        outages.sort(key=lambda each: each.began_ms)
        lengths: dict[str, list[float]] = defaultdict(list)
        for each in outages:
            lengths[each.probe].append(each.length_ms(ended_ms))
        death, restarts = death_of(service, events)
        result = ServiceResult(
            name=service.name,
            outcome="died" if death is not None else "down" if service.down else "passed",
            reason=service.down if death is None else _reason(death, service.name),
            log=() if death is None else service.logs.get(death.get("seq", 0), ()),
            unavailable_max_ms=max(map(max, lengths.values()), default=0.0),
            unavailable_total_ms=max(map(sum, lengths.values()), default=0.0),
            probes=service.probes,
            failed=service.failed,
            outages=tuple(_explained(each, service, injections) for each in outages),
            replicas=service.replicas,
            restarts=restarts,
            trace=service.trace,
        )
        result = _with_promises(result, service, events, injections, ended_ms)
        yield _with_requests(result, answers, injections, ended_ms) if answers else result


def death_of(
    service: ServiceRun, events: Sequence[Mapping[str, Any]]
) -> tuple[Mapping[str, Any] | None, int]:
    """Return the exit after which a replica stayed down, and how often the supervisor or the engine
    has brought one back."""
    deaths: dict[str, Mapping[str, Any]] = {}
    returning, restarts = set[str](), 0
    for event in events:
        name, kind = event.get("node", ""), event["type"]
        if name not in (service.name, *service.replicas):
            continue
        if is_death(event):
            deaths.setdefault(name, event)
        elif kind == "service.backoff" and name in deaths:
            returning.add(name)
        elif kind == "service.failed":
            returning.discard(name)
        elif kind == "service.ready" and name in returning:
            returning.remove(name)
            del deaths[name]
            restarts += 1
    return next(iter(deaths.values()), None), restarts


def _with_promises(
    result: ServiceResult,
    service: ServiceRun,
    events: Sequence[Mapping[str, Any]],
    injections: Sequence[Injection],
    ended_ms: float,
) -> ServiceResult:
    """Return the result with the figures of the promises that were asked."""
    run = without_pauses(service.promises, pauses_of(events))
    leads = leader_spans(run, ended_ms) if run.leads else None
    stale = stale_spans(run, ended_ms) if run.fresh and run.commits else None

    def longest_ms(spans: list[ServiceSpan] | None, kind: str) -> float | None:
        lengths = (each.length_ms(ended_ms) for each in spans or () if each.kind == kind)
        return None if spans is None else round(max(lengths, default=0.0), 3)

    def explained(span: ServiceSpan) -> ServiceSpan:
        if span.kind == "leader":
            return span
        # The last good answer, or the last commit, may precede the fault by a moment.
        cause = _cause(injections, span.began_ms + min(span.length_ms(ended_ms), CAUSE_MS))
        return _explained(msgspec.structs.replace(span, injection=cause), service, injections)

    spans = sorted([*(leads or ()), *listed_stale(stale or (), ended_ms)], key=lambda e: e.began_ms)
    two_leaders_ms = longest_ms(leads, "two-leaders") if len(service.replicas) > 1 else None
    silent = silent_leader(run) if two_leaders_ms == 0 else ""
    return msgspec.structs.replace(
        result,
        two_leaders_max_ms=None if silent else two_leaders_ms,
        silent_leader=silent,
        no_leader_max_ms=longest_ms(leads, "no-leader"),
        stale_max_ms=longest_ms(stale, "stale"),
        writes=None if run.writes is None else writes_of(run.writes),
        spans=tuple(map(explained, spans)),
    )


def _explained(effect: Effect, service: ServiceRun, injections: Sequence[Injection]) -> Effect:
    """Return an outage or a span with the lines of the log since its fault."""
    causes = (each.at_ms for each in injections if each.number == effect.injection)
    lines = excerpt(service.lines, next(causes, effect.began_ms), effect.began_ms)
    return msgspec.structs.replace(effect, log=lines or effect.log)


def _with_requests(
    result: ServiceResult,
    answers: Mapping[str, Sequence[ProbeResult]],
    injections: Sequence[Injection],
    ended_ms: float,
) -> ServiceResult:
    """Return the result with the figures of requests, each of the worst probe."""
    own = {probe: [each for each in result.outages if each.probe == probe] for probe in answers}
    waited = [
        waits(found, ended_ms)
        for probe, rows in answers.items()
        if (found := under_faults(rows, injections, own[probe], ended_ms))
    ]
    first_ms = min((each.at_ms for each in injections if each.harmful), default=0.0)
    counted = [
        [each for each in rows if each.ok or each.sent_ms >= first_ms] for rows in answers.values()
    ]
    return msgspec.structs.replace(
        result,
        failed_share=max(map(failed_share, counted)),
        failed_worst_second=max(map(worst_second, counted)),
        p50_ms=max((percentile(each, 0.5) for each in waited), default=None),
        p99_ms=max((percentile(each, 0.99) for each in waited), default=None),
        phases=tuple(
            phase
            for probe, rows in answers.items()
            for phase in phases_of(probe, rows, injections, own[probe], ended_ms)
        ),
    )


def _silent_outages(
    probe: str,
    answers: Sequence[ProbeResult],
    known: Sequence[ServiceOutage],
    injections: Sequence[Injection],
    first_ms: float,
    ended_ms: float,
    early_error: str,
) -> Iterator[ServiceOutage]:
    """Yield the outages that no event reports: the probe's time limit is longer than users wait,
    or the probe was already failing with `early_error` when the load began."""
    served_ms = min((each.known_ms for each in answers if each.ok), default=inf)
    for began_ms, until_ms in silences(answers, first_ms, ended_ms):
        last_ms = ended_ms if until_ms is None else until_ms
        failures = (
            each.began_ms < last_ms and (each.ended_ms or ended_ms) > began_ms for each in known
        )
        if last_ms > first_ms and not any(failures):
            silence = f"no response for {(last_ms - began_ms) / 1e3:.1f} s"
            yield ServiceOutage(
                began_ms=began_ms,
                ended_ms=until_ms,
                error=early_error if early_error and began_ms < served_ms else silence,
                injection=_cause(injections, last_ms),
                probe=probe,
            )


def _outages(
    events: Iterable[Mapping[str, Any]],
    injections: Sequence[Injection],
    logs: Mapping[int, tuple[str, ...]],
) -> Iterator[ServiceOutage]:
    began: dict[str, Mapping[str, Any]] = {}
    for event in events:
        probe = event.get("probe", "")
        if event["type"] == "service.unavailable":
            began[probe] = event
        elif event["type"] == "service.available" and probe in began:
            yield _outage(began.pop(probe), event["after_ms"], injections, logs)
    for event in began.values():
        yield _outage(event, None, injections, logs)


def _outage(
    event: Mapping[str, Any],
    length_ms: float | None,
    injections: Sequence[Injection],
    logs: Mapping[int, tuple[str, ...]],
) -> ServiceOutage:
    began_ms = event["at_ms"] - event["late_ms"]
    return ServiceOutage(
        began_ms=began_ms,
        ended_ms=None if length_ms is None else began_ms + length_ms,
        error=event["error"],
        injection=_cause(injections, event["at_ms"]),
        probe=event.get("probe", ""),
        log=logs.get(event.get("seq", 0), ()),
    )


def _cause(injections: Iterable[Injection], at_ms: float) -> int | None:
    """Return the last fault before a moment."""
    causes = [each.number for each in injections if each.harmful and each.at_ms <= at_ms]
    return causes[-1] if causes else None


def _reason(death: Mapping[str, Any], service: str) -> str:
    detail = f": {death['detail']}" if death["detail"] else ""
    subject = "it" if death["node"] == service else death["node"]
    return f"{subject} exited unexpectedly ({ending(cast(Exit, death))}){detail}"


def write_period(service: ServiceRun, number: int) -> tuple[float, float] | None:
    """Return when the command that wrote an ID began and ended; None = not known. Only missing
    IDs have their own times. IDs and commands have the same order."""
    for each, began_ms, ended_ms in service.promises.write_times:
        if each == number:
            return began_ms, ended_ms
    commands = sorted((e for e in service.answers if e.probe == "writes"), key=lambda e: e.sent_ms)
    numbers = sorted(each[0] for each in service.promises.writes or ())
    if len(commands) != len(numbers):
        return None
    command = commands[numbers.index(number)]
    return command.sent_ms, command.sent_ms + (command.took_ms or 0.0)


def writes_check(service: ServiceRun, result: ServiceResult) -> Iterator[CheckResult]:
    """Yield whether the service has kept its writes, if it has `writes`."""
    name, writes = f"writes of {service.name}", result.writes
    if "writes" not in service.promises.keys:
        return
    if writes is None:
        yield CheckResult(
            name=name,
            result="unknown",
            note=f"failed to list writes: {service.promises.list_error}",
        )
        return
    wrong = {"acknowledged writes were lost": writes.lost, "writes were duplicated": writes.doubled}
    findings = []
    for what, ids in wrong.items():
        if ids:
            more = " …" if len(ids) > IDS_SHOWN else ""
            findings.append(f"{len(ids)} {what}: {' '.join(map(str, ids[:IDS_SHOWN]))}{more}")
    if writes.lost and len(writes.lost) == writes.acked:
        findings[0] += " (all of them; check that 'list' prints one ID per line)"
    yield CheckResult(name=name, result="violated" if findings else "ok", findings=tuple(findings))
