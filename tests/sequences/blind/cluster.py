"""The cluster of a case: a local one, or one on test hosts. Both sync to the real disk."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from tests.sequences.blind.plan import ON_HOSTS, Case
from tests.support.conclave_process import ConclaveHome
from tests.support.staging import Staging

NAME = "blind"
SMALL_QUOTA_BYTES = 16 << 20


@dataclass(frozen=True)
class Cluster:
    home: ConclaveHome
    engine: str
    endpoints: dict[str, str]
    """By the name of the member. The leader is first."""
    pids: dict[str, int]
    start: Callable[[str], object]
    """Starts a member that has exited."""
    hosts: Staging | None = None


@contextmanager
def started(case: Case, home: ConclaveHome, etcd: str) -> Iterator[Cluster]:
    """`etcd` is the path of the program; "" = search for it."""
    is_small = any(fault.cause == "space" for fault in case.faults)
    flags = [f"--quota-backend-bytes={SMALL_QUOTA_BYTES}"] * is_small
    try:
        if case.methods & ON_HOSTS:
            folder = home.directory / "hosts"
            with Staging(folder, case.members, flags=flags, program=etcd, ssh=False) as hosts:
                endpoints = {name: hosts.endpoint(name) for name in hosts.names}
                pids = {name: hosts.pid(name) for name in hosts.names}
                endpoints = _leader_first(endpoints, hosts.leader())
                start = partial(hosts.run, action="start")
                yield Cluster(home, case.engine, endpoints, pids, start, hosts)
        else:
            flags += [f"--etcd={etcd}"] * bool(etcd and case.engine == "etcd")
            yield _local(home, case.engine, str(case.members), *flags)
    finally:
        home("down", "--all", "--wipe", "--yes", "--timeout=0.1s")


def _local(home: ConclaveHome, engine: str, *options: str) -> Cluster:
    # With the usual ports, another cluster could take the port of a killed member.
    for _ in range(3):
        ports = f"--ports={random.randrange(12_000, 30_000)}"
        up = home("up", "-c", NAME, f"--engine={engine}", ports, *options)
        if up.returncode == 0:
            break
    assert up.returncode == 0, up.stderr
    client = home.client(NAME)
    status = client.status()
    endpoints = {node["name"]: f"http://{node['client']}" for node in status["nodes"]}
    pids = {node["name"]: node["pid"] for node in status["nodes"]}
    endpoints = _leader_first(endpoints, status["leader"])
    return Cluster(home, engine, endpoints, pids, partial(home.done, "-c", NAME, "start"))


def _leader_first(endpoints: dict[str, str], leader: str | None) -> dict[str, str]:
    assert leader, "the cluster has no leader"
    return {leader: endpoints[leader]} | endpoints
