"""Runs members as real processes without a supervisor. The test reads their reports and status
pages, and publishes their faults.

with RealMembers(directory) as members:
    members.start()
    members.post(LinkFault(id=1, sender=1, to=2, impairment=Impairment(blocked=True)))
"""

from __future__ import annotations

import json
import os
import select
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Self

import msgspec

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.config import MemberSpec, NodeConfig, Ticks
from conclave.node.faults.schema import AnyFault, encode_faults
from conclave.node.metrics.status_page import NodeStatus, StatusPageReader, create_page
from conclave.node.raft.ready import Role
from conclave.transport.shared_memory.document import DocumentWriter, create_document

ROOT = Path(__file__).parents[2]
DEADLINE_SECONDS = 90.0
"""Only ends a hang: no test looks at how long anything took."""
CHILD = """
import sys, msgspec
from conclave.node.__main__ import run
from conclave.node.config import NodeConfig
config = msgspec.json.decode(sys.argv[1], type=NodeConfig)
run(config, int(sys.argv[2]), int(sys.argv[3]))
"""


class Child:
    """One life of a member, with the supervisor's ends of its two pipes."""

    def __init__(self, config: NodeConfig) -> None:
        lifeline, self.lifeline = os.pipe()
        self.report, report = os.pipe()
        words = [msgspec.json.encode(config).decode(), str(lifeline), str(report)]
        self.process = subprocess.Popen(
            [sys.executable, "-c", CHILD, *words],
            cwd=ROOT,
            pass_fds=(lifeline, report),
            stderr=subprocess.DEVNULL,
        )
        os.close(lifeline)
        os.close(report)
        self._heard = b""

    def wait_for(self, event: str) -> dict[str, object]:
        deadline = time.monotonic() + DEADLINE_SECONDS
        while True:
            line, newline, rest = self._heard.partition(b"\n")
            if newline:
                self._heard = rest
                told: dict[str, object] = json.loads(line)
                if told["event"] == event:
                    return told
                continue
            left = deadline - time.monotonic()
            ready, _, _ = select.select([self.report], [], [], max(0.0, left))
            data = os.read(self.report, 65_536) if ready else b""
            assert data, f"no {event}"
            self._heard += data

    def serving(self) -> EtcdClient:
        port = self.wait_for("serving")["client_port"]
        return EtcdClient([f"127.0.0.1:{port}"], timeout_s=DEADLINE_SECONDS)

    def ended(self) -> int:
        return self.process.wait(DEADLINE_SECONDS)

    def end(self) -> None:
        for fd in (self.lifeline, self.report):
            os.close(fd)
        self.process.kill()
        self.process.wait()


class RealMembers:
    """Members 1 to n of one cluster, and the shared document with their faults."""

    def __init__(self, directory: Path, size: int = 3, **settings: object) -> None:
        """Lay the cluster out; `settings` are of every `NodeConfig`."""
        self.run = tempfile.mkdtemp(prefix="cn-", dir="/tmp")
        self.children: dict[int, Child] = {}
        self.ports: dict[int, int] = {}
        ids = range(1, size + 1)
        for member in ids:
            (directory / f"n{member}").mkdir(parents=True)
            create_page(str(directory / f"n{member}" / "page"))
        create_document(str(directory / "board"))
        self._board = DocumentWriter(str(directory / "board"))
        specs = tuple(
            MemberSpec(
                id=member,
                name=f"n{member}",
                client_host="127.0.0.1",
                client_port=0,
            )
            for member in ids
        )
        self.configs = {
            member: msgspec.structs.replace(
                NodeConfig(
                    cluster_id=1,
                    member_id=member,
                    members=specs,
                    data_directory=str(directory / f"n{member}" / "db"),
                    run_directory=self.run,
                    page_path=str(directory / f"n{member}" / "page"),
                    faults_path=str(directory / "board"),
                    bootstrap=True,
                    campaign_first=member == 1,
                    ticks=Ticks(tick_ms=10, heartbeat=4, election=60),
                ),
                **settings,
            )
            for member in ids
        }
        self.pages = {
            member: StatusPageReader(config.page_path) for member, config in self.configs.items()
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for child in self.children.values():
            child.end()
        self._board.close()
        shutil.rmtree(self.run)

    def start(self, *members: int) -> None:
        """Start members, by default all, and wait until they serve."""
        for member in members or self.configs:
            if member in self.children:
                self.children[member].end()
            self.children[member] = Child(self.configs[member])
            self.configs[member] = msgspec.structs.replace(
                self.configs[member], bootstrap=False, campaign_first=False
            )
        for member in members or self.configs:
            told = self.children[member].wait_for("serving")["client_port"]
            assert isinstance(told, int)
            self.ports[member] = told

    def post(self, *faults: AnyFault) -> None:
        self._board.post(encode_faults(faults))

    def client(self, member: int, timeout_s: float = DEADLINE_SECONDS) -> EtcdClient:
        return EtcdClient([f"127.0.0.1:{self.ports[member]}"], timeout_s=timeout_s)

    def status(self, member: int) -> NodeStatus:
        status = self.pages[member].status()
        assert status is not None
        return status

    def leader(self, *among: int) -> int:
        """The leader, once all of `among` (default: all members) agree on it."""
        members = among or tuple(self.configs)

        def agreed() -> bool:
            statuses = [self.status(member) for member in members]
            leaders = [status.member_id for status in statuses if status.role == Role.LEADER]
            return {status.leader for status in statuses} == set(leaders)

        until(agreed, "one leader")
        return self.status(members[0]).leader


def until(holds: Callable[[], object], what: str) -> None:
    """Look until something holds; only a hang reaches the deadline."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"did not come about: {what}"
        time.sleep(0.005)
