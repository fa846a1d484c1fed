"""Passes IP packets between the program of a stand-in and those of the others.

Each router has a Unix datagram socket that is named after its pod's address. A packet for a
Service gets the address of an endpoint, and the responses get the Service's again. The router
refuses a packet for any other address, so none leaves this machine.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final, TypeVar

from conclave.tools.kube.control_plane.files import API_NAMES, SERVICE_RANGE
from conclave.tools.kube.fake_addresses import POOL
from conclave.tools.kube.stand_in.network import Side
from conclave.tools.kube.stand_in.pod_network import cable, packets
from conclave.tools.kube.stand_in.pod_network.failures import Cause, Failures
from conclave.tools.kube.stand_in.pod_network.packets import ACK, RST, SYN, Flow, Unreachable
from conclave.tools.kube.stand_in.pod_network.resolver import Resolver

GATEWAY: Final = API_NAMES[-1]
SERVICES: Final = IPv4Network(SERVICE_RANGE)
SPARE: Final = IPv4Network("100.64.0.0/10")
"""Has one address for each process ID, for a stand-in that cannot have that of its pod."""
FLOWS_MAX: Final = 65_536
PEERS_MAX: Final = 256
BATCH_MAX: Final = 64
"""Packets that are read before the event loop gets its turn again."""
Some = TypeVar("Some")


class Router:
    """The router of one stand-in.

    Args:
        directory: has the sockets of all routers.
        wanted: the pod's address; None = it has none.
        cut: nothing passes once this file exists.
    """

    def __init__(
        self, directory: Path, wanted: str | None, resolver: Resolver, failures: Failures, cut: Path
    ) -> None:
        self._resolver = resolver
        self._failures = failures
        self._cut = cut
        directory.mkdir(exist_ok=True)
        # The directory's own path may be too long for a socket's address.
        self._directory = Path(f"/proc/self/fd/{os.open(directory, os.O_PATH)}")
        self._peers: dict[str, socket.socket] = {}
        """Each has its own buffer, so a paused stand-in holds up no other."""
        self._translations: dict[Flow, Flow] = {}
        self._attempts: dict[Flow, None] = {}
        """The program's connections that have had no response yet."""
        if wanted is None or self._has_router(wanted):
            wanted = str(SPARE[os.getpid()])
        self.address = wanted
        (self._directory / wanted).unlink(missing_ok=True)
        self._from_peers = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._from_peers.bind(str(self._directory / wanted))

    def start(self, gateway: Side) -> None:
        """Pass packets on from now on."""
        self._from_program = gateway.call(cable.open_receiver)
        self._to_program = gateway.call(cable.open_sender)
        loop = asyncio.get_running_loop()
        loop.add_reader(self._from_program, _read, self._from_program, self._take_outgoing)
        loop.add_reader(self._from_peers, _read, self._from_peers, self._take_incoming)

    def close(self) -> None:
        """Pass on the packets with which the program's connections have ended."""
        for _ in range(FLOWS_MAX // BATCH_MAX):
            if not _read(self._from_program, self._take_outgoing):
                break
        (self._directory / self.address).unlink(missing_ok=True)

    def _take_outgoing(self, packet: bytes) -> None:
        flow = packets.flow_of(packet)
        if flow is None or flow.target == GATEWAY or self._cut.exists():
            return
        is_first = packets.handshake_flags(packet) == SYN
        if is_first:
            _remember(self._attempts, flow, None)
        if (is_first or flow not in self._translations) and IPv4Address(flow.target) in SERVICES:
            self._resolver.when_listed(partial(self._send_to_service, packet, flow))
        else:
            self._send(packet, flow)

    def _send_to_service(self, packet: bytes, flow: Flow) -> None:
        """kube-proxy chooses an endpoint by chance. The first one makes runs repeatable."""
        targets = list(self._resolver.targets(flow.target, flow.protocol, flow.target_port))
        for address, port in targets:
            if self._has_router(address):
                # A kernel drops a packet that arrives with its own address as the source.
                source = flow.target if address == self.address else flow.source
                translated = flow._replace(source=source, target=address, target_port=port)
                _remember(self._translations, flow, translated)
                _remember(self._translations, translated.reverse(), flow.reverse())
                self._send(packet, flow)
                return
        self._refuse(packet, flow, "no-program" if targets else "no-endpoint")

    def _send(self, packet: bytes, flow: Flow) -> None:
        translated = self._translations.get(flow, flow)
        if translated.target == self.address:
            self._give_to_program(packet, translated)
        elif not self._send_to_peer(packets.with_flow(packet, translated), translated.target):
            is_inside = IPv4Address(translated.target) in POOL
            self._translations.pop(flow, None)
            self._refuse(packet, flow, "no-program" if is_inside else "outside")

    def _take_incoming(self, packet: bytes) -> None:
        flow = packets.flow_of(packet)
        if flow is not None and not self._cut.exists():
            self._give_to_program(packet, self._translations.get(flow, flow))

    def _give_to_program(self, packet: bytes, flow: Flow) -> None:
        flags = packets.handshake_flags(packet)
        if flags & RST:
            self._end_attempt(flow.reverse(), "refused")
        elif flags == SYN | ACK:
            self._end_attempt(flow.reverse(), None)
        self._inject(packets.with_flow(packet, flow))

    def _refuse(self, packet: bytes, flow: Flow, cause: Cause) -> None:
        self._end_attempt(flow, cause)
        if flow.protocol != socket.IPPROTO_ICMP:
            code = Unreachable.NETWORK if cause == "outside" else Unreachable.PORT
            self._inject(packets.refusal_of(packet, GATEWAY, code))

    def _inject(self, packet: bytes) -> None:
        with suppress(OSError):  # a network may lose a packet
            self._to_program.sendto(packet, (self.address, 0))

    def _end_attempt(self, flow: Flow, cause: Cause | None) -> None:
        if flow in self._attempts:
            del self._attempts[flow]
            self._failures.take(flow.target, flow.target_port, cause)

    def _send_to_peer(self, packet: bytes, address: str) -> bool:
        """Return whether a stand-in has this address. One that has restarted has a new socket."""
        for _ in range(2):
            peer = self._peers.get(address) or self._connect(address)
            if peer is None:
                break
            try:
                with suppress(BlockingIOError):  # TCP repeats the packet
                    peer.send(packet)
                return True
            except OSError:
                self._peers.pop(address).close()
        return False

    def _has_router(self, address: str) -> bool:
        return self._connect(address) is not None

    def _connect(self, address: str) -> socket.socket | None:
        if earlier := self._peers.pop(address, None):
            earlier.close()
        if len(self._peers) >= PEERS_MAX:
            self._peers.pop(next(iter(self._peers))).close()
        peer = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        if peer.connect_ex(str(self._directory / address)):
            peer.close()
            return None
        self._peers[address] = peer
        return peer


def _read(source: socket.socket, take: Callable[[bytes], None]) -> bool:
    """Pass waiting packets to a function, and return whether more may be waiting."""
    for _ in range(BATCH_MAX):
        try:
            packet = source.recv(packets.BYTES_MAX, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return False
        take(packet)
    return True


def _remember(table: dict[Flow, Some], flow: Flow, value: Some) -> None:
    table.pop(flow, None)
    table[flow] = value
    if len(table) > FLOWS_MAX:
        del table[next(iter(table))]
