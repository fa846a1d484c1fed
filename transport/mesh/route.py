"""The addresses at which the members of a cluster listen for each other.

    127.0.0.1:2380              a port, for all channels
    unix:peer.sock              a unix socket, for all channels
    tls:m1@127.0.0.1:2380       TLS to the server named m1, at either of these
    /run/conclave/c/1f          the sockets 1f.0, 1f.1 … of a member in a directory

- **Started by one supervisor:** members share a private directory. Member m has the unix sockets
  `<directory>/<m as 16 hex digits>.<channel number>`, one per channel, one that ends with `.r` to
  receive rings, and a lock file.
- **Started one by one:** each member has ports or sockets for all channels. Its address may change
  while the others run. TLS goes through `transport.mesh.tunnel`.

Both kinds can be in one cluster. All members are on one machine, because the incarnations of a
member are ordered by the host's clock (`transport.mesh.peer_connection`).
"""

from __future__ import annotations

import ipaddress
import os
import socket
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

from conclave.transport.claim import Claim
from conclave.transport.mesh.frame import Channel

if TYPE_CHECKING:
    from conclave.transport.mesh.zeromq import Bound

UNIX = "unix:"
TLS = "tls:"
ANNOUNCED_BYTES_MAX = 200
"""An announced address must fit into a routing ID of ZeroMQ."""
BYTES_MAX = 105
"""Limit of an address. With a channel number, it must fit into `sockaddr_un`."""


class Routes(Protocol):
    """The addresses of all members, as `transport.mesh.zeromq` takes them."""

    def claim(self) -> Claim | None:
        """Lock this member's addresses, if binding alone does not detect a conflict.

        Raises:
            Claimed: another process uses them.
        """

    def own(self) -> Sequence[tuple[Channel | None, str | Bound]]:
        """Return this member's addresses and the channel of each; None = all channels."""

    def to(self, member: int, channel: Channel) -> str:
        """Return the address of a member; "" = unknown at the moment."""

    def ring_socket(self, member: int) -> str:
        """Return the path at which a member takes rings (`transport.mesh.rings`); "" = none."""

    @property
    def announced(self) -> str:
        """The address that this member sends to others; "" = they know it."""

    def heard(self, member: int, address: str) -> None:
        """Process the address that a member has sent."""


class UnixRoutes:
    """Sockets in one directory. It is absolute, private (0700), and short: 107 bytes with the
    name."""

    def __init__(
        self,
        directory: str,
        member: int,
        address_of: Callable[[int], str] = lambda member: "",
        heard: Callable[[int, str], object] = lambda member, address: None,
    ) -> None:
        """`member` is the member that owns these routes.

        `address_of` returns the address of members without a socket here, or "". `heard` is called
        with the addresses that such members send.
        """
        self._directory = directory
        self._member = member
        self._address_of = address_of
        self._heard = heard

    def claim(self) -> Claim:
        """Lock this member's name in the directory."""
        return Claim(f"{self._directory}/{self._member:016x}.lock")

    def own(self) -> list[tuple[Channel | None, str]]:
        """Return one socket for each channel."""
        own = socket_address(self._directory, self._member)
        return [(channel, endpoint_of(own, channel)) for channel in Channel]

    def to(self, member: int, channel: Channel) -> str:
        """Return a member's socket in the directory, which may not exist yet, or its port."""
        here = endpoint_of(socket_address(self._directory, member), channel)
        if os.path.exists(here):
            return here
        address = self._address_of(member)
        return endpoint_of(address, channel) if is_port(address) else here

    def ring_socket(self, member: int) -> str:
        """Return a path in the directory, which may not exist."""
        return f"{socket_address(self._directory, member)}.r"

    @property
    def announced(self) -> str:
        """Return the own sockets, for members outside of the directory."""
        own = socket_address(self._directory, self._member)
        return own if own.isascii() else ""

    def heard(self, member: int, address: str) -> None:
        """Report the port of a member outside of the directory."""
        if is_port(address):
            self._heard(member, address)


class TcpRoutes:
    """Ports or unix sockets, each for all channels."""

    def __init__(
        self,
        listeners: Sequence[Bound],
        address_of: Callable[[int], str],
        announced: Callable[[], str] = str,
        heard: Callable[[int, str], object] = lambda member, address: None,
        tunnel_to: Callable[[str], str] = lambda address: "",
    ) -> None:
        """The mesh takes over `listeners`. `address_of` returns the address of a member, or "".

        `tunnel_to` returns the path of a socket that leads to a TLS address, or raises OSError.
        `announced` returns the address that this member sends to others, if known. `heard` is
        called with the addresses that they send.
        """
        self._listeners = listeners
        self._tunnel_to = tunnel_to
        self._address_of = address_of
        self._announced = announced
        self._heard = heard

    def claim(self) -> None:
        """No effect: a port cannot be bound twice."""

    def own(self) -> list[tuple[Channel | None, Bound]]:
        """Return the listeners."""
        return [(None, listener) for listener in self._listeners]

    def to(self, member: int, channel: Channel) -> str:
        """Return a member's port, the same for every channel, or its socket. A path that is too
        long for a socket is treated as unknown, because the log may contain one."""
        address = self._address_of(member)
        if address.startswith(TLS):
            try:
                return self._tunnel_to(address)
            except OSError:  # the mesh asks again while the member is not connected
                return ""
        return endpoint_of(address, channel) if len(os.fsencode(address)) <= BYTES_MAX else ""

    def ring_socket(self, member: int) -> str:
        """Return "": members with a port have no common directory."""
        return ""

    @property
    def announced(self) -> str:
        """Return the address that is known now."""
        address = self._announced()
        return address if address.isascii() and len(address) <= ANNOUNCED_BYTES_MAX else ""

    def heard(self, member: int, address: str) -> None:
        """Report the address of a member."""
        self._heard(member, address)


def socket_address(directory: str, member: int) -> str:
    """Return the address of a member's sockets in a directory."""
    return f"{directory}/{member:016x}"


def is_port(address: str) -> bool:
    """Return whether an address is "host:port", without TLS."""
    return bool(address) and not address.startswith(("/", UNIX, TLS))


def split_tls(address: str) -> tuple[str, str]:
    """Return the server's name and the address beneath TLS; "" and `address` if it has no TLS."""
    if not address.startswith(TLS):
        return "", address
    name, _, beneath = address.removeprefix(TLS).partition("@")
    return name, beneath


def socket_target(address: str) -> tuple[socket.AddressFamily, str | tuple[str, int]]:
    """Return the family and the argument of `connect` for an address without TLS."""
    if not is_port(address):
        return socket.AF_UNIX, endpoint_of(address, Channel.CONTROL)
    host, _, port = address.rpartition(":")
    return socket.AF_INET6 if ":" in host else socket.AF_INET, (host.strip("[]"), int(port))


def endpoint_of(address: str, channel: Channel) -> str:
    """Return an address without TLS in the form of `transport.mesh.zeromq`; "" = unknown."""
    if is_port(address):
        return f"tcp://{address}"
    if address.startswith(UNIX):
        path = address.removeprefix(UNIX)
        return f"./{path}" if path.startswith("@") else path  # ZeroMQ reads @ as abstract
    return f"{address}.{channel.value}" if address else ""


def loopback_address(host: str, port: int) -> str:
    """Return "127.0.0.1:2380" for localhost and 2380; "" if the host is not a loopback address.

    Other names are not resolved, because their address may change.
    """
    if not 0 < port < 1 << 16:
        return ""
    if host == "localhost":
        return f"127.0.0.1:{port}"
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return ""
    if not address.is_loopback or "%" in host:  # ZeroMQ accepts no scope IDs
        return ""
    return f"[{address}]:{port}" if address.version == 6 else f"{address}:{port}"
