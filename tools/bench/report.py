"""The results of a measurement, as value, JSON and text."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from conclave.percentile import percentile
from conclave.tools.bench.plan import Plan

SCHEMA: Final = "conclave/bench.v1"


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """The results of one run. Latencies are of successful requests, in milliseconds."""

    workload: str
    clients: int
    connections: int
    requests: int
    """Successful requests."""
    errors: Mapping[str, int]
    """Text of the error → count."""
    seconds: float
    rate: float
    """Successful requests per second."""
    p50_ms: float
    p99_ms: float
    max_ms: float

    def document(self) -> dict[str, Any]:
        """Return the results for JSON, with the name of the schema."""
        return {"schema": SCHEMA, **msgspec.structs.asdict(self)}

    def line(self) -> str:
        """Return the results as one line."""
        failed = sum(self.errors.values())
        return (
            f"{self.workload:<18} {self.clients:>5} clients {self.connections:>4} connections"
            f" {self.rate:>10,.0f}/s   p50 {self.p50_ms:>7.2f} ms   p99 {self.p99_ms:>7.2f} ms"
            f"   max {self.max_ms:>7.2f} ms" + (f"   {failed} errors" if failed else "")
        )


def make_report(
    plan: Plan, latencies_s: Sequence[float], errors: Mapping[str, int], seconds: float
) -> Report:
    """Compute the results of a run."""
    ordered = sorted(latencies_s)
    return Report(
        workload=plan.workload,
        clients=plan.clients,
        connections=plan.connection_count,
        requests=len(ordered),
        errors=dict(errors),
        seconds=round(seconds, 3),
        rate=round(len(ordered) / seconds, 1) if seconds > 0 else 0.0,
        p50_ms=percentile_ms(ordered, 0.50),
        p99_ms=percentile_ms(ordered, 0.99),
        max_ms=percentile_ms(ordered, 1.0),
    )


def percentile_ms(ordered_s: Sequence[float], share: float) -> float:
    """Return a percentile of latencies in milliseconds; 0 if there are none."""
    return round(percentile(ordered_s, share) * 1e3, 3) if ordered_s else 0.0
