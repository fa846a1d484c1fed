"""Makes a stand-in the endpoint of the Services that select its pod, once it is ready."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final, NamedTuple

from conclave.tools.kube.api import ADMISSION, API_SERVICES, condition_status
from conclave.tools.kube.client.client import MERGE, KubeClient
from conclave.tools.kube.control_plane.egress import ACCEPTED, is_service
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.stand_in.container import selects
from conclave.tools.kube.stand_in.network import Side
from conclave.tools.kube.stand_in.pod import Pod
from conclave.tools.kube.stand_in.probes import probe_failure

POLL_S: Final = 0.1
API_POLL_S: Final = 0.5
PATIENCE_S: Final = 15.0
"""After this time, the log says what is awaited. The webhook of one of several replicas is then
no longer awaited, because it may serve that only as the leader."""


class Route(NamedTuple):
    """One port of a Service."""

    service: str
    address: str
    port: int
    target: int
    needs_readiness: bool


class Endpoint:
    """The ports of one stand-in, as the API server reaches them."""

    def __init__(self, pod: Pod, client: KubeClient, inside: Side) -> None:
        self._pod = pod
        self._client = client
        self._inside = inside
        self._was_ready = False

    async def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a connection of the egress proxy. Its first line is `IP:PORT`."""
        with closing(writer), suppress(OSError, KubeError):
            address, _, port = (await reader.readline()).decode().strip().partition(":")
            if target := await self._target(address, int(port)):
                streams = await self._inside.connect(target)
                writer.write(ACCEPTED)
                await self._inside.relay((reader, writer), streams)

    async def _target(self, address: str, port: int) -> int:
        """Return the program's port for the address of its pod or a Service; 0 = it has none."""
        if not is_service(address):
            return port if address == self._pod.address else 0
        route = {(it.address, it.port): it for it in await self._routes()}.get((address, port))
        if route is None or (route.needs_readiness and await self._probe_failure()):
            return 0
        return route.target

    async def webhook_ports(self) -> set[int]:
        """Return the container's ports to which admission webhooks lead. Raises `KubeError`."""
        called = set[tuple[str, int]]()
        for kind in ("mutating", "validating"):
            listed = await self._client.get(f"{ADMISSION}/{kind}webhookconfigurations")
            for webhook in (it for each in listed["items"] for it in each.get("webhooks") or ()):
                service = webhook["clientConfig"].get("service") or {}
                if service.get("namespace") == self._pod.container.namespace:
                    called.add((service["name"], service["port"]))
        return {it.target for it in await self._routes() if (it.service, it.port) in called} - {0}

    async def wait_ready(self, webhook_ports: set[int], say: Callable[[str], None]) -> None:
        """Wait for the readiness probe, and for the webhooks, which many probes do not cover."""
        has_rivals = self._pod.container.workload["spec"].get("replicas", 1) > 1
        deadline_s = time.monotonic() + PATIENCE_S
        while reason := await self._probe_failure() or self._webhook_failure(webhook_ports):
            if time.monotonic() > deadline_s:
                say(reason)
                deadline_s += PATIENCE_S
                webhook_ports = set() if has_rivals else webhook_ports
            await asyncio.sleep(POLL_S)

    async def wait_apis(self, say: Callable[[str], None]) -> None:
        """Wait for the program's aggregated APIs, but not longer than `PATIENCE_S`.

        The API server checks a failed one again only after up to 30 s, or when it changes.
        """
        deadline_s, unknown = time.monotonic() + PATIENCE_S, {"status": {"conditions": None}}
        with suppress(KubeError):  # a drill may have stopped the API server
            while names := await self._unavailable_apis():
                if time.monotonic() > deadline_s:
                    say(f"APIService {names[0]} is not available")
                    return
                for name in names:
                    await self._client.patch(f"{API_SERVICES}/{name}/status", unknown, MERGE)
                await asyncio.sleep(API_POLL_S)

    async def _unavailable_apis(self) -> list[str]:
        namespace, routes = self._pod.container.namespace, await self._routes()
        own = [{"namespace": namespace, "name": it.service, "port": it.port} for it in routes]
        return [
            each["metadata"]["name"]
            for each in (await self._client.get(API_SERVICES))["items"]
            if each["spec"].get("service") in own and condition_status(each, "Available") != "True"
        ]

    def _webhook_failure(self, ports: set[int]) -> str:
        closed = ports - self._inside.listening()
        return f"the program does not listen on its webhook's port {min(closed)}" if closed else ""

    async def _routes(self) -> list[Route]:
        container = self._pod.container
        listed = await self._client.get(f"{self._pod.namespace_path}/services")
        return [
            Route(
                service=each["metadata"]["name"],
                address=each["spec"].get("clusterIP", ""),
                port=port["port"],
                target=container.port(port["targetPort"]),
                needs_readiness=not each["spec"].get("publishNotReadyAddresses"),
            )
            for each in listed["items"]
            if selects(each, container.workload)
            for port in each["spec"].get("ports") or ()
        ]

    async def _probe_failure(self) -> str:
        """Return why the program is not ready; "" = it has been ready once."""
        container = self._pod.container
        if self._was_ready or not container.probe:
            return ""
        failure = await probe_failure(container.spec["readinessProbe"], container, self._inside)
        self._was_ready = failure is None
        return f"the readiness probe {failure}" if failure else ""
