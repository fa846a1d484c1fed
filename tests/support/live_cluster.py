"""A real cluster, started with the command line.

It has a supervisor, a zygote and nodes as processes, sockets in a runtime directory and LevelDB in
a data directory. `close` ends all its processes, and fails if one had to be killed.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from time import monotonic, sleep

import psutil

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import Event, NodeDocument, StatusDocument
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from conclave.transport.tls import ClientFiles
from tests.support.api_client import ApiClient
from tests.support.cluster_daemon import open_files
from tests.support.conclave_process import ConclaveHome
from tests.support.polling import pauses
from tests.support.ports import free_block
from tests.support.process_end import end_all

DEADLINE_S = 60.0
"""Only ends a hang: no test looks at how long anything took."""


@dataclass(frozen=True, order=True)
class Record:
    """All that a member knows about one key."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


class LiveCluster:
    """One cluster in a home of its own."""

    def __init__(self, directory: Path, name: str, size: int = 3) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.home = ConclaveHome(directory)
        self.name = name
        self.size = size
        self.runtime = self.home.runtime / "conclave" / name
        self.data = directory / "data" / "conclave" / name
        self.client = ClusterClient(name, socket=self.runtime / "ctl.sock")
        self.port_base = free_block(size)
        self._numbers = count(1)

    # Life.

    def up(self, *arguments: str) -> str:
        """Bring it up as a user does; returns what was printed.

        Ports that were free a moment ago may not be any more: the first time, others will do.
        """
        settled = (self.data / "ports.json").exists()
        ran = self.home(*self.up_command, *arguments)
        while not settled and ran.returncode == Exit.CONFLICT and "is already in use" in ran.stderr:
            self.port_base = free_block(self.size)
            ran = self.home(*self.up_command, *arguments)
        assert ran.returncode == Exit.DONE, f"{ran.stdout}{ran.stderr}"
        return ran.stdout

    @property
    def up_command(self) -> list[str]:
        """Ports are given, so that a cluster that is down for a moment finds its own free again."""
        return ["up", "-n", str(self.size), "-c", self.name, "--ports", str(self.port_base)]

    def down(self) -> None:
        leaks = self.shared_memory_files()
        self.client.down(timeout_ms=int(1e3 * DEADLINE_S))
        assert (left := self.processes()) == [], [each.cmdline() for each in left]
        assert not self.runtime.exists()
        assert leaks == []

    def close(self) -> None:
        """Leave nothing behind, whatever the test did.

        Raises:
            AssertionError: something was left behind and had to be removed by force.
        """
        try:
            if self.client_answers():
                self.down()
        finally:
            left = self.processes()
            end_all(left)
            shutil.rmtree(self.home.runtime, ignore_errors=True)
            shutil.rmtree(self.data, ignore_errors=True)
        assert left == [], f"left running: {left}"

    def heal(self) -> None:
        """Have all nodes run, agree and lead again, with nothing wrong."""
        self.client.heal()
        self.client.start(["all"])
        self.client.wait("ready")
        self.client.wait("converged")

    def client_answers(self) -> bool:
        try:
            self.client.ping()
        except ClusterError:
            return False
        return True

    # Processes.

    def processes(self) -> list[psutil.Process]:
        """Every living process that was started in this home, children of children included."""
        return processes_in(self.home.runtime)

    def pid(self, node: str) -> int:
        pid = self.node(node)["pid"]
        assert pid is not None, f"{node} does not run"
        return pid

    def shared_memory_files(self) -> list[str]:
        """What any process of the cluster has open or mapped under /dev/shm: it should be none."""
        found = []
        for process in self.processes():
            with suppress(FileNotFoundError, ProcessLookupError):
                maps = Path(f"/proc/{process.pid}/maps").read_text()
                found += [line for line in maps.splitlines() if "/dev/shm" in line]
                found += [path for path in open_files(process.pid).values() if "/dev/shm" in path]
        return found

    def settled_tables(self, node: str) -> list[Path]:
        """Wait until LevelDB has finished its compactions, which replace tables at any time."""
        deadline = monotonic() + DEADLINE_S
        sizes: dict[Path, int] = {}
        while True:
            assert monotonic() < deadline, f"LevelDB keeps compacting: {sizes}"
            before, sizes = sizes, sizes_in(self.data / node / "db", "*.ldb")
            files = psutil.Process(self.pid(node)).open_files()
            is_writing = any(each.path.endswith(".ldb") and each.mode != "r" for each in files)
            if sizes and sizes == before and not is_writing:
                return list(sizes)
            sleep(1)

    # The supervisor's word.

    def status(self) -> StatusDocument:
        return self.client.status()

    def node(self, name: str) -> NodeDocument:
        return self.client.node(name)

    @property
    def names(self) -> list[str]:
        return [f"n{number}" for number in range(1, self.size + 1)]

    @property
    def leader(self) -> str:
        """The leader. Waits for the end of an election, which load can cause at any time."""
        return self._await_leader(lambda status: True, "a leader")

    @property
    def followers(self) -> list[str]:
        leader = self.leader
        return [name for name in self.names if name != leader]

    @property
    def endpoints(self) -> list[str]:
        """host:port of every node, in node order."""
        return self.status()["endpoints"]

    def endpoint(self, node: str) -> str:
        return self.endpoints[self.names.index(node)]

    def port(self, node: str) -> int:
        return int(self.endpoint(node).rpartition(":")[2])

    def last_event(self) -> int:
        """`seq` of the newest event, to be given to `await_event`."""
        return max((event["seq"] for event in self.client.events()), default=0)

    def events(self, since: int, kind: str, node: str | None = None) -> list[Event]:
        """Events of a kind after `since`."""
        return [
            event
            for event in self.client.events(since=since)
            if event["type"] == kind and node in (None, event.get("node"))
        ]

    def await_event(self, since: int, kind: str, node: str | None = None) -> Event:
        """The first such event after `since`, as soon as there is one."""
        found: list[Event] = []

        def happened() -> bool:
            found.extend(self.events(since, kind, node))
            return bool(found)

        self.await_true(happened, f"{kind} {node or ''}")
        return found[0]

    def await_true(self, holds: Callable[[], bool], what: str) -> None:
        """Look after every event of the cluster, and often, until something holds."""
        for pause_s in pauses(DEADLINE_S):
            if holds():
                return
            with suppress(WaitTimeout):
                self.client.wait("event *", timeout_ms=int(1e3 * pause_s))
        assert holds(), f"timed out waiting for {what}\n{self.status()}"

    def new_leader(self, old: str) -> str:
        """Wait until another node leads and has committed a write."""
        return self._await_leader(
            lambda status: status["leader"] != old and status["state"] == "READY",
            f"a leader after {old}",
        )

    def _await_leader(self, fits: Callable[[StatusDocument], bool], what: str) -> str:
        """The leader in the first status that has one and fits."""
        found: list[str] = []

        def elected() -> bool:
            status = self.status()
            if status["leader"] is not None and fits(status):
                found.append(status["leader"])
            return bool(found)

        self.await_true(elected, what)
        return found[0]

    @property
    def tls(self) -> ClientFiles | None:
        """The TLS files for clients; None if TLS is off."""
        told = self.status()["tls"]
        if told is None:
            return None
        return ClientFiles(cacert=told["cacert"], cert=told["cert"] or "", key=told["key"] or "")

    # The nodes' word.

    def api(self, node: str) -> ApiClient:
        return self.api_at(self.endpoint(node))

    def api_at(self, endpoint: str) -> ApiClient:
        return ApiClient(endpoint.removeprefix("https://"), self.tls)

    def assert_serves(self, node: str) -> None:
        """A put and a get through one node, with the right result."""
        value = str(next(self._numbers)).encode()
        with self.api(node) as api:
            put = api.put(b"serves/" + node.encode(), value)
            (kv,) = api.get(b"serves/" + node.encode()).kvs
        assert (kv.value, kv.mod_revision) == (value, put.header.revision)

    def contents(self, node: str) -> list[Record]:
        """Every key as this node itself has it: a serializable read of its own state.

        A linearizable read before it makes sure that the node has applied all that was
        acknowledged.
        """
        return self.contents_at(self.endpoint(node))

    def contents_at(self, endpoint: str) -> list[Record]:
        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)
        with self.api_at(endpoint) as api:
            api.range(rpc.RangeRequest(key=b"barrier", count_only=True))
            return [
                Record(
                    kv.key,
                    kv.value,
                    kv.create_revision,
                    kv.mod_revision,
                    kv.version,
                    kv.lease,
                )
                for kv in api.range(everything).kvs
            ]

    def assert_equal_contents(self) -> list[Record]:
        first, *others = self.names
        expected = self.contents(first)
        for name in others:
            assert self.contents(name) == expected, f"{name} differs from {first}"
        return expected


@contextmanager
def running_cluster(
    directory: Path, name: str, size: int = 3, *arguments: str
) -> Iterator[LiveCluster]:
    cluster = LiveCluster(directory, name, size)
    try:
        cluster.up(*arguments)
        yield cluster
    finally:
        cluster.close()


def sizes_in(directory: Path, pattern: str = "*") -> dict[Path, int]:
    """The sizes of files of a running node, which may delete any of them meanwhile."""
    sizes = {}
    for path in directory.glob(pattern):
        with suppress(FileNotFoundError):
            sizes[path] = path.stat().st_size
    return sizes


def processes_in(runtime: Path) -> list[psutil.Process]:
    """Every living process that was started with a runtime directory."""
    mark = f"XDG_RUNTIME_DIR={runtime}".encode()
    return [process for process in psutil.process_iter() if mark in environment_of(process)]


def environment_of(process: psutil.Process) -> list[bytes]:
    """The initial environment of a process; empty if it has ended or belongs to another user."""
    try:
        return Path(f"/proc/{process.pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return []
