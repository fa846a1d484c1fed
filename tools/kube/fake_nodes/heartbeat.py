"""Registers the fake nodes, and sends their heartbeats as kubelets do.

Each node renews its lease every 10 s, a small write. Its larger status follows every 5 minutes, or
at once if Kubernetes considers the node lost. A broken node (killed, paused or partitioned) sends
no heartbeats. After the timeout of `Machines`, its conditions are set to Unknown.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Final

from conclave.tools.kube.api import condition_status
from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import MERGE, KubeClient
from conclave.tools.kube.errors import KubeError, Refused
from conclave.tools.kube.fake_nodes.events import Events
from conclave.tools.kube.fake_nodes.machines import Machines
from conclave.tools.kube.fake_nodes.node import (
    LEASES,
    NODES,
    is_ours,
    lease_object,
    lost_status,
    must_report,
    node_object,
    node_status,
    renewal,
)
from conclave.tools.kube.informer import Backoff, Cache

AT_ONCE: Final = 8
"""Limit of concurrent heartbeats."""


class Heartbeats:
    """Sends the heartbeats of all nodes.

    Args:
        nodes: the nodes of the API server.
        version: of Kubernetes.
        renew_s: time between two heartbeats of a node.
    """

    def __init__(
        self,
        client: KubeClient,
        nodes: Cache,
        machines: Machines,
        events: Events,
        version: str,
        renew_s: float,
    ) -> None:
        self._client = client
        self._nodes = nodes
        self._machines = machines
        self._events = events
        self._version = version
        self._renew_s = renew_s
        self._free = asyncio.Semaphore(AT_ONCE)
        self._woken = {name: asyncio.Event() for name in machines}
        self._reported: set[str] = set()
        """Nodes that have sent their status since they began to work."""

    def wake(self, name: str) -> None:
        """Handle a node at once, because it is lost or works again."""
        self._woken[name].set()

    async def run(self) -> None:
        """Send heartbeats, forever."""
        await self._nodes.listed.wait()
        names = list(self._machines)
        async with asyncio.TaskGroup() as group:
            for name in self._nodes.objects.keys() - {*names}:
                if is_ours(self._nodes.objects[name]):  # left from a run with more nodes
                    group.create_task(self._delete(name))
            for number, name in enumerate(names):
                group.create_task(self._keep(name, self._renew_s * number / len(names)))

    async def _keep(self, name: str, delay_s: float) -> None:
        """Send the heartbeats of one node.

        Args:
            delay_s: between the first two, so that those of all nodes are spread over time.
        """
        backoff, pause_s, woken = Backoff(), delay_s, self._woken[name]
        while True:
            woken.clear()
            try:
                async with self._free:
                    await self._send(name)
            except KubeError as error:
                self._events.on_failure(error)
                await backoff.wait()
                continue
            except Exception as error:
                node = self._nodes.objects.get(name, {"metadata": {"name": name}})
                await self._events.unreadable("Node", node, error)
            backoff.succeeded()
            with suppress(TimeoutError):
                await asyncio.wait_for(woken.wait(), pause_s or self._renew_s)
            pause_s = self._renew_s

    async def _delete(self, name: str) -> None:
        try:
            await self._client.delete(f"{NODES}/{name}")
        except KubeError as error:
            self._events.on_failure(error)

    async def _send(self, name: str) -> None:
        now, node = datetime.now(UTC), self._nodes.objects.get(name)
        if self._machines.works(name):
            await self._beat(name, node, now)
        elif self._machines.is_lost(name) and node is not None:
            self._reported.discard(name)
            if condition_status(node, "Ready") != "Unknown":
                await self._client.patch(f"{NODES}/{name}/status", {"status": lost_status(now)})

    async def _beat(self, name: str, node: Document | None, now: datetime) -> None:
        if node is None:
            node = await self._register(name, now)
            self._reported.add(name)
        # The lease comes first, so that the node stays alive if the API server rejects its status.
        try:
            await self._client.patch(f"{LEASES}/{name}", {"spec": renewal(now)}, MERGE)
        except Refused as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            await self._client.create(LEASES, lease_object(node, now))
        if name not in self._reported or must_report(node, now):
            node = await self._client.get(f"{NODES}/{name}")  # the watch may be behind
            status = {"status": node_status(name, node, now)}
            await self._client.patch(f"{NODES}/{name}/status", status)
            self._reported.add(name)

    async def _register(self, name: str, now: datetime) -> Document:
        try:
            return await self._client.create(NODES, node_object(name, self._version, now))
        except Refused as error:
            if error.status != HTTPStatus.CONFLICT:
                raise
            return await self._client.get(f"{NODES}/{name}")
