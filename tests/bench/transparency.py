"""Whether a request on a bad link takes as long through the tracing proxy as without it.

    make bench-transparency

Each case prints the medians of alternating rounds. The exit code is 1 if a case misses the target.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from conclave.node.proto import rpc
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.port_clients import (
    BAD_LINKS,
    LARGE,
    MEDIUM,
    OK,
    OPTIONS,
    WINDOWS,
    Client,
    by_grpc,
    by_json,
    by_small_window,
    ports_of,
    put_rows,
)

ROUNDS = 5
SLOWER_MAX, PROXY_WORK_S = 1.5, 0.05
"""The target: a traced request takes at most this factor, plus the proxy's own work."""


class Case(NamedTuple):
    title: str
    fault: dict[str, Any]
    client: Client
    request: Any


def cases() -> Iterator[Case]:
    for protocol, client in (("gRPC", by_grpc), ("JSON", by_json)):
        for fault in ({}, *BAD_LINKS):
            yield Case(f"{protocol}, 50 kB, {next(iter(fault), 'no fault')}", fault, client, MEDIUM)
        for name, request in LARGE.items():
            yield Case(f"{protocol}, large {name}, delay_ms", {"delay_ms": 50}, client, request)
    for window in WINDOWS:
        client, row = partial(by_small_window, window), rpc.RangeRequest(key=b"row/0")
        yield Case(f"gRPC, small {window}", {"delay_ms": 20}, client, row)


def measure(cluster: LiveCluster, case: Case) -> list[float]:
    """Return the median seconds at the member's port and at the proxy's."""
    cluster.client.heal()
    if case.fault:
        cluster.client.link(["client-n1"], **case.fault)
    ports, seconds = ports_of(cluster), ([], [])
    for _ in range(ROUNDS):
        for port, found in zip(ports, seconds, strict=True):
            began = time.monotonic()
            assert case.client(case.request, port) == OK, case.title
            found.append(time.monotonic() - began)
    return [median(found) for found in seconds]


def main() -> int:
    missed = 0
    print(f"{'engine':<9} {'case':<36} {'direct':>10} {'traced':>10}")
    for engine, options in OPTIONS.items():
        with (
            TemporaryDirectory(prefix="conclave-bench-") as directory,
            running_cluster(Path(directory), "transparency", 1, *options) as cluster,
        ):
            put_rows(cluster)
            for case in cases():
                direct_s, traced_s = measure(cluster, case)
                is_slow = traced_s > SLOWER_MAX * direct_s + PROXY_WORK_S
                missed += is_slow
                figures = f"{1e3 * direct_s:7.0f} ms {1e3 * traced_s:7.0f} ms"
                print(f"{engine:<9} {case.title:<36} {figures}{'  MISSED' if is_slow else ''}")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
