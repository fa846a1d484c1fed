"""A small program for the supervisor to run: it speaks the report protocol, without etcd or Raft.

The "leader" is the process that holds a lock in the run directory, and writes its term and ID into
that file. A "write" is a byte that the client port returns. The file `orders` beside the data
directory changes its behaviour: "refuse" (quarantined, exit 71), "crash" (exit 1), "late" (serves
after LATE_S), "stubborn" (ignores SIGTERM), "nameless" (publishes its name only when the file has
changed), "picky" (exit 1 unless `max_txn_ops` has its default). After SIGUSR1 it reports that it
stepped down, and no longer updates its status page.
"""

from __future__ import annotations

import fcntl
import json
import os
import select
import signal
import socket
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import msgspec

from conclave.cluster.management.program import NODE
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.operations.member_client import Members
from conclave.cluster.process.child_main import Descriptor, leave_parents
from conclave.node.config import Limits, NodeConfig
from conclave.node.metrics.status_page import NodeStatus, StatusPage
from conclave.node.raft.ready import Role

TURN_S = 0.005
REFUSAL_S = 1.0
LATE_S = 0.5


class Child:
    """One tiny node."""

    def __init__(self, config: NodeConfig, lifeline: int, report: int) -> None:
        self.config = config
        self.lifeline = lifeline
        self.report_fd = report
        self.term = 0
        self.leads = False
        self.stopping = False
        self.silent = False
        self.lock = os.open(Path(config.run_directory, "lead"), os.O_RDWR | os.O_CREAT)
        self.page = StatusPage(config.page_path)
        self.port = socket.socket()
        for option in (socket.SO_REUSEADDR, socket.SO_REUSEPORT):
            self.port.setsockopt(socket.SOL_SOCKET, option, 1)

    def run(self) -> None:
        """Serve until SIGTERM, SIGINT or the end of the lifeline."""
        self.port.bind((self.config.spec.client_host, self.config.spec.client_port))
        self.port.listen()
        signal.signal(signal.SIGTERM, self.stop)
        signal.signal(signal.SIGINT, self.stop)
        signal.signal(signal.SIGUSR1, self.step_down)
        self.report("serving", pid=os.getpid(), bootstrap=self.config.bootstrap)
        published = False
        while not self.stopping:
            if not published and orders(self.config) != "nameless":
                published = True
                self.report("published")
            self.campaign()
            self.publish()
            port = self.port.fileno()
            ready, _, _ = select.select([self.lifeline, port], [], [], TURN_S)
            if self.lifeline in ready and not os.read(self.lifeline, 64):
                os._exit(143)
            if port in ready:
                client, _ = self.port.accept()
                client.sendall(client.recv(1))
                client.close()

    def stop(self, *_: object) -> None:
        self.stopping = orders(self.config) != "stubborn"

    def step_down(self, *_: object) -> None:
        self.silent = True
        self.report("raft.stepdown", term=self.term)

    def campaign(self) -> None:
        if self.leads:
            return
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        self.term = int(os.pread(self.lock, 20, 0) or b"0") + 1
        os.pwrite(self.lock, b"%20d%20d" % (self.term, self.config.member_id), 0)
        self.leads = True
        self.report("leader.elected", term=self.term)

    def publish(self) -> None:
        if self.silent:
            return
        now_ns = time.monotonic_ns()
        leader = int(os.pread(self.lock, 20, 20) or b"0")
        self.page.publish(
            NodeStatus(
                pid=os.getpid(),
                member_id=self.config.member_id,
                incarnation=1,
                started_at_ns=now_ns,
                updated_at_ns=now_ns,
                role=Role.LEADER if self.leads else Role.FOLLOWER,
                term=self.term,
                leader=leader,
                commit=7,
                applied=7,
            )
        )
        for peer in self.config.members:
            if peer.id != self.config.member_id and self.leads:
                self.page.answered(peer.id, now_ns, 300_000)
            elif peer.id not in (self.config.member_id, leader):
                self.page.reached(peer.id, now_ns)
        if leader and not self.leads:
            self.page.heard(leader, now_ns)

    def report(self, event: str, **facts: object) -> None:
        os.write(self.report_fd, json.dumps({"event": event, **facts}).encode() + b"\n")


def orders(config: NodeConfig) -> str:
    path = Path(config.data_directory).with_name("orders")
    return path.read_text() if path.exists() else ""


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    config = msgspec.msgpack.decode(payload, type=NodeConfig)
    leave_parents(f"tiny-{config.spec.name}", config.log_path, lifeline, report)
    code = 0
    match orders(config):
        case "refuse":
            line = {"event": "quarantined", "reason": "the disk is behind its mark"}
            os.write(report.fileno(), json.dumps(line).encode() + b"\n")
            code = 71
        case "crash":
            code = 1
        case "picky" if config.limits.max_txn_ops != Limits().max_txn_ops:
            os.write(1, b"only the usual max_txn_ops\n")
            code = 1
        case order:
            if order == "late":
                time.sleep(LATE_S)
            os.write(1, b"serves\n")
            Child(config, lifeline.fileno(), report.fileno()).run()
    os._exit(code)


class TinyMembers(Members):
    """The client for tiny nodes, which have no other requests."""

    def commit_write(self, endpoint: str) -> None:
        host, _, port = endpoint.partition(":")
        try:
            with socket.create_connection((host, int(port)), timeout=1) as client:
                client.sendall(b"w")
                echoed = client.recv(1)
        except OSError as error:
            raise ClusterError(str(error)) from error
        if echoed != b"w":
            raise ClusterError("no echo")

    def confirms_leader(self, endpoint: str, timeout_s: float) -> bool:
        """These nodes have no links that could be cut."""
        return True

    def move_leader(self, endpoint: str, member_id: int, timeout_s: float) -> None:
        raise ClusterError(f"{endpoint} cannot hand over to {member_id:x} within {timeout_s:g} s")

    def learners(
        self, endpoints: Sequence[str], timeout_s: float, *, local: bool = False
    ) -> dict[int, bool]:
        """Refuse after a while, in which a test can act before a start is complete."""
        time.sleep(REFUSAL_S)
        raise ClusterError("tiny nodes have no members")


TINY = replace(NODE, enter=enter, members=TinyMembers)
