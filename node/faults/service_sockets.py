"""Finds the client connections that the processes of a service, a program of the user, have opened.

The kernel tells which socket is at the other end of a connection on this host
(`transport.local_socket`), and /proc lists the sockets of each process. The user that runs the
processes may read both. So a service can be recognised without an address of its own.

A container usually has a network of its own, which that lookup does not see. It is recognised by
its addresses, which any user may read: /proc/PID/net is that of the process (proc_pid_net(5)).
"""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final, TypeAlias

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
    return sockets_in((pid, *processes_below(pid)))


def sockets_in(pids: Iterable[int]) -> frozenset[int]:
    """The inode numbers of the sockets that these processes hold."""
    found = set[int]()
    for process in pids:
        with suppress(OSError), os.scandir(f"/proc/{process}/fd") as descriptors:
            for descriptor in descriptors:
                with suppress(OSError):  # closed in the meantime
                    name = os.readlink(descriptor.path)
                    if name.startswith(SOCKET):
                        found.add(int(name[len(SOCKET) : -1]))
    return frozenset(found)


def accounts_below(pid: int) -> set[int]:
    """The effective user IDs of all descendants of a process."""
    found = set[int]()
    for process in processes_below(pid):
        with suppress(OSError):  # it has ended
            status = Path(f"/proc/{process}/status").read_bytes()
            found.add(int(status.partition(b"\nUid:")[2].split()[1]))
    return found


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
