"""Finds the client connections that the processes of a service, a program of the user, have opened.

The kernel tells which socket is at the other end of a connection on this host (`sock_diag`), and
/proc lists the sockets of each process. The user that runs the processes may read both. So a
service can be recognised without an address of its own.

A container usually has a network of its own, which `sock_diag` does not see. It is recognised by
its addresses, which any user may read: /proc/PID/net is that of the process (proc_pid_net(5)).
"""

from __future__ import annotations

import asyncio
import errno
import os
import re
import socket
import struct
from contextlib import suppress
from functools import cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Any, Final, TypeAlias

NETLINK_SOCK_DIAG: Final = 4
SOCK_DIAG_BY_FAMILY: Final = 20
NLM_F_REQUEST: Final = 1
HEADER: Final = struct.Struct("=IHHII")
"""Length, type, flags, sequence number, port."""
ANY_STATE: Final = 0xFFFFFFFF
NO_COOKIE: Final = 0xFFFFFFFF
INODE_AT: Final = HEADER.size + 68
"""Position of the inode number in an answer (struct inet_diag_msg)."""
ANSWER_BYTES_MAX: Final = 8_192
PF_EXITING: Final = 0x4
"""A flag of a process (linux/sched.h), which is set before its files are closed."""
SOCKET: Final = "socket:["
LOCAL_ROUTE: Final = re.compile(r"\|-- (\S+)\n\s+/32 host LOCAL")
"""An address of the host in the routing table."""
IPAddress: TypeAlias = IPv4Address | IPv6Address


def children_of(pid: int) -> list[int]:
    """The children of a process; [] = it has none, or has ended."""
    found = list[int]()
    with suppress(OSError):  # a process or a thread may end between any two calls
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(OSError):
                found += map(int, Path(f"/proc/{pid}/task/{thread}/children").read_text().split())
    return found


def processes_below(pid: int) -> list[int]:
    """All descendants of a process."""
    found, rest = list[int](), [pid]
    while rest:
        children = children_of(rest.pop())
        found += children
        rest += children
    return found


def state_of(pid: int) -> str:
    """The state of a process, as a letter of proc_pid_stat(5); "" = there is no such process."""
    return fields[0].decode() if (fields := _stat_of(pid)) else ""


def is_exiting(pid: int) -> bool:
    """Whether a process has begun to exit. Some of its sockets may still be open."""
    fields = _stat_of(pid)
    return bool(fields and int(fields[6]) & PF_EXITING)


def _stat_of(pid: int) -> list[bytes]:
    """The fields of proc_pid_stat(5) from the state on; [] = there is no such process."""
    with suppress(OSError):
        # Bytes, because the name of the program is before them, and may be anything.
        return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    return []


def sockets_of(pid: int) -> frozenset[int]:
    """The inode numbers of all sockets that a process and its descendants hold."""
    found = set[int]()
    for process in (pid, *processes_below(pid)):
        with suppress(OSError), os.scandir(f"/proc/{process}/fd") as descriptors:
            for descriptor in descriptors:
                with suppress(OSError):  # closed in the meantime
                    name = os.readlink(descriptor.path)
                    if name.startswith(SOCKET):
                        found.add(int(name[len(SOCKET) : -1]))
    return frozenset(found)


def addresses_of(pid: int) -> frozenset[IPAddress]:
    """The IP addresses of a process in another network namespace, without those of this process."""
    return _addresses(str(pid)) - _addresses("self")


def _addresses(process: str) -> frozenset[IPAddress]:
    found = set[IPAddress]()
    with suppress(OSError):  # it has ended
        table = Path(f"/proc/{process}/net/fib_trie").read_text()
        found |= {ip_address(text) for text in LOCAL_ROUTE.findall(table)}
    with suppress(OSError):  # also: without IPv6
        for line in Path(f"/proc/{process}/net/if_inet6").read_text().splitlines():
            found.add(IPv6Address(int(line.split()[0], 16)))
    return frozenset(found)


def address_of(connection: asyncio.Transport) -> IPAddress | None:
    """The address of the client; None = it has none."""
    client = connection.get_extra_info("peername")
    if not isinstance(client, tuple):
        return None  # a unix socket
    address = ip_address(client[0].partition("%")[0])
    return getattr(address, "ipv4_mapped", None) or address


def other_end(connection: asyncio.Transport) -> int:
    """The inode number of the socket at the other end; 0 = it is not on this host."""
    client, own = (connection.get_extra_info(name) for name in ("peername", "sockname"))
    if not isinstance(client, tuple) or not isinstance(own, tuple):
        return 0  # a unix socket
    return _inode_of(client, own)


def is_listening(host: str, port: int) -> bool | None:
    """Whether a socket listens at an IPv4 address of this host; None = the kernel does not say.

    The server notices nothing. As for a new connection, the kernel looks for a listener if no
    connected socket matches.
    """
    with suppress(OSError):
        if kernel_answers():
            return _inode_of((host, port), (host, 0)) != 0
    return None


@cache
def kernel_answers() -> bool:
    """Whether the kernel answers. Some container runtimes have a kernel of their own."""
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as client,
        suppress(OSError),
    ):
        found = _inode_of(client.getsockname(), client.getpeername())
        return found == os.fstat(client.fileno()).st_ino
    return False


def _inode_of(near: tuple[Any, ...], far: tuple[Any, ...]) -> int:
    """The inode number of the socket that is connected from `near` to `far`; 0 = there is none.

    Raises:
        OSError: the kernel does not answer such questions.
    """
    family = socket.AF_INET6 if len(near) > 2 else socket.AF_INET
    request = struct.pack("=BBBxI", family, socket.IPPROTO_TCP, 0, ANY_STATE)
    request += struct.pack("!HH", near[1], far[1])
    for host, *_ in (near, far):
        request += socket.inet_pton(family, host.partition("%")[0]).ljust(16, b"\0")
    request += struct.pack("=III", 0, NO_COOKIE, NO_COOKIE)
    head = HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(head + request)
        answer = kernel.recv(ANSWER_BYTES_MAX)
    _, kind, *_ = HEADER.unpack_from(answer)
    if kind == SOCK_DIAG_BY_FAMILY:
        return int(struct.unpack_from("=I", answer, INODE_AT)[0])
    (error,) = struct.unpack_from("=i", answer, HEADER.size)
    if error == -errno.ENOENT:
        return 0
    raise OSError(-error, os.strerror(-error))
