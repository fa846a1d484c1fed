"""Connects two network namespaces by a pair of virtual Ethernet devices.

See veth(4), rtnetlink(7), netdevice(7), packet(7) and raw(7). Each function acts on its thread's
namespace, and raises `OSError`.
"""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from typing import Final

from conclave.tools.kube.stand_in.pod_network.packets import BYTES_MAX

DEVICE: Final = b"eth0"
NETMASK: Final = "255.255.255.255"
ETH_P_IP: Final = 0x0800
SIOCSIFFLAGS: Final = 0x8914
SIOCSIFADDR: Final = 0x8916
SIOCSIFNETMASK: Final = 0x891C
SIOCSIFMTU: Final = 0x8922
IFF_UP: Final = 1
RTM_NEWLINK: Final = 16
RTM_NEWROUTE: Final = 24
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
ROUTE: Final = struct.Struct("BBxxBBBBI")
"""`rtmsg`: family, length of the prefix, table, origin, scope, type and flags."""
RT_TABLE_MAIN: Final = 254
RTPROT_STATIC: Final = 4
RT_SCOPE_UNIVERSE: Final = 0
RT_SCOPE_LINK: Final = 253
RTN_UNICAST: Final = 1
RTN_BLACKHOLE: Final = 6
RTA_DST: Final = 1
RTA_OIF: Final = 4
RTA_GATEWAY: Final = 5
RTA_METRICS: Final = 8
RTAX_WINDOW: Final = 3
WINDOW_BYTES: Final = 2 * BYTES_MAX
"""The routers' sockets buffer about 200 KiB. With more data under way, they would lose packets."""


def create_pair(other_thread: int) -> None:
    """Create `DEVICE` here, and in the namespace of another thread."""
    name = _attribute(IFLA_IFNAME, DEVICE + b"\0")
    peer = ANY_DEVICE + name + _attribute(IFLA_NET_NS_PID, struct.pack("I", other_thread))
    kind = _attribute(IFLA_INFO_KIND, b"veth")
    data = _attribute(IFLA_INFO_DATA, _attribute(VETH_INFO_PEER, peer))
    _request(RTM_NEWLINK, ANY_DEVICE + name + _attribute(IFLA_LINKINFO, kind + data))


def set_up(address: str, other_end: str) -> None:
    """Give `DEVICE` an address, and a route to the other end."""
    for request, value in ((SIOCSIFADDR, address), (SIOCSIFNETMASK, NETMASK)):
        _configure(DEVICE, request, struct.pack("H2x4s", socket.AF_INET, socket.inet_aton(value)))
    # TCP leaves it to the device to split its packets. With this MTU, none needs that.
    _configure(DEVICE, SIOCSIFMTU, struct.pack("i", BYTES_MAX))
    bring_up(DEVICE)
    device = _attribute(RTA_OIF, struct.pack("I", socket.if_nametoindex(DEVICE.decode())))
    target = _attribute(RTA_DST, socket.inet_aton(other_end))
    _add_route(32, RT_SCOPE_LINK, RTN_UNICAST, target + device)


def route_others_to(gateway: str) -> None:
    """Send the packets for all other addresses to the other end."""
    window = _attribute(RTA_METRICS, _attribute(RTAX_WINDOW, struct.pack("I", WINDOW_BYTES)))
    via = _attribute(RTA_GATEWAY, socket.inet_aton(gateway))
    _add_route(0, RT_SCOPE_UNIVERSE, RTN_UNICAST, via + window)


def drop_others() -> None:
    """Let the kernel drop the packets for other addresses silently.

    A namespace inherits `ip_forward` from this machine. With it, the kernel would refuse them.
    """
    _add_route(0, RT_SCOPE_UNIVERSE, RTN_BLACKHOLE, b"")


def open_receiver() -> socket.socket:
    """Return a socket that gets a copy of each IP packet that arrives at `DEVICE`."""
    receiver = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
    receiver.bind((DEVICE.decode(), ETH_P_IP))
    return receiver


def open_sender() -> socket.socket:
    """Return a socket that sends whole IP packets, with any source."""
    return socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW)


def bring_up(device: bytes) -> None:
    """Let a device send and receive."""
    _configure(device, SIOCSIFFLAGS, struct.pack("H", IFF_UP))


def _add_route(prefix: int, scope: int, kind: int, attributes: bytes) -> None:
    route = ROUTE.pack(socket.AF_INET, prefix, RT_TABLE_MAIN, RTPROT_STATIC, scope, kind, 0)
    _request(RTM_NEWROUTE, route + attributes)


def _request(kind: int, body: bytes) -> None:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.send(HEADER.pack(HEADER.size + len(body), kind, NEW_REQUEST, 1, 0) + body)
        (result,) = struct.unpack_from("i", kernel.recv(4_096), HEADER.size)
    if result:
        raise OSError(-result, os.strerror(-result))


def _configure(device: bytes, request: int, value: bytes) -> None:
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, request, struct.pack("16s24s", device, value))


def _attribute(kind: int, value: bytes) -> bytes:
    """Return an `rtattr`, padded to a multiple of four bytes."""
    return struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)
