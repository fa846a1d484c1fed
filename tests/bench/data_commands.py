"""Times each command and Python method that reads or changes data, beside etcd's tools.

    python -m tests.bench.data_commands [--keys 1000] [--keys 1000000] [--rounds 3] [--etcd PATH]

The keys are like those of Kubernetes, and their values have 20 bytes to 4 KiB. A Python method is
compared with the `etcdctl` command that does the same. `update` has none, so the same client sends
its transactions to etcd. `tests.bench.data_size` has `replace` and `recover`.
"""

from __future__ import annotations

import subprocess
import sys
import time
from itertools import islice
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.api.kv import TXN_OPS_MAX, KeyValues, _batches, _puts
from tests.bench.data_size import COMMAND_S, Ours, compare
from tests.bench.heavy_requests import status_of

ALL, LEASED = "/registry/", "/registry/events/"
KINDS = ("pods", "configmaps", "secrets", "events")
LISTS = (
    "",
    "--keys-only",
    "--count-only -w fields",
    "--limit 500",
    "--order descend --limit 10",
    "--sort-by value --order ascend --limit 10",
    "--stream",
    "-w json",
)


def objects(count, seed):
    """Keys with values. The keys do not depend on the seed."""
    names, draw = Random(0), Random(seed)
    return {
        f"{ALL}{KINDS[number % 4]}/team-{number % 97}/web-{names.randbytes(6).hex()}": (
            draw.randbytes(min(2_048, 10 + int(draw.lognormvariate(4.2, 1)))).hex()
        )
        for number in range(count)
    }


class Tools:
    """etcdctl. A Python method is compared with its command."""

    def __init__(self, side):
        self.side = side
        self.client = EtcdClient(side.endpoints[:1], timeout_s=COMMAND_S)

    def words(self, verb, *words):
        options = f"--endpoints={self.side.endpoints[0]}", f"--command-timeout={COMMAND_S}s"
        return [self.side.tool("etcdctl"), *options, verb, *words]

    def run(self, *words):
        subprocess.run(self.words(*words), stdout=subprocess.DEVNULL, check=True)

    def replay(self, revision, events):
        words = self.words("watch", ALL, "--prefix", f"--rev={revision}")
        with subprocess.Popen(words, stdout=subprocess.PIPE) as watch:
            assert sum(1 for _ in islice(watch.stdout, 3 * events)) == 3 * events
            watch.kill()

    def compact(self, revision):
        self.run("compact", str(revision), "--physical")

    def update(self, pairs, lease=0):
        for batch in _batches(_puts(pairs, lease), TXN_OPS_MAX):
            self.client.txn(rpc.TxnRequest(success=batch))

    def method(self, _, *words):
        self.run(*words)

    def method_replay(self, revision, events):
        self.replay(revision, events)


class OurTools(Tools):
    def __init__(self, side):
        super().__init__(side)
        self.kv = KeyValues(side.client)

    def words(self, verb, *words):
        program = Path(sys.executable).with_name("conclave")
        return [program, "-c", self.side.client.name, "kv", verb, *words, f"--timeout={COMMAND_S}s"]

    def compact(self, revision):
        self.side.conclave("compact", str(revision))

    def update(self, pairs, lease=0):
        self.kv.update(pairs, lease=lease, timeout=COMMAND_S)

    def method(self, call, *_):
        call(self.kv)

    def method_replay(self, revision, events):
        with self.kv.watch(prefix=ALL, since=revision - 1, timeout=COMMAND_S) as changes:
            assert sum(1 for _ in islice(changes, events)) == events


def measure(side, keys, _):
    """Return the results of one round, by title and unit."""
    results, long = {}, {"timeout": COMMAND_S}

    def timed(title, work, *arguments):
        began = time.perf_counter()
        work(*arguments)
        results[title, "ms"] = ms = (time.perf_counter() - began) * 1e3
        print(f"  {side.name:<9} {title:<50}{ms:10.1f} ms", file=sys.stderr)

    def revision():
        return tools.client.range(rpc.RangeRequest(key=b"absent")).header.revision

    with TemporaryDirectory() as folder, side:
        tools = (OurTools if isinstance(side, Ours) else Tools)(side)
        term, first, pairs = status_of(side.endpoints[0]).raftTerm, revision(), objects(keys, 1)
        timed("kv.update, new keys", tools.update, pairs)
        loaded, one = revision(), next(iter(pairs))
        timed("kv get, one key", tools.run, "get", one)
        timed("kv.get", tools.method, lambda kv: kv.get(one), "get", one)
        for options in LISTS:
            timed(f"kv get --prefix {options}", tools.run, "get", ALL, "--prefix", *options.split())
        words = "get", ALL, "--prefix"
        timed("kv.get_prefix", tools.method, lambda kv: kv.get_prefix(ALL, **long), *words)
        timed("kv watch --rev", tools.replay, first + 1, keys)
        timed("kv.watch, since", tools.method_replay, first + 1, keys)
        timed("kv put", tools.run, "put", "other", "1")
        timed("kv.put", tools.method, lambda kv: kv.put("other", "2"), "put", "other", "2")
        timed("kv del, one key", tools.run, "del", "other")
        page = "get", ALL, "--prefix", "--limit=500", f"--rev={loaded}"
        timed("kv get --prefix --limit 500 --rev", tools.run, *page)
        lease, pairs = tools.client.lease_grant(COMMAND_S), objects(keys, 2)
        leased = {key: pairs.pop(key) for key in list(pairs) if key.startswith(LEASED)}
        timed("kv.update, old keys", tools.update, pairs)
        timed("kv.update, with a lease", tools.update, leased, lease)
        timed("kv get --prefix --rev", tools.run, "get", ALL, "--prefix", f"--rev={loaded}")
        timed("compact", tools.compact, revision())
        timed("defrag all", side.defrag)
        file = Path(folder, "snapshot.db")
        timed("snapshot save", side.save_to, file)
        timed("snapshot status", side.inspect, file)
        words = "lease", "revoke", f"{lease:x}"
        timed("kv.revoke", tools.method, lambda kv: kv.revoke(lease, **long), *words)
        timed("kv del --prefix", tools.run, "del", f"{ALL}pods/", "--prefix")
        words = "del", ALL, "--prefix"
        timed("kv.delete, prefix", tools.method, lambda kv: kv.delete(prefix=ALL, **long), *words)
        results["elections", ""] = status_of(side.endpoints[0]).raftTerm - term
        tools.client.close()
        timed("snapshot restore", side.restore_from, file)
    return results


if __name__ == "__main__":
    sys.exit(compare(__doc__, measure, keys=1_000, rounds=3))
