"""Connects two network namespaces by a pair of virtual Ethernet devices.

See veth(4), rtnetlink(7) and netdevice(7). Each function acts on its thread's namespace.
"""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from typing import Final

DEVICE: Final = b"eth0"
NETMASK: Final = "255.255.255.252"
SIOCSIFFLAGS: Final = 0x8914
SIOCSIFADDR: Final = 0x8916
SIOCSIFNETMASK: Final = 0x891C
IFF_UP: Final = 1
RTM_NEWLINK: Final = 16
NEW_REQUEST: Final = 0x1 | 0x4 | 0x200 | 0x400
"""NLM_F_REQUEST, NLM_F_ACK, NLM_F_EXCL and NLM_F_CREATE."""
IFLA_IFNAME: Final = 3
IFLA_LINKINFO: Final = 18
IFLA_NET_NS_PID: Final = 19
IFLA_INFO_KIND: Final = 1
IFLA_INFO_DATA: Final = 2
VETH_INFO_PEER: Final = 1
HEADER: Final = struct.Struct("IHHII")
"""`nlmsghdr`: length, type, flags, sequence number and port."""
ANY_DEVICE: Final = bytes(16)
"""An empty `ifinfomsg`."""


def create_pair(other_thread: int) -> None:
    """Create `DEVICE` here, and in the namespace of another thread. Raises `OSError`."""
    name = _attribute(IFLA_IFNAME, DEVICE + b"\0")
    peer = ANY_DEVICE + name + _attribute(IFLA_NET_NS_PID, struct.pack("I", other_thread))
    kind = _attribute(IFLA_INFO_KIND, b"veth")
    data = _attribute(IFLA_INFO_DATA, _attribute(VETH_INFO_PEER, peer))
    body = ANY_DEVICE + name + _attribute(IFLA_LINKINFO, kind + data)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.send(HEADER.pack(HEADER.size + len(body), RTM_NEWLINK, NEW_REQUEST, 1, 0) + body)
        (result,) = struct.unpack_from("i", kernel.recv(4_096), HEADER.size)
    if result:
        raise OSError(-result, os.strerror(-result))


def set_address(address: str) -> None:
    """Give `DEVICE` an address, and bring it up. Its only route leads to the other end."""
    for request, value in ((SIOCSIFADDR, address), (SIOCSIFNETMASK, NETMASK)):
        _configure(DEVICE, request, struct.pack("H2x4s", socket.AF_INET, socket.inet_aton(value)))
    bring_up(DEVICE)


def bring_up(device: bytes) -> None:
    """Let a device send and receive."""
    _configure(device, SIOCSIFFLAGS, struct.pack("H", IFF_UP))


def _configure(device: bytes, request: int, value: bytes) -> None:
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, request, struct.pack("16s24s", device, value))


def _attribute(kind: int, value: bytes) -> bytes:
    """Return an `rtattr`, padded to a multiple of four bytes."""
    return struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)
