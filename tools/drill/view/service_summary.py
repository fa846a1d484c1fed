"""Summarises the cost of a drill for the users of services: figures, and one sentence for each
fault. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from conclave.tools.drill.report.document import Injection, Report, ServiceOutage, ServiceResult
from conclave.tools.drill.view.block import Item, Items, Note
from conclave.tools.drill.view.claim import has_acked_writes
from conclave.tools.report.verdict import Highlight
from conclave.tools.report.word import plural, short
from conclave.tools.scenario.measure.span import ServiceSpan
from conclave.tools.terminal.view.status_view import number
from conclave.wording import format_measured, listed

NOT_TESTED: Final = "not tested"
SPANS: Final[Mapping[str, str]] = {
    "two-leaders": "two leaders",
    "no-leader": "no leader",
    "stale": "stale data",
}
FINDING_NAMES: Final[Mapping[str, str]] = {**SPANS, "two-leaders": "two leaders (split brain)"}
"""The same for figures and sentences, which have more room than the row of a chart."""
LIMITS: Final[Mapping[str, str]] = {
    "longest outage": "unavailable_max",
    **{name: f"{kind.replace('-', '_')}_max" for kind, name in FINDING_NAMES.items()},
}
"""The key in the budget for each figure."""
SERVICES_MAX: Final = 4
SENTENCES_MAX: Final = 10
TEXT_MAX: Final = 80


def highlights_of(service: ServiceResult) -> Iterator[Highlight]:
    """Yield the figures of a service that were measured."""
    if service.probes:
        failed = f"{number(service.failed)} of {plural(service.probes, 'request')} failed"
        yield Highlight("longest outage", format_measured(service.unavailable_max_ms), failed)
    if (writes := service.writes) is not None and (writes.acked or writes.doubled):
        counts = f"{number(len(writes.lost))} lost, {number(len(writes.doubled))} duplicated"
        colour = "red" if writes.lost or writes.doubled else ""
        yield Highlight("writes", counts, f"of {number(writes.acked)} acked", colour)
    longest = (service.two_leaders_max_ms, service.no_leader_max_ms, service.stale_max_ms)
    for (kind, name), length_ms in zip(FINDING_NAMES.items(), longest, strict=True):
        if length_ms is not None:
            below = "until the end of the run" if kind in service.lasting else "longest period"
            yield Highlight(name, format_measured(length_ms), below)


def service_highlights(report: Report) -> list[Highlight]:
    """Return the figures of the first services, each with the name of its service. A figure that
    has exceeded its limit is marked."""
    exceeded = {line.name: line.limit for line in report.budget if line.exceeded}
    found = []
    for service in report.services[:SERVICES_MAX]:
        for each in highlights_of(service):
            shown = each._replace(label=f"{short(service.name, TEXT_MAX)}: {each.label}")
            if limit := exceeded.get(f"{service.name}.{LIMITS.get(each.label)}"):
                shown = shown._replace(below=f"{each.below} · budget {limit}", colour="red")
            found.append(shown)
    return found


def service_figures(service: ServiceResult) -> Items:
    """Return the figures of a service."""
    items = [
        Item(f"{each.label} {each.value}", meaning=each.below) for each in highlights_of(service)
    ]
    if service.restarts:
        items.append(Item(f"exited, recovered after {plural(service.restarts, 'restart')}"))
    return Items("service", [Item(service.name), *items])


def untested_figures(service: ServiceResult) -> Items:
    """Return what was not measured, each with the key of the service that would measure it."""
    measured = {
        "outages (probe)": service.probes > 0,
        "split brain (leads)": service.no_leader_max_ms is not None,
        "lost writes (writes)": has_acked_writes(service),
        "stale reads (fresh)": service.stale_max_ms is not None,
    }
    missing = [name for name, done in measured.items() if not done]
    if service.silent_leader:
        missing.append(f"split brain ('leads' of {service.silent_leader} timed out)")
    elif service.no_leader_max_ms is not None and service.two_leaders_max_ms is None:
        missing.append("split brain (replicas)")
    return Items(NOT_TESTED, [Item(each) for each in missing])


def fault_sentences(report: Report) -> list[Note]:
    """Return what each fault has done to the services. Of many, those with an effect come first."""
    told = [(place, fault, _effects(report, fault)) for place, fault in enumerate(report.faults, 1)]
    chosen = sorted(told, key=lambda row: not row[2])[:SENTENCES_MAX]
    return [
        Note(f"Fault {place}, {short(fault.label, TEXT_MAX)}: {said}.")
        for place, fault, effects in sorted(chosen, key=lambda row: row[0])
        if (said := effects or _no_effect(report, fault))
    ]


def _no_effect(report: Report, fault: Injection) -> str:
    """Return what the services were checked for and did not have; "" = they were not checked."""
    sentences = []
    for service in report.services:
        checked = {
            "outage": service.probes > 0,
            "second leader": service.two_leaders_max_ms is not None,
            "leaderless period": service.no_leader_max_ms is not None,
            # Short times of stale data have no span, so their fault is not known.
            "stale data": service.stale_max_ms == 0,
        }
        if absent := [name for name, done in checked.items() if done]:
            sentences.append(f"{short(service.name, TEXT_MAX)} had no {listed(absent, 'or')}")
    if sentences and fault.idle:
        return "it had no effect"
    return "; ".join(sentences[:SERVICES_MAX])


def _effects(report: Report, fault: Injection) -> str:
    """Return the effects that a fault has caused, and earlier ones that lasted into it."""
    sentences = []
    for service in report.services:
        longest: dict[str, float] = {}
        earlier: list[str] = []
        effects: list[tuple[str, ServiceOutage | ServiceSpan]] = [
            *((f"was unavailable{f' ({e.probe})' if e.probe else ''}", e) for e in service.outages),
            *((f"had {FINDING_NAMES[e.kind]}", e) for e in service.spans if e.kind in SPANS),
        ]
        for name, effect in effects:
            length_ms = effect.length_ms(report.duration_ms)
            if effect.injection == fault.number:
                longest[name] = max(longest.get(name, 0.0), length_ms)
            elif effect.began_ms <= fault.at_ms < effect.began_ms + length_ms:
                earlier.append(name)
        subject = short(service.name, TEXT_MAX)
        if longest:
            said = [f"{name} for {format_measured(ms)}" for name, ms in longest.items()]
            sentences.append(f"{subject} {listed(said)}")
        if lasting := [name for name in dict.fromkeys(earlier) if name not in longest]:
            still = f"still {listed(lasting)}".replace("still was", "was still")
            sentences.append(f"{subject} {still}")
    return "; ".join(sentences[: 2 * SERVICES_MAX])
