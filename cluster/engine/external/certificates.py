"""Watches the certificates of a connected cluster: the connection's own files, and those that the
members present at their client and peer ports.

etcd loads its certificate files at each handshake, and open connections outlive an expiry. So only
a new handshake shows what a restarted member would meet. A port that presents none is unknown.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

from conclave.cluster.engine.external.evidence import NEVER, PolledMember
from conclave.cluster.engine.external.monitor import Monitor
from conclave.cluster.engine.external.route import Foreign
from conclave.cluster.model.errors import Unsafe
from conclave.cluster.observe.handshake import presented
from conclave.cluster.supervisor.health_warnings import Certificate, expired
from conclave.transport.tls import ClientFiles

EVERY_S: Final = 60.0
"""The time between two handshakes with one port."""
AGAIN_S: Final = 10.0
"""The same after an expiry, or if the member has stopped or started since."""
LOOK_S: Final = 0.2
RETURN_S: Final = 60.0
"""A certificate must last this long for a member to be started."""
HAS_EXPIRED: Final = 10
"""OpenSSL's X509_V_ERR_CERT_HAS_EXPIRED. It follows only if the issuer is trusted."""
LOOPBACK: Final = ("https://127.", "https://localhost:", "https://[::1]:", "https://0.0.0.0:")
RENEW: Final = "renew it in etcd's --cert-file or --peer-cert-file; that needs no restart"
AUTO_TLS: Final = "O=etcd"
"""The subject of --peer-auto-tls. Such peers do not verify each other, so an expiry is harmless.
Source: etcd client/pkg/transport/listener.go (SelfCert, ClientConfig)."""


class Port(NamedTuple):
    endpoint: str
    kind: Literal["client", "peer"]


class Reading(NamedTuple):
    at_s: float = NEVER
    """The start of the handshake, on the monotonic clock."""
    chain: tuple[bytes, ...] = ()


class Certificates:
    """The last reading of each port."""

    def __init__(self, monitor: Monitor) -> None:
        self._monitor = monitor
        self._files = monitor.cluster.tls or ClientFiles()
        self._readings: dict[Port, Reading] = {}

    async def run(self) -> None:
        """Read the ports until cancelled."""
        running: dict[Port, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                ports = self._ports()
                self._readings = {p: each for p, each in self._readings.items() if p in ports}
                running = {port: task for port, task in running.items() if not task.done()}
                for port, member in ports.items():
                    if port not in running and self._is_due(port, member):
                        running[port] = group.create_task(self._read(port))
                await asyncio.sleep(LOOK_S)

    async def refresh(self) -> None:
        """Read all ports now."""
        await asyncio.gather(*map(self._read, self._ports()))

    async def check_return(self, name: str) -> None:
        """Check that a member that starts now can connect. Open connections outlive an expiry. It
        needs new ones with each peer and with the supervisor, so every certificate counts.

        Raises:
            Unsafe: one has expired, or is about to.
        """
        await self.refresh()
        in_use, now_s = self.in_use(), time.time()
        if found := expired(in_use, now_s) or expired(in_use, now_s + RETURN_S, "expires"):
            raise Unsafe(
                f"{name} could not return: {'; '.join(each['text'] for each in found)}",
                hint=found[0]["hint"],
            )

    def has_tried(self) -> bool:
        """Whether each port has had a handshake, or an attempt."""
        return self._ports().keys() <= self._readings.keys()

    def in_use(self) -> list[Certificate]:
        """The known certificates, each with its authorities, the first to expire first."""
        found = [each for port, member in self._ports().items() for each in self._at(port, member)]
        if self._files.cert:
            from conclave.cluster.settings.expiry import of_client  # loads cryptography

            found += (Certificate(each, f"renew {each.path}") for each in of_client(self._files))
        return sorted(found, key=lambda each: each.expiry)

    async def _read(self, port: Port) -> None:
        began_s = time.monotonic()
        reading = Reading(began_s, await presented(port.endpoint, self._files))
        self._readings[port] = max(reading, self._readings.get(port, Reading()))

    def _is_due(self, port: Port, member: PolledMember | None) -> bool:
        at_s = self._readings.get(port, Reading()).at_s
        if (age_s := time.monotonic() - at_s) < AGAIN_S:
            return False
        has_expired = any(each.expiry.has_passed(time.time()) for each in self._at(port, member))
        return age_s >= EVERY_S or has_expired or (member is not None and member.changed_s > at_s)

    def _ports(self) -> dict[Port, PolledMember | None]:
        """The ports with TLS, each with its member if that is known."""
        members, ports = self._monitor.evidence.members.values(), dict[Port, PolledMember | None]()
        for endpoint, route in self._monitor.routes.items():
            is_own = route.member_id in self._monitor.evidence.members
            has_expired = getattr(route.error, "verify_code", 0) == HAS_EXPIRED
            if (is_own or has_expired) and not isinstance(route.error, Foreign):
                owners = [e for e in members if endpoint in (e.endpoint, *e.advertised)]
                ports[Port(endpoint, "client")] = owners[0] if len(owners) == 1 else None
        for member in members:
            ports |= {Port(each, "peer"): member for each in _peer_endpoints(member)}
        return {port: each for port, each in ports.items() if port.endpoint.startswith("https://")}

    def _at(self, port: Port, member: PolledMember | None) -> Iterator[Certificate]:
        if not (chain := self._readings.get(port, Reading()).chain):
            return
        from conclave.cluster.settings.expiry import of_server  # loads cryptography

        place = f"{port.endpoint} (peer port)" if port.kind == "peer" else port.endpoint
        for each in of_server(chain, self._files.cacert):
            if each.path:
                hint = f"renew {each.path}, and the members' copies of it"
                yield Certificate(each, hint, place)
            elif not (port.kind == "peer" and each.subject == AUTO_TLS):
                yield Certificate(each, RENEW, place, member.name if member else None)


def _peer_endpoints(member: PolledMember) -> tuple[str, ...]:
    """Behind a tunnel, a member's loopback address leads to something else on this machine."""
    ports = {each.rpartition(":")[2] for each in member.advertised}
    is_direct = member.endpoint.rpartition(":")[2] in ports
    return tuple(each for each in member.peer_urls if is_direct or not each.startswith(LOOPBACK))
