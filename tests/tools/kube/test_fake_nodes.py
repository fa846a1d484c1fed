"""Fake nodes as a client of an API server: from their registration to the end of a pod."""

import asyncio
import socket
from contextlib import nullcontext, suppress

import pytest

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import Server
from conclave.tools.kube.errors import Refused, Unavailable
from conclave.tools.kube.fake_nodes.__main__ import run
from conclave.tools.kube.fake_nodes.node import LEASES, NODES
from tests.support.small_api_server import SmallApiServer

PODS = "/api/v1/namespaces/default/pods"
POD = f"{PODS}/web"
RUNS = {"nodeName": "fake-1", "containers": [{"name": "web", "image": "none"}]}
TEMPLATE = {"template": {"metadata": {"annotations": {"conclave/logs": ""}}}}


async def live(refusals):
    """The life of one pod."""
    server = SmallApiServer()
    server.refusals = dict(refusals)
    async with server.running() as client:
        nodes = asyncio.create_task(run(client, 2, bind=True))
        await server.until(lambda: f"{LEASES}/fake-2" in server.objects)
        assert f"{NODES}/fake-2" in server.objects

        spec = {"containers": [{"name": "web", "image": "none"}]}
        await client.create(PODS, {"metadata": {"name": "web"}, "spec": spec})
        await server.until(lambda: server.objects[POD].get("status", {}).get("phase") == "Running")
        assert server.objects[POD]["spec"]["nodeName"] in {"fake-1", "fake-2"}

        deletion = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}
        await client.patch(POD, {"metadata": deletion})
        await server.until(lambda: POD not in server.objects)
        nodes.cancel()
        with suppress(asyncio.CancelledError):
            await nodes


@pytest.mark.parametrize(
    "refusals",
    [
        {},
        # kube-apiserver answers 409 to a binding if etcd does not answer, and nothing has changed.
        {f"{POD}/binding": 409, f"{POD}/status": 500},
    ],
)
def test_pod_is_bound_runs_and_is_removed(refusals):
    asyncio.run(live(refusals))


async def disturb(refusals, spec):
    """Return the warning about a pod. The pods after it run."""
    server = SmallApiServer()
    server.refusals = dict(refusals)
    async with server.running() as client:
        nodes = asyncio.create_task(run(client, 1, bind=False))
        await client.create(PODS, {"metadata": {"name": "web"}, "spec": RUNS | spec})
        await server.until(lambda: any("/events/" in path for path in server.objects))
        await client.create(PODS, {"metadata": {"name": "next"}, "spec": RUNS})
        await server.until(lambda: "status" in server.objects[f"{PODS}/next"])
        nodes.cancel()
        with suppress(asyncio.CancelledError):
            await nodes
    (event,) = (each for path, each in server.objects.items() if "/events/" in path)
    return event


@pytest.mark.parametrize(
    ("refusals", "spec", "reason"),
    [({}, {"containers": [{}]}, "Unreadable"), ({f"{POD}/status": 422}, {}, "Rejected")],
)
def test_trouble_with_a_pod_becomes_its_event(refusals, spec, reason):
    event = asyncio.run(disturb(refusals, spec))

    assert (event["type"], event["reason"]) == ("Warning", reason)
    assert event["involvedObject"]["name"] == "web"


async def misplace(collection, spec):
    """Return the warnings about a workload whose template lacks one of its annotations."""
    server = SmallApiServer()
    async with server.running() as client:
        nodes = asyncio.create_task(run(client, 1, bind=False))
        annotations = {"example.com/ready": "", "conclave/logs": "", "conclave/ready": "false"}
        workload = {"metadata": {"name": "web", "annotations": annotations}, "spec": spec}
        await client.create(collection, workload)
        await server.until(lambda: any("/events/" in path for path in server.objects))
        nodes.cancel()
        with suppress(asyncio.CancelledError):
            await nodes
    return [each for path, each in server.objects.items() if "/events/" in path]


@pytest.mark.parametrize(
    ("version", "kind", "spec"),
    [
        ("apps/v1", "Deployment", TEMPLATE),
        ("batch/v1", "Job", TEMPLATE),
        ("batch/v1", "CronJob", {"jobTemplate": {"spec": TEMPLATE}}),
    ],
)
def test_annotation_outside_the_template_becomes_an_event_of_the_workload(version, kind, spec):
    (event,) = asyncio.run(misplace(f"/apis/{version}/namespaces/default/{kind.lower()}s", spec))

    assert event["message"].startswith("conclave/ready has no effect on the workload")
    assert {"apiVersion": version, "kind": kind}.items() <= event["involvedObject"].items()


async def lose():
    """A pod of a broken node is left alone until the node works again."""
    server = SmallApiServer()
    async with server.running() as client:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        nodes = asyncio.create_task(run(client, 2, bind=False, port=port))
        await server.until(lambda: f"{LEASES}/fake-2" in server.objects)
        service = KubeClient(Server(host="127.0.0.1", port=port, tls=None))
        for path, known in (("/kill/fake-1", True), ("/kill/fake-9", False)):
            with nullcontext() if known else pytest.raises(Refused):
                await order(service, path)

        for name, node in (("web", "fake-1"), ("later", "fake-2")):
            spec = {"nodeName": node, "containers": [{"name": "web", "image": "none"}]}
            await client.create(PODS, {"metadata": {"name": name}, "spec": spec})
        await server.until(lambda: "status" in server.objects[f"{PODS}/later"])
        assert "status" not in server.objects[POD]

        await order(service, "/start/all")
        await server.until(lambda: "status" in server.objects[POD])
        service.close()
        nodes.cancel()
        with suppress(asyncio.CancelledError):
            await nodes


async def order(service, path):
    """Send a command as the supervisor does. Its answer has no content."""
    with suppress(Unavailable):
        await service.request("POST", path)


def test_broken_node_does_nothing_until_it_is_started():
    asyncio.run(lose())
