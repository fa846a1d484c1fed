"""The two *sides* of a comparison, behind one interface: a conclave cluster and a real etcd.

Both have the same number of members on loopback, new directories on the same file system, and their
own default settings. The same client measures them.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import ClassVar, Final, NamedTuple, Self

import psutil

from conclave.cluster.client.client import ClusterClient
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.api.cluster import Cluster
from conclave.tools.bench.errors import BenchFailed
from tests.support.etcd_cluster import EtcdCluster

NODES: Final = 3
_SERVING_SECONDS_MAX: Final = 30.0
_NUMBERS: Final = count(1)
_DOWN_MS: Final = 60_000
"""Time limit of `down`. After ten minutes of writes, gigabytes have to be deleted."""
_TRY_SECONDS: Final = 0.1
"""Time limit of one write during an election. etcd answers some of them only after 7 s."""


class Cost(NamedTuple):
    """What all members have used since they started."""

    cpu_s: float
    written_bytes: int
    """Bytes written to disk."""


class Side(AbstractContextManager["Side"]):
    """A running cluster. Entering the context starts it, and leaving deletes it."""

    name: ClassVar[str]
    start_s = 0.0
    """Time from the start command to the first committed write."""
    endpoints: tuple[str, ...] = ()
    """host:port of each member."""

    def pids(self) -> list[int]:
        """Return the processes of the members."""
        raise NotImplementedError

    def processes(self) -> list[int]:
        """Return all processes of the cluster, also those that are no members."""
        return self.pids()

    def kill(self, member: int) -> None:
        """Kill a member."""
        raise NotImplementedError

    def start(self, member: int) -> None:
        """Start a member again, without waiting."""
        raise NotImplementedError

    def save(self) -> None:
        """Save the state of the cluster."""
        raise NotImplementedError

    def restore(self) -> None:
        """Return to the saved state; returns when a write is committed."""
        raise NotImplementedError

    def memory_bytes(self) -> list[int]:
        """Return the resident memory of each member."""
        return [psutil.Process(pid).memory_info().rss for pid in self.pids()]

    def cost(self) -> Cost:
        """Return processor time and disk writes so far."""
        processes = [psutil.Process(pid) for pid in self.pids()]
        times = [process.cpu_times() for process in processes]
        written = sum(process.io_counters().write_bytes for process in processes)
        return Cost(sum(time.user + time.system for time in times), written)

    def restart_member(self) -> float:
        """Kill the last member and start it again. Return the seconds until it reports a leader."""
        last = len(self.endpoints) - 1
        self.kill(last)
        began = time.perf_counter()
        self.start(last)
        self._await_leader(last)
        return time.perf_counter() - began

    def fail_over(self) -> float:
        """Kill the leader. Return the seconds until another member has committed a write."""
        leader = self._leader()
        others = [one for one in self.endpoints if one != self.endpoints[leader]]
        request = rpc.PutRequest(key=b"failover", value=b"")
        began = time.perf_counter()
        self.kill(leader)
        until = began + _SERVING_SECONDS_MAX
        while time.perf_counter() < until:
            with suppress(ClientError), EtcdClient(others, timeout_s=_TRY_SECONDS) as client:
                client.put(request)
                break
        else:
            raise BenchFailed(f"{self.name} has no leader")
        took = time.perf_counter() - began
        self.start(leader)
        self._await_leader(leader)
        return took

    def _leader(self) -> int:
        for number, endpoint in enumerate(self.endpoints):
            with EtcdClient([endpoint]) as client:
                status = client.status()
            if status.leader == status.header.member_id:
                return number
        raise BenchFailed(f"{self.name} has no leader")

    def _await_leader(self, member: int) -> None:
        """Wait until this member reports a leader."""
        until = time.perf_counter() + _SERVING_SECONDS_MAX
        endpoint = self.endpoints[member]
        while time.perf_counter() < until:
            with suppress(ClientError), EtcdClient([endpoint], timeout_s=1.0) as client:
                if client.status().leader:
                    return
            time.sleep(0.001)
        raise BenchFailed(f"{endpoint} is not serving")


class EtcdSide(Side):
    """A real etcd cluster. Without flags, it has etcd's defaults."""

    name = "etcd"

    def __init__(self, flags: Sequence[str] = (), nodes: int = NODES, binary: str = "") -> None:
        """See `EtcdCluster`."""
        self._new = partial(EtcdCluster, size=nodes, flags=flags, binary=binary)

    def __enter__(self) -> Self:
        """Start the cluster, and wait for a committed write."""
        self._directory = tempfile.TemporaryDirectory(prefix="bench-etcd-")
        self._cluster = self._new(Path(self._directory.name))
        self._snapshot = Path(self._directory.name, "snapshot.db")
        began = time.perf_counter()
        self._cluster.__enter__()
        self.start_s = time.perf_counter() - began
        self.endpoints = tuple(self._cluster.endpoints)
        return self

    def __exit__(self, *_: object) -> None:
        """Kill the members, and delete the data."""
        self._cluster.stop()
        self._directory.cleanup()

    def pids(self) -> list[int]:
        """Return the processes of the members."""
        return self._cluster.pids

    def kill(self, member: int) -> None:
        """Kill a member."""
        self._cluster.kill(member)

    def start(self, member: int) -> None:
        """Start a member again."""
        self._cluster.start(member)

    def save(self) -> None:
        """Save a snapshot."""
        self._cluster.save(self._snapshot)

    def restore(self) -> None:
        """Restore all members from the snapshot."""
        self._cluster.restore(self._snapshot)


class ConclaveSide(Side):
    """A cluster started by `conclave up`."""

    name = "conclave"

    def __init__(self, nodes: int = NODES, options: Sequence[str] = ()) -> None:
        """`options` are those of `conclave up`."""
        self._nodes = nodes
        self._options = options
        self._cluster = f"bench-{os.getpid()}-{next(_NUMBERS)}"
        self.client = ClusterClient(self._cluster)

    def __enter__(self) -> Self:
        """Run `conclave up`, which returns when a write is committed.

        Raises:
            BenchFailed: the cluster did not start.
        """
        command = [sys.executable, "-m", "conclave.tools.cli", "-c", self._cluster]
        began = time.perf_counter()
        done = subprocess.run(
            [*command, "up", "--nodes", str(self._nodes), "--ephemeral", *self._options],
            capture_output=True,
            text=True,
        )
        self.start_s = time.perf_counter() - began
        if done.returncode != 0:
            raise BenchFailed(f"conclave up: {done.stderr}")
        self.endpoints = tuple(self.client.status()["endpoints"])
        return self

    def __exit__(self, *_: object) -> None:
        """Run `conclave down`, which also deletes the data."""
        self.client.down(timeout_ms=_DOWN_MS)

    def pids(self) -> list[int]:
        """Return the processes of the members."""
        return [node["pid"] for node in self.client.status()["nodes"] if node["pid"]]

    def processes(self) -> list[int]:
        """Return the supervisor, and everything that it has started."""
        supervisor = psutil.Process(self.client.status()["supervisor"]["pid"])
        return [supervisor.pid, *(child.pid for child in supervisor.children(recursive=True))]

    def kill(self, member: int) -> None:
        """Kill a member."""
        self.client.kill([f"n{member + 1}"])

    def start(self, member: int) -> None:
        """Start a member again."""
        self.client.start([f"n{member + 1}"], wait=False)

    def save(self) -> None:
        """Save the state, as `Cluster.save` does."""
        self.client.save("bench")

    def restore(self) -> None:
        """Return to the saved state, as `Cluster.restore` does."""
        self.client.restore("bench")


class ProgramSide(ConclaveSide):
    """A cluster started by this process, as the pytest fixtures do."""

    def __enter__(self) -> Self:
        """Start an ephemeral cluster, which does not sync."""
        began = time.perf_counter()
        cluster = Cluster.up(self._nodes, ephemeral=True, ready_timeout=_SERVING_SECONDS_MAX)
        self.start_s = time.perf_counter() - began
        self.client = cluster.client
        self.endpoints = tuple(cluster.endpoints)
        return self
