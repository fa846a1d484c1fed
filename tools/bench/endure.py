"""Puts full load on the cluster for a while, and reports heartbeats, elections and memory.

    python -m conclave.tools.bench.endure [--seconds 600] [--clients 1000] [--json]

Clients put new keys as fast as possible. The delay of the leader's ticks, in which it sends
heartbeats, is read from the cluster status once a second.
"""

from __future__ import annotations

import argparse
import sys
import threading
import time
from collections.abc import Sequence
from statistics import median
from typing import Final

import msgspec
import psutil

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.load import measure
from conclave.tools.bench.plan import Plan
from conclave.tools.bench.report import Report
from conclave.tools.bench.side import ConclaveSide

SCHEMA: Final = "conclave/endure.v1"
_POLL_SECONDS: Final = 1.0
_MIB: Final = 1 << 20
_ROOM: Final = ("--quota-backend-bytes=-1",)
"""Ten minutes of puts exceed the default quota of 2 GB."""


class Look(msgspec.Struct, frozen=True, kw_only=True):
    """One measurement of the cluster."""

    second: int
    late_p99_ms: float
    """How late the leader's heartbeats were in the last ten seconds."""
    memory_mib: float
    """Of the largest member, without the mapped files of its database."""


class Endured(msgspec.Struct, frozen=True, kw_only=True):
    """The results."""

    schema: str = SCHEMA
    clients: int
    report: Report
    elections: int
    """During the load."""
    looks: list[Look]

    def __str__(self) -> str:
        """Return the results as text."""
        late = [look.late_p99_ms for look in self.looks]
        memory = [look.memory_mib for look in self.looks]
        return "\n".join(
            (
                self.report.line(),
                f"heartbeat delay, p99 over ten seconds   median {median(late):.2f} ms"
                f"   worst {max(late):.2f} ms",
                f"elections   {self.elections}",
                f"memory of the largest member   {memory[0]:.0f} MiB at the start"
                f"   {memory[len(memory) // 2]:.0f} halfway   {memory[-1]:.0f} at the end",
            )
        )


class Watch(threading.Thread):
    """Measures the cluster until it is stopped."""

    def __init__(self, client: ClusterClient) -> None:
        super().__init__(daemon=True)
        self.looks: list[Look] = []
        self._client = client
        self._over = threading.Event()

    def run(self) -> None:
        """Measure once a second. Without a leader, the lateness is recorded as 0."""
        began = time.monotonic()
        while not self._over.wait(_POLL_SECONDS):
            nodes = self._client.status()["nodes"]
            late = [node["late_p99_ms"] or 0.0 for node in nodes if node["role"] == "leader"]
            memory = [psutil.Process(node["pid"]).memory_info() for node in nodes if node["pid"]]
            self.looks.append(
                Look(
                    second=round(time.monotonic() - began),
                    late_p99_ms=max(late, default=0.0),
                    memory_mib=round(max(one.rss - one.shared for one in memory) / _MIB, 1),
                )
            )

    def stop(self) -> list[Look]:
        """Stop, and return all measurements."""
        self._over.set()
        self.join()
        return self.looks


def endure(clients: int, seconds: float) -> Endured:
    """Start a cluster, put load on it, and stop it.

    Raises:
        BenchFailed: the cluster did not start, or did not answer.
    """
    with ConclaveSide(options=_ROOM) as side:
        before = side.client.status()["elections"]
        watch = Watch(side.client)
        watch.start()
        report = measure(
            Plan(endpoints=side.endpoints, clients=clients, total=0, duration_s=seconds)
        )
        looks = watch.stop()
        elections = side.client.status()["elections"] - before
    if not looks:
        raise BenchFailed("the run ended before the first measurement; increase --seconds")
    return Endured(clients=clients, report=report, elections=elections, looks=looks)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the measurement from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(prog="conclave.tools.bench.endure", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600.0)
    parser.add_argument("--clients", type=int, default=1_000)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    try:
        endured = endure(options.clients, options.seconds)
    except (BenchFailed, ClusterError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    print(msgspec.json.encode(endured).decode() if options.json else endured)
    return 1 if endured.report.errors else 0


if __name__ == "__main__":
    sys.exit(main())
