"""Times the commands whose work grows with the data, beside a real etcd.

    python -m tests.bench.data_size [--keys 300000] [--rounds 3] [--etcd PATH] [--benchmark PATH]

Each round loads a new cluster of each side, and runs the commands as an operator would. Repeat
--keys to see the growth. Without etcd's program `benchmark`, conclave's own client sends the loads.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from tests.bench.compare import paired_row, rendered
from tests.bench.heavy_requests import status_of
from tests.bench.load_generators import Load, run_benchmark, run_own
from tests.bench.parts.scattered import load_scattered
from tests.bench.parts.side import ConclaveSide, EtcdSide
from tests.support.etcd_cluster import newest_etcd

VALUE_BYTES = 256
COMMAND_S = 1_800
JOIN_S = 30
JOIN_TRIES = 4
"""A new member of etcd may never begin to serve. Such a round is repeated."""
SINGLE_PUT = "put of a single client"


class NotJoined(Exception):
    """A new member of etcd does not serve."""


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S)
    assert not done.returncode, done
    assert "Error distribution" not in done.stdout, done


class Ours(ConclaveSide):
    def conclave(self, *words):
        run(sys.executable, "-m", "conclave.tools.cli", "-c", self.client.name, *words)

    def save_to(self, file):
        self.conclave("snapshot", "save", file)

    def inspect(self, file):
        self.conclave("snapshot", "status", file)

    def restore_from(self, file):
        self.conclave("snapshot", "restore", file, "--yes")

    def defrag(self):
        self.conclave("defrag", "all")

    def replace_follower(self):
        self.conclave("replace", f"n{(self._leader() + 1) % 3 + 1}")

    def lose_majority(self):
        self.conclave("kill", "n2", "n3")
        for name in ("n2", "n3"):
            shutil.rmtree(Path(self.client.status()["directory"], name, "db"))

    def recover(self, file):
        self.conclave("recover", "--yes")


class Theirs(EtcdSide):
    def __init__(self, binary):
        # The check refuses a membership change in the first five seconds of a connection.
        super().__init__(["--strict-reconfig-check=false"], binary=binary)
        self.tool = Path(binary).with_name

    def etcdctl(self, member, *words):
        options = f"--endpoints={self.endpoints[member]}", f"--command-timeout={COMMAND_S}s"
        run(self.tool("etcdctl"), *options, *words)

    def save_to(self, file):
        self.etcdctl(0, "snapshot", "save", file)

    def inspect(self, file):
        run(self.tool("etcdutl"), "snapshot", "status", file)

    def restore_from(self, file):
        self._cluster.restore(file)

    def defrag(self):
        self.etcdctl(0, "defrag", "--cluster")

    def replace_follower(self):
        leader = self._leader()
        follower = (leader + 1) % 3
        old_id = status_of(self.endpoints[follower]).header.member_id
        self.etcdctl(leader, "member", "remove", f"{old_id:x}")
        self.kill(follower)
        shutil.rmtree(Path(self._directory.name, f"m{follower}"))
        url = self._cluster.peer_urls[follower]
        self.etcdctl(leader, "member", "add", f"m{follower}", f"--peer-urls={url}")
        self._cluster.start(follower, "--initial-cluster-state=existing")
        await_read(self.endpoints[follower])

    def lose_majority(self):
        self.kill(1)
        self.kill(2)

    def recover(self, file):
        """As in etcd's guide to disaster recovery. It does not apply the rest of the log."""
        self.save_to(file)
        self.restore_from(file)


def await_read(endpoint):
    deadline = time.monotonic() + JOIN_S
    while time.monotonic() < deadline:
        with suppress(ClientError), EtcdClient([endpoint], timeout_s=1) as client:
            client.range(rpc.RangeRequest(key=b"absent"))
            return
        time.sleep(0.02)
    raise NotJoined(endpoint)


def load(side, keys, benchmark):
    if not benchmark:
        load_scattered(side, keys, VALUE_BYTES)
        return
    run(
        *(benchmark, "txn-put", f"--endpoints={','.join(side.endpoints)}"),
        *("--clients=4", "--conns=4", "--txn-ops=100", f"--total={keys // 100}"),
        *(f"--key-space-size={keys}", "--key-size=16", f"--val-size={VALUE_BYTES}"),
    )


def count_keys(side):
    with EtcdClient(side.endpoints, timeout_s=60) as client:
        return client.range(rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)).count


def compact(side):
    with EtcdClient(side.endpoints, timeout_s=COMMAND_S) as client:
        client.compact(client.status().header.revision, physical=True)


@contextmanager
def peak_memory(side, peaks, title):
    """Sample the anonymous memory of the cluster's processes and of the commands, in MB."""
    roots, ended = [psutil.Process(), psutil.Process(side.processes()[0])], threading.Event()

    def sample():
        while not ended.wait(0.25):
            for root in roots:
                with suppress(psutil.Error):
                    for process in (root, *root.children(recursive=True)):
                        memory = process.memory_info()
                        peaks[title] = max(peaks[title], (memory.rss - memory.shared) / 1e6)

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield
    finally:
        ended.set()
        sampler.join()


def measure(side, keys, benchmark):
    """Return the results of one round, by title and unit."""
    results, peaks = {}, Counter()

    def timed(title, work, *arguments):
        os.sync()
        with peak_memory(side, peaks, title):
            began = time.perf_counter()
            work(*arguments)
            results[title, "s"] = seconds = time.perf_counter() - began
        print(
            f"  {side.name:<9} {title:<17}{seconds:6.2f} s {peaks[title]:5.0f} MB", file=sys.stderr
        )

    with TemporaryDirectory() as folder, side:
        file, puts = Path(folder, "snapshot.db"), Load("put", 1, 2_000)
        term = status_of(side.endpoints[0]).raftTerm
        speed = run_benchmark(benchmark, side, puts) if benchmark else run_own(side, puts)
        results[SINGLE_PUT, "ms"] = 1e3 / speed.rate
        timed("bulk load", load, side, keys, benchmark)
        loaded = count_keys(side)
        timed("snapshot save", side.save_to, file)
        timed("defrag all", side.defrag)
        timed("replace", side.replace_follower)
        results["elections", ""] = status_of(side.endpoints[0]).raftTerm - term
        timed("snapshot restore", side.restore_from, file)
        side.lose_majority()
        timed("recover", side.recover, file)
        assert count_keys(side) == loaded
        load(side, keys, benchmark)  # the same keys, so half of the versions are obsolete
        compact(side)
        timed("defrag half", side.defrag)
    results["anonymous memory, largest process", "MB"] = max(peaks.values(), default=0)
    return results


def compare(description, measure, *, keys, rounds):
    """Run `measure` on both sides in alternating rounds. Returns 1 if conclave had an election."""
    parser = argparse.ArgumentParser(
        description=description, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--keys", type=int, action="append")
    parser.add_argument("--rounds", type=int, default=rounds)
    parser.add_argument("--etcd", action="append", default=[], help="etcd, beside its tools")
    parser.add_argument("--benchmark", help="by default, the one beside etcd")
    chosen = parser.parse_args()
    binary, version = newest_etcd(chosen.etcd)
    benchmark = chosen.benchmark or shutil.which("benchmark", path=Path(binary).parent)

    def measure_etcd(size):
        for _ in range(JOIN_TRIES - 1):
            with suppress(NotJoined):
                return measure(Theirs(binary), size, benchmark)
        return measure(Theirs(binary), size, benchmark)

    elections = 0
    for size in chosen.keys or [keys]:
        pairs = [
            (measure(Ours(), size, benchmark), measure_etcd(size)) for _ in range(chosen.rounds)
        ]
        rows = [
            paired_row(*row, [(ours[row], theirs[row]) for ours, theirs in pairs])
            for row in pairs[0][0]
        ]
        print(f"{size:,} keys, etcd {version}, loads by {benchmark or 'the own client'}")
        print(rendered(rows), flush=True)
        elections += sum(ours["elections", ""] for ours, _ in pairs)
    if elections:
        print("bench: conclave had an election", file=sys.stderr)
    return int(bool(elections))


if __name__ == "__main__":
    sys.exit(compare(__doc__, measure, keys=300_000, rounds=3))
