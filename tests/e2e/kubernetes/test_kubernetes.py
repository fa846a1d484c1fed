"""The requests of a kube-apiserver, on conclave and on a real etcd.

Each request is also sent directly after the leader was killed, before an election.
"""

from __future__ import annotations

from itertools import count

import grpc  # type: ignore[import-untyped]
import pytest

from conclave.node.proto import rpc
from tests.e2e.kubernetes.kubernetes_shapes import SHAPES, Shape
from tests.support.api_client import Failed
from tests.support.judged_server import JudgedServer
from tests.support.kubernetes import KubernetesStore

pytestmark = pytest.mark.e2e

NO_LEADER = Failed(14, "etcdserver: no leader")
each_shape = pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.__name__)
numbers = count(1)


@pytest.fixture
def resource() -> bytes:
    return b"/registry/kind%d/" % next(numbers)


@each_shape
def test_shape(server: JudgedServer, resource: bytes, shape: Shape) -> None:
    with KubernetesStore(server.endpoints[next(numbers) % 3]) as store:
        shape(store, resource)


@pytest.mark.long
@each_shape
def test_shape_right_after_the_leader_was_killed(
    server: JudgedServer, resource: bytes, shape: Shape
) -> None:
    survivors = server.kill_leader()

    with KubernetesStore(survivors[next(numbers) % 2]) as store:
        shape(store, resource)

    server.heal()


def test_requests_that_need_a_leader_fail_without_one(
    server: JudgedServer, resource: bytes
) -> None:
    """The watch ends and the list fails at once, instead of waiting for a leader."""
    list_all = rpc.RangeRequest(key=resource, range_end=resource + b"\xff", limit=10_000)
    survivor = server.endpoints[0]
    with KubernetesStore(survivor) as store:
        start = store.revision(resource) + 1
    survivor = server.kill_majority()

    with KubernetesStore(survivor) as store:
        with pytest.raises(grpc.RpcError) as ended, store.watch(resource, start) as watch:
            watch.next()
        refused = store.refused("KV/Range", list_all, leader=True)

    server.heal()
    assert (ended.value.code().value[0], ended.value.details()) == (14, NO_LEADER.text)
    assert refused == NO_LEADER
    with KubernetesStore(survivor) as store:
        assert store.range(list_all, leader=True).count == 0
