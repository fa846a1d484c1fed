"""The cluster of a case, with `--auto-repair`: a local one, or a connected etcd on loopback."""

from __future__ import annotations

import os
import random
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from conclave.cluster.host.event import read_events
from conclave.node.client.etcd_client import EtcdClient
from tests.sequences.blind.cluster import SMALL_QUOTA_BYTES
from tests.sequences.repairs.plan import OF_SPACE, Case
from tests.support.conclave_process import ConclaveHome
from tests.support.loopback_etcd import LoopbackEtcd
from tests.support.staging import runs, wait

NAME = "prod"


class Cluster:
    """It asks the supervisor only for what a user's monitoring would read."""

    def __init__(self, home: ConclaveHome, engine: str, etcd: LoopbackEtcd | None) -> None:
        self.home = home
        self.engine = engine
        self.client = home.client(NAME)
        self._etcd = etcd
        status = self.client.status()
        self._directory = Path(status["directory"])
        self.first_ids = {node["id"] for node in status["nodes"]}
        self.endpoints = {node["name"]: f"http://{node['client']}" for node in status["nodes"]}

    def at(self, *names: str, timeout_s: float = 30.0) -> EtcdClient:
        return EtcdClient([self.endpoints[e] for e in names or self.endpoints], timeout_s=timeout_s)

    def pid(self, name: str) -> int:
        return self._etcd.pid(name) if self._etcd else self.client.node(name)["pid"]

    def store(self, name: str) -> Path:
        return self._etcd.data_dir(name) if self._etcd else self._directory / name / "db"

    def events(self, prefix: str) -> list[dict]:
        found = read_events(self._directory / "events.jsonl")
        return [each for each in found if each["type"].startswith(prefix)]

    def log(self) -> str:
        return (self._directory / "supervisor.log").read_text()

    def restart_supervisor(self) -> None:
        """Do what a unit with `Restart=on-failure` does after a crash."""
        status = self.client.status()
        pids = [status["supervisor"]["pid"], *(e["pid"] for e in status["nodes"] if e["pid"])]
        os.kill(pids[0], signal.SIGKILL)
        wait(lambda: not any(map(runs, pids)), "the nodes outlive their supervisor")
        wait(lambda: self.home("up", "-c", NAME).returncode == 0, "it does not start again")


@contextmanager
def started(case: Case, home: ConclaveHome, program: str) -> Iterator[Cluster]:
    is_small = not OF_SPACE.isdisjoint(case.methods)
    flags = [f"--quota-backend-bytes={SMALL_QUOTA_BYTES}"] * is_small
    try:
        if case.cluster == "connected":
            folder = home.directory / "etcd"
            with LoopbackEtcd(folder, case.members, flags=flags, program=program) as etcd:
                try:
                    file = f"--target={etcd.target_file()}"
                    home.done("connect", NAME, file, "--allow-maintenance", "--auto-repair")
                    yield Cluster(home, "etcd", etcd)
                finally:
                    home("down", "-c", NAME)  # or it would start the members again
        else:
            flags += [f"--etcd={program}"] * bool(program and case.cluster == "etcd")
            _up(home, str(case.members), f"--engine={case.cluster}", "--auto-repair", *flags)
            yield Cluster(home, case.cluster, None)
    finally:
        with suppress(OSError):
            home("down", "--all", "--wipe", "--yes", "--timeout=0.1s")


def _up(home: ConclaveHome, *options: str) -> None:
    """With the usual ports, another cluster could take those of a killed supervisor."""
    for _ in range(3):
        up = home("up", "-c", NAME, f"--ports={random.randrange(12_000, 30_000)}", *options)
        if up.returncode == 0:
            return
    raise AssertionError(up.stderr)
