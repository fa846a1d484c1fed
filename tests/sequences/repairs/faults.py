"""Causes real faults, without conclave: by signals, files, clients, strace or cgroups."""

from __future__ import annotations

import os
import random
import shutil
import signal
import time
from contextlib import AbstractContextManager, suppress
from pathlib import Path

import psutil

from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from conclave.store.leveldb import plyvel
from tests.sequences.blind import cgroup
from tests.sequences.blind.cluster import SMALL_QUOTA_BYTES
from tests.sequences.blind.faults import SIZE_LAG_S, delayed_syncs, stopped_in_cycles
from tests.sequences.repairs.cluster import Cluster
from tests.support.staging import runs, wait

RIGHT, WRONG = b"value-is-right", b"value-is-WRONG"
SIGNALS = {"terminate": signal.SIGTERM, "abort": signal.SIGABRT}
VALUE_BYTES = 100_000


def hit_members(cluster: Cluster, methods: dict[str, str], chance: random.Random) -> None:
    """End the process of each member, and then do its method's harm to its store."""
    pids = {name: cluster.pid(name) for name in methods}
    for name, method in methods.items():
        # A node that stops writes its state. After a kill, it would apply its log again.
        gently = method == "alter" and cluster.engine == "conclave"
        os.kill(pids[name], signal.SIGTERM if gently else SIGNALS.get(method, signal.SIGKILL))
    for name, method in methods.items():
        wait(lambda name=name: not runs(pids[name]), f"{name} does not exit")
        store = cluster.store(name)
        if method.startswith("lose"):
            shutil.rmtree(store)
        elif method == "damage":
            _damage(store, cluster.engine, chance)
        elif method == "alter":
            _alter(store, cluster.engine)


def _damage(store: Path, engine: str, chance: random.Random) -> None:
    if engine == "conclave":
        files = [store / "CURRENT", *store.glob("MANIFEST-*")]
    else:
        files = [store / "member/snap/db", min(store.glob("member/wal/*.wal"))]
    with open(file := chance.choice(files), "r+b") as content:
        if file.name == "db" and chance.random() < 0.5:
            content.truncate(4 * 4096)
            return
        if file.suffix == ".wal":
            # Its first records name the member. On a busy machine, few others follow them.
            written = len(content.read(4_000).rstrip(b"\0"))
            content.seek(written // 2)
        content.write(chance.randbytes(64 if file.suffix == ".wal" else 8192))


def _alter(store: Path, engine: str) -> None:
    """Change a value in the state, and leave all checksums of the files right."""
    if engine == "etcd":
        file = store / "member/snap/db"
        content = file.read_bytes()
        assert RIGHT in content
        file.write_bytes(content.replace(RIGHT, WRONG))
        return
    with plyvel.DB(str(store)) as database:
        found = [(k, value) for k, value in database if k.endswith(b"/secret") and RIGHT in value]
        assert found
        for key, value in found:
            database.put(key, value.replace(RIGHT, WRONG))


def fill(cluster: Cluster, method: str) -> None:
    """Fill the database to its quota, or to 85 % of it. The supervisor may act meanwhile."""
    goal_bytes = SMALL_QUOTA_BYTES * (0.85 if method == "history-nearly" else 1.1)
    keys_max, written = 4 if method.startswith("history") else SMALL_QUOTA_BYTES, 0
    with cluster.at() as client:
        with suppress(CallFailed):
            while (size_bytes := client.status().dbSize) < goal_bytes:
                for _ in range(2 + int((goal_bytes - size_bytes) / VALUE_BYTES / 1.3)):
                    key, written = b"/filler/%d" % (written % keys_max), written + 1
                    client.put(rpc.PutRequest(key=key, value=random.randbytes(VALUE_BYTES)))
                time.sleep(SIZE_LAG_S[cluster.engine])
        assert client.status().dbSize > 0.8 * SMALL_QUOTA_BYTES or client.alarms()
        if method == "free-pages":
            request = rpc.DeleteRangeRequest(key=b"/filler/", range_end=b"/filler0")
            client.compact(client.delete_range(request).header.revision)


def slow_down(pid: int, method: str, chance: random.Random) -> AbstractContextManager[None]:
    if method == "slow-disk":
        return delayed_syncs(pid, chance.choice((60, 120, 250)))
    if method == "cpu-limit":
        return cgroup.limited(pid, max(1.0, 0.7 * psutil.Process(pid).cpu_percent(interval=2.0)))
    return stopped_in_cycles(pid, period_s=0.2, stopped_percent=chance.choice((60, 80)))
