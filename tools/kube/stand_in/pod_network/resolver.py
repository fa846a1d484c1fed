"""Finds where a Service's address or a DNS name leads, as kube-proxy and CoreDNS do.

The resolver begins to watch Services and pods at the program's first need, because most operators
have none. It never asks another DNS server.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterator
from typing import Final

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.informer import Cache
from conclave.tools.kube.stand_in.pod_network.failures import Failures
from conclave.tools.kube.stand_in.pod_network.packets import BYTES_MAX
from conclave.tools.kube.stand_in.pod_network.records import Record, targets_of, zone_of

WAITING_MAX: Final = 1_000
"""Further packets are dropped until the objects are listed, and their sender repeats them."""
ALIASES_MAX: Final = 8
PROTOCOLS: Final = {socket.IPPROTO_TCP: "TCP", socket.IPPROTO_UDP: "UDP"}


class Resolver:
    """The Services and pods of the cluster, for one stand-in."""

    def __init__(self, client: KubeClient, failures: Failures) -> None:
        self._client = client
        self._failures = failures
        self._services = Cache("/api/v1/services", self._forget_zone)
        self._pods = Cache("/api/v1/pods", self._forget_zone)
        self._zone: dict[str, list[Record]] | None = None
        self._watches: asyncio.Future[object] | None = None
        self._waiting: list[Callable[[], None]] | None = []
        """None = the objects are listed."""

    def when_listed(self, function: Callable[[], None]) -> None:
        """Call a function as soon as the objects are known."""
        if self._waiting is None:
            function()
        elif len(self._waiting) < WAITING_MAX:
            self._waiting.append(function)
            self._watches = self._watches or asyncio.ensure_future(self._watch())

    def targets(self, address: str, protocol: int, port: int) -> Iterator[tuple[str, int]]:
        """Yield the endpoints behind a Service's address and port."""
        for service in self._services.objects.values():
            if service["spec"].get("clusterIP") == address:
                name = PROTOCOLS.get(protocol, "")
                yield from targets_of(service, name, port, self._pods.objects.values())

    def serve(self, listener: socket.socket) -> None:
        """Respond to the DNS queries that a UDP socket receives, from now on."""

        def receive() -> None:
            query, sender = listener.recvfrom(BYTES_MAX)
            self.when_listed(lambda: respond(query, sender))

        def respond(query: bytes, sender: tuple[str, int]) -> None:
            if response := self._response_to(query):
                listener.sendto(response, sender)

        asyncio.get_running_loop().add_reader(listener, receive)

    async def _watch(self) -> None:
        async with asyncio.TaskGroup() as group:
            for cache in (self._services, self._pods):
                group.create_task(cache.run(self._client, lambda _: None))
            await self._services.listed.wait()
            await self._pods.listed.wait()
            waiting, self._waiting = self._waiting or [], None
            for function in waiting:
                asyncio.get_running_loop().call_soon(function)

    def _forget_zone(self, _: str) -> None:
        self._zone = None

    def _response_to(self, wire: bytes) -> bytes | None:
        """Return None for a malformed query."""
        from dns import exception, message, rcode, rrset  # they would slow each start down

        try:
            query = message.from_wire(wire)
            (question,) = query.question
            response = message.make_response(query, recursion_available=True)
        except (exception.DNSException, ValueError):
            return None
        if self._zone is None:
            self._zone = zone_of(self._services.objects.values(), self._pods.objects.values())
        asked = name = question.name.to_text(omit_final_dot=True).lower()
        kind = question.rdtype.name
        for _ in range(ALIASES_MAX):
            records = [it for it in self._zone.get(name, ()) if it.kind in (kind, "CNAME")]
            if not records:
                break
            values = [each.value for each in records]
            response.answer.append(rrset.from_text(f"{name}.", 0, "IN", records[0].kind, *values))
            if records[0].kind == kind:
                break
            name = values[0].removesuffix(".")
        if name not in self._zone:
            response.set_rcode(rcode.NXDOMAIN)
        if kind == "A":  # libraries also ask for optional records
            self._failures.take_lookup(asked, is_found=name in self._zone)
        return response.to_wire(max_size=BYTES_MAX, want_shuffle=False)
