"""The supervisor starts the proxy when it is needed, and keeps its ports in step with the nodes."""

import os
import signal
import sys
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.trace_file import read_trace
from conclave.cluster.model.errors import BadRequest, Conflict, NoSuchNode
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.traffic.call import Message
from conclave.cluster.traffic.writes.etcd import PUT, content_of
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.cluster.traffic.test_connection import accepts, wait_until
from tests.support import explored_program
from tests.support.proxy import DEADLINE_S

pytestmark = pytest.mark.e2e

PROGRAM = (sys.executable, explored_program.__file__)


@pytest.fixture
def cluster(clusters):
    with Cluster.up(nodes=1, ephemeral=True) as made:
        yield made


@pytest.fixture
def supervisor(cluster):
    return ClusterClient(cluster.status()["cluster"])


def open_tap(supervisor):
    return supervisor.trace_open("app")["variables"]["ETCDCTL_ENDPOINTS"].split(",")


def put(endpoint, key):
    with EtcdClient([endpoint], timeout_s=DEADLINE_S) as client:
        client.put(rpc.PutRequest(key=key))


def records(supervisor):
    return read_trace(Path(supervisor.traces(["app"])["paths"]["app"]))


def keys_put(supervisor):
    return [(each.member, each.key) for each in records(supervisor) if each.verb == "put"]


def proxies(cluster):
    return [event["pid"] for event in cluster.events() if event["type"] == "proxy.started"]


def test_proxy_runs_only_for_a_trace_and_comes_back_at_the_same_ports(cluster, supervisor):
    cluster.service("plain", ["sleep", "600"])
    assert supervisor.traces() == {"paths": {}, "untraced": ["plain"]}
    assert not proxies(cluster)
    (endpoint,) = open_tap(supervisor)
    put(endpoint, b"before")
    assert keys_put(supervisor) == [("n1", "before")]

    os.kill(proxies(cluster)[0], signal.SIGKILL)
    wait_until(lambda: len(proxies(cluster)) == 2 and accepts(endpoint))
    put(endpoint, b"after")

    assert keys_put(supervisor) == [("n1", "before"), ("n1", "after")]


def test_endpoint_urls_of_a_tap_lead_to_the_proxy(cluster, supervisor):
    urls = supervisor.trace_open("app")["variables"]["CONCLAVE_ENDPOINT_URLS"]

    assert urls == f"http://{open_tap(supervisor)[0]}"
    assert cluster.env()["CONCLAVE_ENDPOINT_URLS"] == f"http://{cluster.endpoints[0]}"


def test_ports_follow_the_nodes_until_the_tap_is_closed(cluster, supervisor):
    open_tap(supervisor)
    cluster.add(timeout=DEADLINE_S)
    first, second = open_tap(supervisor)
    with EtcdClient([second], timeout_s=DEADLINE_S) as client:
        client.status()

    for _ in range(5):
        supervisor.kill(["n2"])
        assert (accepts(first), accepts(second)) == (True, False)
        supervisor.start(["n2"])
        assert accepts(second)
    supervisor.trace_close("app")

    assert not accepts(first)
    assert [each.member for each in records(supervisor) if each.verb == "status"] == ["n2"]


def test_trace_needs_a_name_of_its_own(cluster, supervisor):
    cluster.service("plain", ["sleep", "600"])

    for name, error in [("../x", BadRequest), ("n2", BadRequest), ("plain", Conflict)]:
        with pytest.raises(error):
            supervisor.trace_open(name)
    with pytest.raises(Conflict, match="not reachable from containers"):
        supervisor.trace_open("shop", containers=True)
    with pytest.raises(NoSuchNode):
        supervisor.traces(["../x"])


def test_trap_holds_a_request_of_a_service_until_its_release(cluster, supervisor):
    settings = ServiceSettings(name="app", run=(*PROGRAM, "put:a", "put:b"), trace=True)
    supervisor.add_service(settings, start=False)
    assert supervisor.trap_release() == {"released": False}
    assert supervisor.trap_deliver() == {"delivered": False}
    assert supervisor.trap_set("app", "put", "delay", key="*", occurrence=2) == {
        "replicas": ["app"]
    }

    supervisor.start(["app"], wait=False)

    held = next(each for each in supervisor.events(follow=True) if each["type"] == "trap.held")
    assert (held["node"], held["key"], cluster.kv.get("b")) == ("app", "b", None)
    assert held["path"] == ""
    assert supervisor.trap_release() == {"released": True}
    wait_until(lambda: cluster.kv.get("b") is not None)


def test_trap_needs_a_traced_service_and_a_possible_point(cluster, supervisor):
    cluster.service("plain", ["sleep", "600"])

    for name in ("plain", "unknown", "n1", ""):
        with pytest.raises((NoSuchNode, BadRequest), match=r"service .* not found"):
            supervisor.trap_set(name, "put", "lost")
    for wrong in (
        {"key": "k" * 5_000},
        {"occurrence": 0},
        {"reject_ms": -1},
        {"version": -1},
        {"unlike": ["a"] * 1_001},
    ):
        with pytest.raises(BadRequest):
            supervisor.trap_set("plain", "put", "lost", **wrong)
    for verb, version in (("list", 0), ("put", 1)):
        with pytest.raises(BadRequest, match="stale trap requires"):
            supervisor.trap_set("plain", verb, "stale", version=version)


def test_cluster_has_the_digest_key_of_its_launcher(supervisor):
    opened, request = supervisor.trace_open("writer"), rpc.PutRequest(key=b"k", value=b"secret")
    with EtcdClient(
        opened["variables"]["CONCLAVE_ENDPOINTS"].split(","), timeout_s=DEADLINE_S
    ) as client:
        client.put(request)

    supervisor.traces(["writer"])

    (record,) = (each for each in read_trace(Path(opened["path"])) if each.verb == "put")
    assert record.content == content_of(PUT, Message.of(request), b"k")
