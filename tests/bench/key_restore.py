"""Compares `conclave kv restore` with the load of the same keys.

    python -m tests.bench.key_restore [--rounds N] [--keys N] [--etcd PATH]

Each run starts three nodes, loads the keys in consecutive transactions of 128 puts, deletes them by
their prefix, and restores them. The restore counts from the start of the command to its exit. Each
round has one run for each engine and source. `--etcd` names the program for the engine etcd.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.terminal.view.table import columns
from tests.support.live_cluster import DEADLINE_S, LiveCluster, running_cluster

SOURCES = ("--rev", "--from")
TXN_KEYS = 128
VALUE_BYTES = 256


class Cost(NamedTuple):
    wall_s: float
    client_cpu_s: float
    cluster_cpu_s: float


def cost_of(cluster: LiveCluster, work: Callable[[], object]) -> Cost:
    processes = cluster.processes()

    def now() -> Cost:
        cluster_s = sum(sum(each.cpu_times()[:2]) for each in processes if each.is_running())
        return Cost(time.perf_counter(), sum(os.times()[:4]), cluster_s)

    cluster.client.wait("converged")
    before = now()
    work()
    return Cost(*(end - start for start, end in zip(before, now(), strict=True)))


def run(cluster: LiveCluster, source: str, keys: int) -> tuple[Cost, Cost]:
    """The cost of the load, and that of the restore."""
    chance = random.Random(1)
    pairs = [(b"app/%08d" % number, chance.randbytes(VALUE_BYTES)) for number in range(keys)]

    def load() -> None:
        for start in range(0, keys, TXN_KEYS):
            puts = (rpc.PutRequest(key=k, value=v) for k, v in pairs[start : start + TXN_KEYS])
            client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))

    def restore() -> None:
        words = ("kv", "restore", "app/", "--prefix", source, argument, "--yes", "--json")
        with cluster.home.start("-c", cluster.name, *words) as command:
            output, errors = command.communicate()  # a busy machine exceeds the tests' deadline
        assert command.returncode == 0, errors
        assert json.loads(output)["created"] == keys, output

    with EtcdClient([cluster.endpoint(cluster.leader)], timeout_s=DEADLINE_S) as client:
        loaded = cost_of(cluster, load)
        argument = str(client.status().header.revision)
        if source == "--from":
            argument = str(cluster.home.directory / "backup.db")
            cluster.client.snapshot_save(argument)
        client.delete_range(rpc.DeleteRangeRequest(key=b"app/", range_end=b"app0"))
    return loaded, cost_of(cluster, restore)


def row(runs: Sequence[tuple[Cost, Cost]]) -> list[str]:
    load, restore = (
        Cost(*map(median, zip(*costs, strict=True))) for costs in zip(*runs, strict=True)
    )
    return [
        *("{:.2f} s ({:.2f} + {:.2f})".format(*cost) for cost in (load, restore)),
        f"{median(after.wall_s / before.wall_s for before, after in runs):.2f}",
        " ".join(f"{after.wall_s / before.wall_s:.2f}" for before, after in runs),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--etcd", type=os.path.abspath)
    options = parser.parse_args()
    engines: dict[str, tuple[str, ...]] = {"conclave": ()}
    if options.etcd:
        engines["etcd"] = ("--engine", "etcd", "--etcd", options.etcd, "--share")

    runs = defaultdict(list)
    for _ in range(options.rounds):
        for engine, arguments in engines.items():
            for source in SOURCES:
                with (
                    tempfile.TemporaryDirectory() as directory,
                    running_cluster(Path(directory), "bench", 3, *arguments) as cluster,
                ):
                    runs[engine, source].append(run(cluster, source, options.keys))

    table = [["engine", "source", "load", "restore", "ratio", "each ratio"]]
    table += [[*case, *row(found)] for case, found in runs.items()]
    print(f"Medians of {options.rounds} rounds. In brackets: CPU time of client + cluster.")
    print("\n".join(columns(table)))


if __name__ == "__main__":
    main()
