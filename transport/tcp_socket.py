"""Creates sockets for an address to listen on."""

from __future__ import annotations

import socket
from typing import Final

IP_FREEBIND: Final = 15
"""ip(7); the module `socket` has no name for it."""
ANY_ADDRESS: Final = ("0.0.0.0", "::")  # noqa: S104
"""To bind these means all addresses of this machine."""
LOOPBACK: Final = frozenset({"127.0.0.1", "::1"})


def tcp_socket(address: str) -> socket.socket:
    """Return a socket that can be bound to this address, and for "::" to all IPv4 addresses too.

    The address may be missing at the moment: the bridge to containers exists only while there are
    containers. A loopback address must exist.
    """
    six = ":" in address
    unbound = socket.socket(socket.AF_INET6 if six else socket.AF_INET, socket.SOCK_STREAM)
    if six:
        unbound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, address != "::")
    if address not in LOOPBACK:
        unbound.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
    return unbound


def bind_shared(address: str, port: int) -> socket.socket:
    """Bind a port that this user's other processes may also bind. It does not listen yet.

    Raises:
        OSError: another user's process or one that does not share has the port.
    """
    bound = tcp_socket(address)
    try:
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        try:
            bound.bind((address, port))
        except OSError:  # another program's connections in TIME_WAIT
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            bound.bind((address, port))
        # Connections inherit this. Those in TIME_WAIT then leave the port to the next cluster.
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.setblocking(False)
    except OSError:
        bound.close()
        raise
    return bound
