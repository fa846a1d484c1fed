"""Asks the kernel about the TCP sockets of this network namespace, without root.

Both ends of a local connection are sockets here. So a server can learn which account its client
has, and which socket it uses. One lookup takes microseconds, however many sockets there are.

Source: sock_diag(7), linux/inet_diag.h, user_namespaces(7).
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import threading
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

if TYPE_CHECKING:
    import asyncio

NETLINK_SOCK_DIAG: Final = 4
SOCK_DIAG_BY_FAMILY: Final = 20
NLM_F_REQUEST: Final = 1
ANY_STATE: Final = 0xFFFFFFFF
NO_COOKIE: Final = 0xFFFFFFFF
LOOPBACK_INDEX: Final = 1
"""With this interface, a lookup also finds a socket that is bound to `lo`."""
TCP_LISTEN: Final = 10
ADDRESSES: Final = struct.Struct("!HH16s16s")
HEAD: Final = struct.Struct("=IHHII BBBxI")
"""nlmsghdr, and the beginning of inet_diag_req_v2."""
TAIL: Final = struct.pack("=III", LOOPBACK_INDEX, NO_COOKIE, NO_COOKIE)
HEADS: Final = {
    family: HEAD.pack(
        *(HEAD.size + ADDRESSES.size + len(TAIL), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0),
        *(family, socket.IPPROTO_TCP, 0, ANY_STATE),
    )
    for family in (socket.AF_INET, socket.AF_INET6)
}
FOUND: Final = struct.Struct("=16x xB62xII")
"""The state, the user ID and the inode in inet_diag_msg."""
ERROR: Final = struct.Struct("=4xH10xi")
"""The type of a response, and its error number if it has one."""
RESPONSE_BYTES_MAX: Final = 400
"""The attributes after inet_diag_msg are not needed, and may be cut off."""
SHORTAGES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS)
ALL_USER_IDS: Final = ["0", "0", str((1 << 32) - 1)]
OVERFLOW_USER_ID: Final = Path("/proc/sys/kernel/overflowuid")
SocketName: TypeAlias = tuple[Any, ...]


class LocalSocket(NamedTuple):
    """A socket of this network namespace."""

    state: int
    uid: int
    """The account that has created it. Meaningless without an inode."""
    inode: int
    """0 = no process holds the socket any more."""


_threads = threading.local()
"""Each thread keeps its connection to the kernel, which halves the time of a lookup."""
os.register_at_fork(after_in_child=lambda: vars(_threads).clear())


def find_socket(near: SocketName, far: SocketName) -> LocalSocket | None:
    """The socket that is connected from `near` to `far`, or else the one that listens at `near`.

    Raises:
        OSError: the kernel does not respond to such requests.
    """
    try:
        kernel = _threads.kernel
    except AttributeError:
        kernel = _threads.kernel = _connect()
    return _look_up(kernel, near, far)


def _connect() -> socket.socket:
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG)


def _look_up(kernel: socket.socket, near: SocketName, far: SocketName) -> LocalSocket | None:
    family = socket.AF_INET6 if len(near) > 2 else socket.AF_INET
    source = socket.inet_pton(family, near[0].partition("%")[0])
    destination = socket.inet_pton(family, far[0].partition("%")[0])
    kernel.send(HEADS[family] + ADDRESSES.pack(near[1], far[1], source, destination) + TAIL)
    response = kernel.recv(RESPONSE_BYTES_MAX)
    kind, error = ERROR.unpack_from(response)
    if kind == SOCK_DIAG_BY_FAMILY:
        return LocalSocket._make(FOUND.unpack_from(response))
    if error == -errno.ENOENT:
        return None
    raise OSError(-error, os.strerror(-error))


def other_end(connection: asyncio.Transport) -> int:
    """The inode number of the socket at the other end; 0 = it is not on this host."""
    client, own = (connection.get_extra_info(name) for name in ("peername", "sockname"))
    if not isinstance(client, tuple) or not isinstance(own, tuple):
        return 0  # a unix socket
    found = find_socket(client, own)
    return found.inode if found else 0


def is_listening(host: str, port: int) -> bool | None:
    """Whether a socket listens at an IPv4 address of this host; None = the kernel does not say.

    The server notices nothing.
    """
    with suppress(OSError):
        if kernel_answers():
            return find_socket((host, port), (host, 0)) is not None
    return None


@cache
def kernel_answers() -> bool:
    """Whether lookups work. Some sandboxes have a kernel of their own, or forbid netlink.

    Raises:
        OSError: a resource is short at the moment, so the result is unknown.
    """
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as client,
    ):
        try:
            with _connect() as kernel:
                found = _look_up(kernel, client.getsockname(), client.getpeername())
        except OSError as error:
            if error.errno in SHORTAGES:
                raise
            return False
        return found is not None and found.inode == os.fstat(client.fileno()).st_ino


def why_accounts_are_unknown() -> str:
    """Why this process cannot tell its own clients from those of other accounts; "" = it can.

    Raises:
        OSError: as for `kernel_answers`.
    """
    if not kernel_answers():
        return "this kernel or sandbox has no sock_diag"
    with suppress(FileNotFoundError):  # a sandbox may hide /proc/sys
        if has_user_namespace() and os.geteuid() == int(OVERFLOW_USER_ID.read_text()):
            return "all accounts have the same ID in this user namespace"
    return ""


def has_user_namespace() -> bool:
    """Whether this process sees only some of the machine's accounts, as in a rootless container."""
    try:
        return Path("/proc/self/uid_map").read_text().split() != ALL_USER_IDS
    except FileNotFoundError:  # the kernel has no user namespaces
        return False
