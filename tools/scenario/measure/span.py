"""A *span* is a period in which a service had one state, such as two leaders. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import inf
from typing import Literal, TypeAlias

import msgspec

SpanKind: TypeAlias = Literal["leader", "two-leaders", "no-leader", "stale"]


class ServiceSpan(msgspec.Struct, frozen=True, kw_only=True):
    """A period with one leader, two leaders (split brain), no leader, or stale data."""

    kind: SpanKind
    """The state during the period."""
    replicas: tuple[str, ...] = ()
    """The replicas that were leaders or served stale data."""
    began_ms: float
    """Start time. For stale data, the time of the first commit that the responses lacked."""
    ended_ms: float | None
    """None = it lasted until the end of the run."""
    injection: int | None = None
    """The fault that caused it: the last one before it."""
    log: tuple[str, ...] = ()
    """The unusual lines of the service's log since that fault."""

    def length_ms(self, run_ended_ms: float) -> float:
        """Return the span's duration. A span without an end counts until the end of the run."""
        return (run_ended_ms if self.ended_ms is None else self.ended_ms) - self.began_ms


def span_of(kind: SpanKind, began_ms: float, ended_ms: float, *replicas: str) -> ServiceSpan:
    """Return a span. An infinite `ended_ms` means that it lasts until the end of the run."""
    until_ms = None if ended_ms == inf else ended_ms
    return ServiceSpan(kind=kind, began_ms=began_ms, ended_ms=until_ms, replicas=replicas)


def span_end_ms(span: ServiceSpan) -> float:
    """Return the span's end; infinite = it lasts until the end of the run."""
    return inf if span.ended_ms is None else span.ended_ms


def merged_spans(spans: Iterable[ServiceSpan]) -> list[ServiceSpan]:
    """Join spans that overlap, as those of three leaders do."""
    joined = list[ServiceSpan]()
    for span in sorted(spans, key=lambda each: each.began_ms):
        if joined and span.began_ms <= span_end_ms(joined[-1]):
            before = joined.pop()
            replicas = sorted({*before.replicas, *span.replicas})
            ended_ms = max(span_end_ms(before), span_end_ms(span))
            joined.append(span_of(span.kind, before.began_ms, ended_ms, *replicas))
        else:
            joined.append(span)
    return joined


def spans_within(spans: Iterable[ServiceSpan], lo_ms: float, hi_ms: float) -> Iterator[ServiceSpan]:
    """Yield the parts of the spans between two times. A span without an end stays open."""
    for span in spans:
        if span.began_ms < hi_ms and span_end_ms(span) > lo_ms:
            ended_ms = inf if span.ended_ms is None else min(span.ended_ms, hi_ms)
            yield span_of(span.kind, max(span.began_ms, lo_ms), ended_ms, *span.replicas)
