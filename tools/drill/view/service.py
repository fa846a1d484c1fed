"""The outages of services as rows, with the log around them. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from conclave.tools.drill.report.document import Report, ServiceOutage, ServiceResult
from conclave.tools.drill.view.service_summary import SPANS
from conclave.tools.drill.view.story import Fault, faults
from conclave.tools.report.word import NONE, clipped, percent
from conclave.tools.terminal.view.table import ESCAPE
from conclave.wording import format_measured, format_offset

OUTAGES_MAX: Final = 10
"""Shown for each service, the longest."""
ERROR_MAX: Final = 200


def service_rows(report: Report) -> list[tuple[str, ...]]:
    """Return a row for each outage, or one for a service that was probed and had none."""
    numbered = {fault.injection.number: (n, fault) for n, fault in enumerate(faults(report), 1)}
    rows: list[tuple[str, ...]] = []
    for service in report.services:
        rows += [
            (
                f"{service.name} {one.probe}".rstrip(),
                *_cells(one, report, numbered.get(one.injection or 0)),
            )
            for one in shown_outages(service, report)
        ]
        if not service.outages and (service.probes or service.reason):
            rows.append(
                (service.name, "none" if service.probes else NONE, *[NONE] * 3, service.reason)
            )
    return rows


def request_rows(report: Report) -> list[tuple[str, ...]]:
    """Return how the users of each service were served, before, during and after each fault."""
    numbers = {fault.injection.number: n for n, fault in enumerate(faults(report), 1)}
    return [
        (
            f"{service.name} {one.probe}".rstrip(),
            one.phase if one.injection is None else f"{one.phase} {numbers[one.injection]}",
            f"{one.requests:,}",
            percent(one.failed / one.requests),
            format_measured(one.p50_ms),
            format_measured(one.p99_ms),
        )
        for service in report.services
        for one in service.phases
    ]


def failure_texts(report: Report) -> list[str]:
    """Return the percentage of failed requests of each service: in the run, and in the worst
    second. Failures before the first fault do not count."""
    return [
        text
        for service in report.services
        if service.failed_share is not None
        for text in (
            f"{service.name} {percent(service.failed_share)} overall",
            f"{service.name} {percent(service.failed_worst_second or 0.0)} in the worst second",
        )
    ]


def service_logs(report: Report) -> list[tuple[str, Sequence[str]]]:
    """Return a title and the log lines for each death, each listed outage, and broken promises.

    The lines are without colours.
    """
    found: list[tuple[str, Sequence[str]]] = []
    for service in report.services:
        if service.log:
            found.append((f"log of {service.name} when it exited", service.log))
        for one in shown_outages(service, report):
            if one.log and one.log != service.log:
                length, began = (
                    format_measured(one.length_ms(report.duration_ms)),
                    format_measured(max(0.0, one.began_ms)),
                )
                found.append((f"log of {service.name}, outage of {length} at {began}", one.log))
        shown = {lines for _, lines in found}
        for span in service.spans:
            if span.log and span.log not in shown and len(shown) < 2 * OUTAGES_MAX:
                shown.add(span.log)
                began = format_measured(span.began_ms)
                found.append((f"log of {service.name}, {SPANS[span.kind]} at {began}", span.log))
    return [(title, [ESCAPE.sub("", line) for line in lines]) for title, lines in found]


def shown_outages(service: ServiceResult, report: Report) -> list[ServiceOutage]:
    """Return the longest outages, ordered by time."""
    longest = sorted(service.outages, key=lambda one: -one.length_ms(report.duration_ms))
    return sorted(longest[:OUTAGES_MAX], key=lambda one: one.began_ms)


def _cells(
    outage: ServiceOutage, report: Report, cause: tuple[int, Fault] | None
) -> tuple[str, ...]:
    number, served, cluster = NONE, NONE, NONE
    if cause is not None:
        place, fault = cause
        number = str(place)
        if outage.ended_ms is not None:
            # The fault may have met only a request that was sent before it.
            served = format_offset(max(0.0, outage.ended_ms - fault.injection.at_ms))
        if fault.client_ms is not None:
            cluster = format_offset(fault.client_ms)
    error = clipped(outage.error, ERROR_MAX)
    return (format_measured(outage.length_ms(report.duration_ms)), number, served, cluster, error)
