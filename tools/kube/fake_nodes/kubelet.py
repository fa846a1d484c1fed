"""Acts as the kubelet of all fake nodes: watches pods, and sends the requests that `pod` chooses.

With `bind`, it also binds pods to nodes, in place of a scheduler.
"""

from __future__ import annotations

from collections import Counter
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import Refused
from conclave.tools.kube.fake_nodes.addresses import Addresses
from conclave.tools.kube.fake_nodes.events import Events
from conclave.tools.kube.fake_nodes.machines import Machines
from conclave.tools.kube.fake_nodes.node import is_ready, is_unreachable
from conclave.tools.kube.fake_nodes.placement import choose_node, waits_for_node
from conclave.tools.kube.fake_nodes.pod import (
    Action,
    Evict,
    Look,
    Remove,
    Report,
    lost_action,
    needs,
    next_action,
    warnings,
)
from conclave.tools.kube.fake_nodes.programs import Programs
from conclave.tools.kube.fake_nodes.reconciler import Later, Reconciler
from conclave.tools.kube.fake_nodes.references import Found
from conclave.tools.kube.fake_nodes.work import Work
from conclave.tools.kube.informer import Cache, key_of

UNPLACED_POLL_S: Final = 1.0
"""Time between attempts to place a pod that no node is allowed to run."""


class Kubelet:
    """Handles the pods of all fake nodes.

    Args:
        nodes: the nodes of the API server.
        machines: the fake nodes. The pods of a broken one are left alone until it is lost.
        programs: those that stand in for images.
        bind: bind pods that wait for a node.
        at_once: pods take no time, unless their annotations say so, and go in the order of their
            names.
    """

    def __init__(
        self,
        client: KubeClient,
        nodes: Cache,
        machines: Machines,
        events: Events,
        programs: Programs,
        *,
        bind: bool,
        at_once: bool = False,
    ) -> None:
        self._client = client
        self._nodes = nodes
        self._machines = machines
        self._events = events
        self._bind = bind
        self._at_once = at_once
        self._programs = programs
        self._pods = Reconciler("Pod", self._handle, events, self._note_change, in_order=at_once)
        programs.attach(self._pods)
        self._addresses = Addresses()

    async def run(self, work: Work) -> None:
        """Handle pods, forever."""
        await self._nodes.listed.wait()
        await work.run(self._pods)

    def look_at_pods_of(self, node: str) -> None:
        """Handle the pods of a node again, because the node has changed."""
        for key, pod in self._pods.cache.objects.items():
            if pod["spec"].get("nodeName") == node:
                self._pods.look(key)

    def _note_change(self, key: str) -> None:
        """Start or end a changed pod's program, and reserve the pod's IP address."""
        self._programs.follow(key)
        pod = self._pods.cache.objects.get(key)
        if pod is None:
            self._addresses.release(key)
        elif address := pod.get("status", {}).get("podIP"):
            self._addresses.keep(key, address)

    async def _handle(self, pod: Document) -> Later | None:
        name = pod["spec"].get("nodeName", "")
        node = self._nodes.objects.get(name, {})
        if self._machines.works(name):
            address = self._addresses.take(key_of(pod))
            found = await self._find(pod)
            for reason, message in warnings(pod, found):
                await self._events.warn("Pod", pod, reason, message)
            now = datetime.now(UTC)
            action = next_action(
                pod,
                address,
                now,
                found,
                node_is_ready=is_ready(node),
                at_once=self._at_once,
                program=self._programs.state_of(pod),
            )
            return await self._send(pod, action)
        if self._machines.is_lost(name) and is_unreachable(node):
            # Kubernetes evicts no pod while all nodes are lost.
            evicts = any(map(self._machines.works, self._machines))
            return await self._send(pod, lost_action(pod, datetime.now(UTC), evicts=evicts))
        if self._bind and waits_for_node(pod):
            return await self._place(pod)
        return None

    async def _find(self, pod: Document) -> Found:
        """Read the objects that a pod needs for its next step."""
        found, namespace = {}, pod["metadata"]["namespace"]
        for path in {each.path for each in needs(pod)}:
            try:
                found[path] = await self._client.get(
                    f"/api/v1/namespaces/{namespace}/{quote(path)}"
                )
            except Refused as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
        return found

    async def _send(self, pod: Document, action: Action) -> Later | None:
        """Send a request. It takes effect only on the version of the pod that it was made for."""
        same = {key: pod["metadata"][key] for key in ("uid", "resourceVersion")}
        match action:
            case Report(status):
                await self._client.patch(
                    f"{_path(pod)}/status", {"metadata": same, "status": status}
                )
            case Remove():
                await self._client.delete(_path(pod), gracePeriodSeconds=0, preconditions=same)
            case Evict():
                await self._client.delete(_path(pod), preconditions=same)
            case Look(at, polls):
                return Later((at - datetime.now(UTC)).total_seconds(), polls)
        return None

    async def _place(self, pod: Document) -> Later | None:
        """Bind a pod to a node."""
        load = Counter(each["spec"].get("nodeName") for each in self._pods.cache.objects.values())
        node = choose_node(pod, self._nodes.objects.values(), load)
        if not node:
            return Later(UNPLACED_POLL_S, polls=True)
        pod["spec"]["nodeName"] = node  # in the cache, so that the next placements count this pod
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {key: pod["metadata"][key] for key in ("name", "uid")},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        }
        try:
            await self._client.create(f"{_path(pod)}/binding", binding)
        except Exception:
            del pod["spec"]["nodeName"]
            raise
        return None


def _path(pod: Document) -> str:
    return f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"
