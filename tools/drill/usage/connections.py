"""Lists the TCP connections of this network namespace, without root: those that are open, and all
that were closed since the last call. No connection is too short to be noticed.

Source: sock_diag(7), linux/inet_diag.h, linux/sock_diag.h, linux/tcp.h.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final, NamedTuple

from conclave.node.faults.service_sockets import IPAddress
from conclave.transport.local_socket import (
    HEAD,
    NETLINK_SOCK_DIAG,
    NLM_F_REQUEST,
    SOCK_DIAG_BY_FAMILY,
)

NLM_F_DUMP: Final = 0x300
ESTABLISHED: Final = 1 << 1
DESTROY_GROUPS: Final = 1 << 0 | 1 << 2
"""SKNLGRP_INET_TCP_DESTROY and SKNLGRP_INET6_TCP_DESTROY."""
INET_DIAG_INFO: Final = 2
ANY_SOCKET: Final = bytes(48)
MESSAGE: Final = struct.Struct("=IH10x")
"""The length and the type in nlmsghdr."""
SOCKET: Final = struct.Struct("=B3x2s2s16s16s4x8s16xI")
"""The family, the ports, the addresses, the cookie and the inode in inet_diag_msg."""
ATTRIBUTE: Final = struct.Struct("=HH")
BYTES_ACKED: Final = struct.Struct("=120xQ")
"""In tcp_info."""
CONTROL_BYTES: Final = 2
"""SYN and FIN each count as a byte."""
BUFFER_BYTES: Final = 4 << 20
READ_BYTES: Final = 1 << 16
CLOSED_MAX: Final = 10_000
"""For each call."""
RESPONSE_S: Final = 5.0


class Connection(NamedTuple):
    """One end of a connection."""

    cookie: bytes
    """Identifies the socket, also after it is closed."""
    inode: int
    """0 = no process holds it."""
    port: int
    peer_port: int
    address: bytes
    peer_address: bytes
    has_sent: bool
    """False = it is closed, and has sent no data. A refused connection is such a one."""

    @property
    def peer(self) -> IPAddress:
        """The address of the other end."""
        address = ip_address(self.peer_address)
        return getattr(address, "ipv4_mapped", None) or address

    @property
    def is_local(self) -> bool:
        """Whether the other end is in this network namespace too."""
        return self.address == self.peer_address or self.peer.is_loopback


class Missed(Exception):
    """More connections were closed than the kernel could queue."""


class Connections:
    """Two netlink sockets.

    Raises:
        OSError: here and in each method, if the kernel does not respond to such requests.
    """

    def __init__(self) -> None:
        self._requests, self._closings = (
            socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) for _ in range(2)
        )
        try:
            self._requests.settimeout(RESPONSE_S)
            self._closings.setblocking(False)
            self._closings.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
            self._closings.bind((0, DESTROY_GROUPS))
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        """Close both sockets."""
        self._requests.close()
        self._closings.close()

    def established(self) -> Iterator[Connection]:
        """Yield the open connections."""
        for family in (socket.AF_INET, socket.AF_INET6):
            size, flags = HEAD.size + len(ANY_SOCKET), NLM_F_REQUEST | NLM_F_DUMP
            request = (family, socket.IPPROTO_TCP, 0, ESTABLISHED)
            self._requests.send(
                HEAD.pack(size, SOCK_DIAG_BY_FAMILY, flags, 0, 0, *request) + ANY_SOCKET
            )
            kind = SOCK_DIAG_BY_FAMILY
            while kind == SOCK_DIAG_BY_FAMILY:  # any other message ends the list
                for kind, body in _messages(self._requests.recv(READ_BYTES)):
                    if kind == SOCK_DIAG_BY_FAMILY:
                        yield _connection(body)

    def closed(self) -> Iterator[Connection]:
        """Yield the connections that were closed since the last call.

        Raises:
            Missed: some are unknown.
        """
        for _ in range(CLOSED_MAX):
            try:
                received = self._closings.recv(READ_BYTES)
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno == errno.ENOBUFS:
                    raise Missed from error
                raise
            yield from (_connection(body) for _, body in _messages(received))


def _messages(received: bytes) -> Iterator[tuple[int, bytes]]:
    start = 0
    while start < len(received):
        length, kind = MESSAGE.unpack_from(received, start)
        yield kind, received[start + MESSAGE.size : start + length]
        start += _aligned(length)


def _connection(body: bytes) -> Connection:
    family, port, peer_port, address, peer_address, cookie, inode = SOCKET.unpack_from(body)
    size = 4 if family == socket.AF_INET else 16
    ports = int.from_bytes(port), int.from_bytes(peer_port)
    return Connection(cookie, inode, *ports, address[:size], peer_address[:size], _has_sent(body))


def _has_sent(body: bytes) -> bool:
    start = SOCKET.size
    while start < len(body):
        length, kind = ATTRIBUTE.unpack_from(body, start)
        if kind == INET_DIAG_INFO:
            return bool(BYTES_ACKED.unpack_from(body, start + ATTRIBUTE.size)[0] > CONTROL_BYTES)
        start += _aligned(length)
    return True


def _aligned(length: int) -> int:
    return (length + 3) & ~3
