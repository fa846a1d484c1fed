"""Compares conclave with a real etcd under etcd's `benchmark`, and in part under our own generator.

    python -m tests.bench.load_generators BENCHMARK [--rounds 5] [--etcd PATH]

BENCHMARK is the program of the Go package go.etcd.io/etcd/v3/tools/benchmark. The generator shares
the CPUs with the members, so the output also has the CPU time that each of them needs per request.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import NamedTuple

from conclave.tools.bench.load import measure
from conclave.tools.bench.plan import Plan, Workload
from tests.bench.parts.side import ConclaveSide, EtcdSide, Side
from tests.support.etcd_cluster import newest_etcd

COMMANDS: dict[Workload, list[str]] = {
    "range": ["range", "absent"],
    "range-serializable": ["range", "absent", "--consistency=s"],
    "put": ["put", "--key-space-size=1000"],
    "txn-put": ["txn-put", "--key-space-size=1000"],
}
CONNECTIONS_MAX = 100


class Load(NamedTuple):
    workload: Workload
    clients: int
    requests: int
    value_bytes: int = 256

    @property
    def connections(self) -> int:
        return min(self.clients, CONNECTIONS_MAX)

    @property
    def title(self) -> str:
        size = "" if self.value_bytes == 256 else f" of {self.value_bytes:,} bytes"
        return f"{self.workload}{size}, {self.clients}/{self.connections}"


LOADS = (
    Load("range", 1, 4_000),
    Load("range", 100, 20_000),
    Load("range", 1000, 30_000),
    Load("range-serializable", 1, 8_000),
    Load("range-serializable", 100, 20_000),
    Load("range-serializable", 1000, 30_000),
    Load("put", 1, 2_000),
    Load("put", 10, 5_000),
    Load("put", 100, 15_000),
    Load("put", 1000, 30_000),
    Load("txn-put", 100, 15_000),
    Load("put", 10, 100, value_bytes=512 << 10),
)
BOTH_GENERATORS = (Load("range", 100, 20_000), Load("put", 100, 15_000))
"""The loads that our own generator also sends, to show how much a ratio depends on the client."""


class Speed(NamedTuple):
    rate: float
    p99_ms: float


Generator = Callable[[Side, Load], Speed]


class Result(NamedTuple):
    rate: float
    p99_ms: float
    members_us: float
    """CPU time of all members for one request."""
    generator_us: float


def run_benchmark(program: str, side: Side, load: Load) -> Speed:
    command = [
        program,
        *COMMANDS[load.workload],
        f"--endpoints={','.join(side.endpoints)}",
        f"--clients={load.clients}",
        f"--conns={load.connections}",
        f"--total={load.requests}",
    ]
    if load.workload in ("put", "txn-put"):
        command.append(f"--val-size={load.value_bytes}")
    output = subprocess.run(command, capture_output=True, text=True, check=True, timeout=300).stdout
    assert "Error distribution" not in output, output
    rate = float(re.findall(r"Requests/sec:\s*([\d.]+)", output)[0])
    p99_s = float(re.findall(r"\s99% in ([\d.]+) secs", output)[0])
    return Speed(rate, 1e3 * p99_s)


def run_own(side: Side, load: Load) -> Speed:
    plan = Plan(
        endpoints=side.endpoints,
        workload=load.workload,
        clients=load.clients,
        connections=load.connections,
        total=load.requests,
        value_bytes=load.value_bytes,
    )
    report = measure(plan)
    assert not report.errors, report
    return Speed(report.rate, report.p99_ms)


def run_once(generate: Generator, side: Side, load: Load) -> Result:
    def cpu_us() -> tuple[float, float]:
        return 1e6 * side.cost().cpu_s / load.requests, 1e6 * sum(os.times()[:4]) / load.requests

    before = cpu_us()
    speed = generate(side, load)
    after = cpu_us()
    return Result(*speed, after[0] - before[0], after[1] - before[1])


def summary(rounds: list[list[Result]]) -> str:
    """The ratio of the rates, and the medians of both sides."""
    ratios = [ours.rate / theirs.rate for ours, theirs in rounds]
    ours, theirs = (
        Result(*map(median, zip(*side, strict=True))) for side in zip(*rounds, strict=True)
    )
    pairs = zip(Result._fields, ours, theirs, strict=True)
    medians = "  ".join(f"{name} {one:,.1f} : {other:,.1f}" for name, one, other in pairs)
    return f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})  {medians}"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("benchmark", help="the program `benchmark` of etcd")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--etcd", action="append", default=[], help="etcd binary")
    chosen = parser.parse_args()
    generators = {"etcd's": partial(run_benchmark, chosen.benchmark), "own": run_own}
    print("work, clients/connections, generator: ratio of the rates, medians of conclave : etcd")
    with ConclaveSide() as ours, EtcdSide(binary=newest_etcd(chosen.etcd)[0]) as theirs:
        for load in LOADS:
            for name in generators if load in BOTH_GENERATORS else ["etcd's"]:
                rounds = [
                    [run_once(generators[name], side, load) for side in (ours, theirs)]
                    for _ in range(chosen.rounds)
                ]
                title = f"{load.title}, {name}:"
                print(f"{title:<40}{summary(rounds)}", flush=True)


if __name__ == "__main__":
    main()
