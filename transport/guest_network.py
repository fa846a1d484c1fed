"""Decides whether a client runs on this machine, in one of its containers, or on another machine.

Containers are *guests*. They connect through a bridge whose ports are all "cables": veth or netkit
devices with their other end in another network namespace. Any other port may lead to another
machine: a network card, a tunnel, or a tap device, which VPNs and virtual machines use alike.

Source: rtnetlink(7), linux/if_link.h, and proc_net_route(5).
"""

from __future__ import annotations

import errno
import socket
import struct
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import NamedTuple

ROUTES = Path("/proc/thread-self/net/route")
NOT_OWN = (errno.EADDRNOTAVAIL, errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EINVAL, errno.EACCES)
"""Errors for an address that is elsewhere, has no route, lacks its scope, or is a broadcast."""
CABLES = ("veth", "netkit")
MESSAGE = struct.Struct("=IHHII")
"""nlmsghdr: length, type, flags, sequence number, sender."""
LINK = struct.Struct("=4xi8x")
"""ifinfomsg, of which only the index counts."""
ATTRIBUTE = struct.Struct("=HH")
RTM_NEWLINK, RTM_GETLINK, NLM_F_REQUEST_DUMP = 16, 18, 0x301
IFLA_IFNAME, IFLA_MASTER, IFLA_LINKINFO, IFLA_LINK_NETNSID, IFLA_INFO_KIND = 3, 10, 18, 37, 1


class Interface(NamedTuple):
    """A network interface of this machine."""

    number: int
    name: str
    kind: str
    """As in `ip link add … type KIND`; "" = a network card, or loopback."""
    bridge: int
    """The number of the interface that has it as a port; 0 = none."""
    ends_elsewhere: bool
    """Its other end is in another network namespace."""


def guest_bridges() -> list[str]:
    """The names of the bridges to guests, also of those without a guest at the moment."""
    try:
        found = list(_interfaces())
    except OSError:  # a sandbox forbids netlink, so no guest is known
        return []
    shared = {each.bridge for each in found if not (each.kind in CABLES and each.ends_elsewhere)}
    return sorted(
        each.name for each in found if each.kind == "bridge" and each.number not in shared
    )


def is_own_address(host: str, *, if_unknown: bool = False) -> bool:
    """Whether an IP address belongs to this machine, in this network namespace. Sends nothing.

    Args:
        if_unknown: the result if the kernel cannot be asked, as when no descriptor is left.
    """
    try:
        address = _address(host)
    except ValueError:
        return False
    if address.is_loopback or address.is_multicast or address.is_unspecified:
        return address.is_loopback
    try:
        text = host if address.version == 6 else str(address)
        family, *_, name = socket.getaddrinfo(text, 1, flags=socket.AI_NUMERICHOST)[0]
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            # With ip_nonlocal_bind, `bind` takes any address. IPv4 then refuses the `connect`, but
            # IPv6 does not. IPv6 chooses an own destination as the source, but IPv4 may not.
            if family == socket.AF_INET:
                probe.bind((text, 0))
            probe.connect(name)
            return _address(probe.getsockname()[0]) == address
    except OSError as error:
        return if_unknown and error.errno not in NOT_OWN


def is_program_here(client: str, here: str) -> bool:
    """Whether a client runs on this machine, outside of containers.

    Args:
        client, here: the addresses of both ends of its connection.
    """
    return _address(client).is_loopback or client == here


def is_on_this_machine(client: str, here: str) -> bool:
    """Whether a client is a program or a guest of this machine."""
    if is_program_here(client, here):
        return True
    address = _address(client)
    return isinstance(address, IPv4Address) and _interface_to(address) in guest_bridges()


def _address(text: str) -> IPv4Address | IPv6Address:
    address = ip_address(text.partition("%")[0])
    return address.ipv4_mapped or address if isinstance(address, IPv6Address) else address


def _interfaces() -> Iterator[Interface]:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        head = MESSAGE.pack(MESSAGE.size + LINK.size, RTM_GETLINK, NLM_F_REQUEST_DUMP, 1, 0)
        kernel.send(head + LINK.pack(0))
        while True:
            messages = kernel.recv(1 << 16)
            while messages:
                length, kind, *_ = MESSAGE.unpack_from(messages)
                if kind != RTM_NEWLINK:
                    return
                yield _interface(messages[MESSAGE.size : length])
                messages = messages[_aligned(length) :]


def _interface(message: bytes) -> Interface:
    found = _attributes(message[LINK.size :])
    kind = _attributes(found.get(IFLA_LINKINFO, b"")).get(IFLA_INFO_KIND, b"")
    return Interface(
        number=LINK.unpack_from(message)[0],
        name=found[IFLA_IFNAME].rstrip(b"\0").decode(errors="replace"),
        kind=kind.rstrip(b"\0").decode(),
        bridge=int.from_bytes(found.get(IFLA_MASTER, b""), sys.byteorder),
        ends_elsewhere=IFLA_LINK_NETNSID in found,
    )


def _attributes(data: bytes) -> dict[int, bytes]:
    found = {}
    while data:
        length, kind = ATTRIBUTE.unpack_from(data)
        found[kind & 0x3FFF] = data[ATTRIBUTE.size : length]  # the upper bits are flags
        data = data[_aligned(length) :]
    return found


def _aligned(length: int) -> int:
    return (length + 3) & ~3


def _interface_to(address: IPv4Address, routes: Path = ROUTES) -> str:
    """The interface whose own network has this address; "" = no route, or one through a gateway."""
    best, name = -1, ""
    for line in routes.read_text().splitlines()[1:]:
        interface, destination, gateway, *_, mask = line.split()[:8]
        network, bits = _number(destination), _number(mask)
        if int(address) & bits == network and bits > best:
            best, name = bits, interface if _number(gateway) == 0 else ""
    return name


def _number(text: str) -> int:
    """An address of the routing table. Its bytes are in the order of this machine."""
    return int.from_bytes(int(text, 16).to_bytes(4, sys.byteorder), "big")
