"""Puts load on the cluster for a while, and reports heartbeats, elections and memory.

    python -m tests.bench.endure [--seconds 600] [--clients 1000 | --soak [RATE]] [--json]

Clients put new keys as fast as possible. The delay of the leader's ticks, in which it sends
heartbeats, is read from the cluster status once a second.

With --soak, the load is light and mixed, and the data does not grow. The exit code is 1 unless the
memory of each process levels off. Caches and the supervisor's charts fill for 15 minutes, so a
verdict needs at least 30.
"""

from __future__ import annotations

import argparse
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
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
from tests.bench.parts.mixed_load import MixedLoad
from tests.bench.parts.side import ConclaveSide

SCHEMA: Final = "conclave/endure.v1"
SOAK_SCHEMA: Final = "conclave/soak.v1"
GROWTH_MIB_MAX: Final = 1.0
"""From one quarter of a soak to the next. Python takes memory in arenas of this size, so one larger
step also occurs without a leak. A leak shows in both of the last two steps."""
_QUARTERS: Final = 4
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
    processes_mib: dict[str, float]
    """The same for the supervisor and for each running member."""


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


class Soaked(msgspec.Struct, frozen=True, kw_only=True):
    """The results of a soak."""

    schema: str = SOAK_SCHEMA
    rounds: int
    quarters_mib: dict[str, list[float]]
    """The median memory of each process in each quarter of the run."""
    looks: list[Look]

    @property
    def growing(self) -> list[str]:
        """The processes whose memory has not leveled off."""
        return [
            name
            for name, (*_, second, third, last) in self.quarters_mib.items()
            if min(third - second, last - third) > GROWTH_MIB_MAX
        ]

    def __str__(self) -> str:
        """Return the results as text."""
        rows = [
            f"{name:<12}{''.join(f'{each:8.1f}' for each in mib)}   "
            + ("still grows" if name in self.growing else "levels off")
            for name, mib in self.quarters_mib.items()
        ]
        run = f"{self.rounds} rounds in {self.looks[-1].second} s"
        return "\n".join((f"anonymous memory in MiB, median of each quarter of {run}", *rows))


def quarters_of(looks: Sequence[Look]) -> dict[str, list[float]]:
    """The median memory in each quarter, of each process that ran in all of them."""
    found: dict[str, list[float]] = {}
    for number in range(_QUARTERS):
        quarter = looks[len(looks) * number // _QUARTERS : len(looks) * (number + 1) // _QUARTERS]
        samples = [look.processes_mib for look in quarter]
        for name in sorted({name for each in samples for name in each}):
            middle = median(each[name] for each in samples if name in each)
            found.setdefault(name, []).append(round(middle, 1))
    return {name: mib for name, mib in found.items() if len(mib) == _QUARTERS}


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
            status = self._client.status()
            nodes = status["nodes"]
            late = [node["late_p99_ms"] or 0.0 for node in nodes if node["role"] == "leader"]
            members = _memory_mib({node["name"]: node["pid"] for node in nodes})
            self.looks.append(
                Look(
                    second=round(time.monotonic() - began),
                    late_p99_ms=max(late, default=0.0),
                    memory_mib=max(members.values(), default=0.0),
                    processes_mib=members
                    | _memory_mib({"supervisor": status["supervisor"]["pid"]}),
                )
            )

    def stop(self) -> list[Look]:
        """Stop, and return all measurements."""
        self._over.set()
        self.join()
        return self.looks


def _memory_mib(pids: Mapping[str, int | None]) -> dict[str, float]:
    """The anonymous memory of those processes that still run."""
    found = {}
    for name, pid in pids.items():
        with suppress(psutil.NoSuchProcess):
            if pid and (memory := psutil.Process(pid).memory_info()).rss:
                found[name] = round((memory.rss - memory.shared) / _MIB, 1)
    return found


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


def soak(rate: float, seconds: float) -> Soaked:
    """Start a cluster, perform `rate` rounds of mixed load a second, and stop it.

    Raises:
        BenchFailed: the cluster did not start, or a request has failed.
    """
    with ConclaveSide() as side:
        watch = Watch(side.client)
        watch.start()
        try:
            rounds = MixedLoad(side.client, side.endpoints).run(seconds, rate)
        finally:
            looks = watch.stop()
    if len(looks) < _QUARTERS:
        raise BenchFailed("the run ended before the fourth measurement; increase --seconds")
    return Soaked(rounds=rounds, quarters_mib=quarters_of(looks), looks=looks)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the measurement from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(prog="tests.bench.endure", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600.0)
    load = parser.add_mutually_exclusive_group()
    load.add_argument("--clients", type=int, default=1_000)
    load.add_argument(
        "--soak", type=float, nargs="?", const=1.0, metavar="RATE", help="rounds a second; 1"
    )
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    if options.soak is not None and not options.soak > 0:
        parser.error("the rate of --soak must be positive")
    seconds = options.seconds
    try:
        result = soak(options.soak, seconds) if options.soak else endure(options.clients, seconds)
    except (BenchFailed, ClusterError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    print(msgspec.json.encode(result).decode() if options.json else result)
    has_failed = result.growing if isinstance(result, Soaked) else result.report.errors
    return 1 if has_failed else 0


if __name__ == "__main__":
    sys.exit(main())
