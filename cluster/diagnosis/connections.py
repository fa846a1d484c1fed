"""`load` of the kind `connections`: a node refuses new clients, because it has too many."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from conclave.cluster.diagnosis.finding import OUTAGE_MS, Finding, command
from conclave.cluster.diagnosis.signals import Signals
from conclave.cluster.model.hints import for_cluster, free_connections_hint


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    measured = seen.measured
    for name, member in seen.members.items():
        ports = [each.full_port for each in member.samples if each.full_port]
        if not ports:
            continue
        port, lasts = ports[-1], member.last.full_port is not None and not measured.is_past
        hint = for_cluster(
            measured.cluster, free_connections_hint(name, port.number), others_run=True
        )
        yield Finding(
            cause="load",
            node=name,
            summary=f"it {'refuses' if lasts else 'refused'} new clients",
            text=f"It reached its limit of {port.connections} client connections. "
            "A client may open connections, and never close them.",
            evidence={"connections_count": port.connections},
            details={"kind": "connections"},
            next=hint if lasts else f"{command(measured, 'health')} shows whether it still does",
            weight_ms=OUTAGE_MS,
        )
