"""Three members whose leader a test can kill: conclave's nodes or a real etcd."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from time import sleep

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from tests.support.etcd_cluster import EtcdCluster
from tests.support.live_cluster import DEADLINE_S, LiveCluster
from tests.support.polling import pauses


class JudgedServer:
    """Members are numbered from 0. `kill` ends one without notice, `start` starts it again."""

    def __init__(
        self,
        name: str,
        endpoints: list[str],
        kill: Callable[[int], object],
        start: Callable[[int], object],
    ) -> None:
        self.name = name
        self.endpoints = endpoints
        self._kill = kill
        self._start = start
        self._dead: list[int] = []

    @classmethod
    def of_conclave(cls, cluster: LiveCluster) -> JudgedServer:
        names, client = cluster.names, cluster.client
        return cls(
            "conclave",
            cluster.endpoints,
            lambda member: client.kill([names[member]]),
            lambda member: client.start([names[member]]),
        )

    @classmethod
    def of_etcd(cls, cluster: EtcdCluster) -> JudgedServer:
        return cls("etcd", cluster.endpoints, cluster.kill, cluster.start)

    def leader(self) -> int:
        """The number of the leader, as soon as one of the members leads."""
        for pause_s in pauses(DEADLINE_S):
            for member, endpoint in enumerate(self.endpoints):
                with suppress(ClientError), EtcdClient([endpoint], timeout_s=1.0) as client:
                    status = client.status()
                    if status.leader == status.header.member_id:
                        return member
            sleep(pause_s)
        raise AssertionError("no member leads")

    def kill(self, *members: int) -> None:
        for member in members:
            self._kill(member)
            self._dead.append(member)

    def kill_leader(self) -> list[str]:
        """Kill the leader and return the endpoints of the others.

        etcd loses requests during an election, so this waits there until it is over.
        """
        self.kill(self.leader())
        survivors = [end for n, end in enumerate(self.endpoints) if n not in self._dead]
        if self.name == "etcd":
            for endpoint in survivors:
                await_reads(endpoint)
        return survivors

    def kill_majority(self) -> str:
        """Kill the leader and another member. Returns the endpoint of the third."""
        leader = self.leader()
        survivor, other = (n for n in range(3) if n != leader)
        self.kill(leader, other)
        return self.endpoints[survivor]

    def heal(self) -> None:
        """Start all killed members and wait until every member answers."""
        while self._dead:
            self._start(self._dead.pop())
        for endpoint in self.endpoints:
            await_reads(endpoint)


def await_reads(endpoint: str) -> None:
    """Wait until a member answers a linearizable read."""
    for pause_s in pauses(DEADLINE_S):
        with suppress(ClientError), EtcdClient([endpoint], timeout_s=1.0) as client:
            client.range(rpc.RangeRequest(key=b"absent"))
            return
        sleep(pause_s)
    raise AssertionError(f"{endpoint} does not serve")
