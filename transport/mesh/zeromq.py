"""ZeroMQ sockets with the settings that conclave needs. The only module that imports `zmq`.

A `Listener` (ROUTER) receives, a `Dialer` (DEALER) sends. So two members have one connection per
direction and channel. An address is a path or "tcp://host:port". A comment beside each setting
gives its reason. One exchange goes both ways: a future member can `ask` for the member list, and a
listener can `reply`.

A ZeroMQ socket makes progress only while its owner calls it. Even a new connection is only a
command in the socket's internal mailbox, and its descriptor signals new commands only once. So all
sockets share one epoll set. The loop waits for that set, and `Sockets.notice` lets each signalled
socket read its mailbox.

Create `Sockets` after the last fork, because ZeroMQ's I/O thread does not survive one. Use them
from one thread.
"""

from __future__ import annotations

import os
import select
import socket as system_socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, NamedTuple

import zmq

from conclave.transport.errors import TransportError

PATH_BYTES_MAX: Final = 107
"""Size of the path in `sockaddr_un`, without its final zero."""

REPLIES_MAX: Final = 16
"""Replies that wait for one client. Further ones are dropped."""
RECONNECT_MS: Final = 2
"""First interval before reconnecting to a peer. Short, so that a living peer is recognized soon."""
RECONNECT_MS_MAX: Final = 200

# Plain integers: an enumeration would cost 0.3 µs more per call.
_NOBLOCK: Final = int(zmq.NOBLOCK)
_EVENTS: Final = int(zmq.EVENTS)
_RCVMORE: Final = int(zmq.RCVMORE)
_POLLIN: Final = int(zmq.POLLIN)
_POLLOUT: Final = int(zmq.POLLOUT)


class PathTooLong(TransportError):
    """An ipc path that is too long for a unix socket."""

    def __init__(self, path: str) -> None:
        """`path` is the path as configured."""
        super().__init__(f"{path!r} is longer than {PATH_BYTES_MAX} bytes")
        self.path = path


class CannotListen(TransportError):
    """An address that cannot be bound."""

    def __init__(self, address: str, reason: str) -> None:
        """`reason` is the system's error text."""
        super().__init__(f"cannot listen on {address}: {reason}")
        self.address = address
        self.reason = reason


class ThreadsRefused(TransportError):
    """The system forbids a system call that ZeroMQ needs for its threads."""

    def __init__(self) -> None:
        """The message names the call and the settings that forbid it."""
        super().__init__(
            "ZeroMQ needs the system call sched_setscheduler, which is blocked: allow it in "
            "the container's seccomp profile, or in SystemCallFilter= of the systemd unit"
        )


class Bound(NamedTuple):
    """A TCP or unix socket that is bound already."""

    socket: system_socket.socket
    sources: tuple[str, ...] = ()
    """The IP addresses from which it accepts connections; () = any."""

    @property
    def name(self) -> str:
        """Its "host:port", or its path."""
        name = self.socket.getsockname()
        return f"{name[0]}:{name[1]}" if isinstance(name, tuple) else str(name)


class Listener:
    """Receives complete messages from all dialers that connect to its address."""

    def __init__(self, socket: zmq.Socket[bytes]) -> None:
        """`socket` is bound, and owned by this object."""
        self._socket = socket
        self.news = True
        """Something may have arrived; False = `receive` returns None."""

    def notice(self) -> None:
        """Record that something may have arrived."""
        self.news = True

    def receive(self) -> tuple[bytes, bytes] | None:
        """Return the routing ID and the message, or None if nothing has arrived.

        A new connection appears as an empty message. A message with several parts is invalid. It is
        returned as an empty message with an empty routing ID, which the caller rejects.
        """
        if not self.news:
            return None
        socket = self._socket
        if not socket.get(_EVENTS) & _POLLIN:  # type: ignore[operator]
            self.news = False
            return None
        identity = socket.recv(_NOBLOCK)
        message = socket.recv(_NOBLOCK)
        if not socket.get(_RCVMORE):
            return identity, message
        while socket.get(_RCVMORE):
            socket.recv(_NOBLOCK)
        return b"", b""

    def reply(self, identity: bytes, message: bytes) -> None:
        """Answer on the connection of a received message. Dropped if the client has gone or does
        not read."""
        with suppress(zmq.ZMQError):
            self._socket.send_multipart([identity, message], _NOBLOCK)


class Dialer:
    """Sends complete messages to one address while it is connected. Never blocks."""

    def __init__(self, socket: zmq.Socket[bytes], lost: Callable[[], None]) -> None:
        """`socket` is owned by this object. `lost` is called each time its connection ends."""
        self._socket = socket
        self._lost = lost
        self._was_connected = False

    def notice(self) -> None:
        """Handle a new or lost connection, or a queue that has space again."""
        self.connected()

    def connected(self) -> bool:
        """Return whether a message would be accepted now."""
        connected = bool(self._socket.get(_EVENTS) & _POLLOUT)  # type: ignore[operator]
        if self._was_connected and not connected:
            self._lost()  # or its queue is full, because the peer does not read
        self._was_connected = connected
        return connected

    def send(self, message: bytes) -> bool:
        """Send a message; False = not connected, or the queue is full.

        Sending also reads the mailbox, so the descriptor does not signal those commands again.
        """
        try:
            self._socket.send(message, _NOBLOCK)
        except zmq.Again:
            self.connected()
            return False
        self._was_connected = True
        return True


class Unreachable(Dialer):
    """A peer without a usable address: never connected, and every message is refused."""

    def __init__(self) -> None:
        """There is no socket."""

    def connected(self) -> bool:
        return False

    def send(self, message: bytes) -> bool:
        return False


class Sockets:
    """A ZeroMQ context with one I/O thread, and its sockets."""

    def __init__(self, *, message_bytes_max: int) -> None:
        """Start the I/O thread. Call this only in the process that uses it, not before a fork."""
        self._context = _context()
        self._message_bytes_max = message_bytes_max
        self._epoll = select.epoll()
        self._watched: dict[int, Callable[[], object]] = {}

    def fileno(self) -> int:
        """Return the descriptor that is readable while a socket is signalled; see `notice`."""
        return self._epoll.fileno()

    def notice(self) -> None:
        """Call the callback of each readable descriptor. A socket then reads its mailbox."""
        for descriptor, _ in self._epoll.poll(0):
            if (notice := self._watched.get(descriptor)) is not None:  # else closed by another one
                notice()

    def watch(self, descriptor: int, notice: Callable[[], object]) -> None:
        """Let `notice` be called while this descriptor is readable. It need not be ZeroMQ's."""
        self._epoll.register(descriptor, select.EPOLLIN)
        self._watched[descriptor] = notice

    def unwatch(self, descriptor: int) -> None:
        """Forget a descriptor. Call it before closing, because the number can be reused at once."""
        self._epoll.unregister(descriptor)
        del self._watched[descriptor]

    def listen(self, address: str | Bound, *, queue_messages_max: int) -> Listener:
        """Bind `address`, or take over a socket. The socket file of a dead process is replaced.

        ZeroMQ would also replace the file of a living process and take over its traffic. So the
        caller must hold the claim on the path (see `transport.claim`).

        Raises:
            PathTooLong: the path does not fit into a socket address.
            CannotListen: the address is in use or not local.
        """
        socket = self._socket(zmq.ROUTER)
        socket.set(zmq.RCVHWM, queue_messages_max)
        # A larger message closes the connection before its memory is allocated.
        socket.set(zmq.MAXMSGSIZE, self._message_bytes_max)
        # A dialer may reconnect before this side has noticed the lost connection. Use the new one.
        # By default, ZeroMQ ignores it while the old one exists.
        socket.set(zmq.ROUTER_HANDOVER, 1)
        socket.set(zmq.SNDHWM, REPLIES_MAX)
        name = address if isinstance(address, str) else address.name
        try:
            if isinstance(address, Bound):
                _take_over(socket, address)
            else:
                socket.bind(_endpoint(address))
        except (zmq.ZMQError, OSError) as error:
            raise CannotListen(name, os.strerror(error.errno or 0)) from error
        listener = Listener(socket)
        self._watch(socket, listener)
        return listener

    def dial(
        self,
        address: str,
        identity: bytes,
        *,
        queue_messages_max: int,
        lost: Callable[[], None] = lambda: None,
    ) -> Dialer:
        """Connect to `address` now, or as soon as it is bound, and announce `identity`.

        An address that is empty or invalid gives a dialer that never connects. The log may contain
        such an address, and an exception would end all members.

        `lost` is called when the connection ends, in the next call of `notice`. After the kill of a
        process, this takes about 2 ms.

        Each dialer of a context needs a new identity (see `transport.mesh.frame.Identity`).

        Raises:
            PathTooLong: the path does not fit into a socket address.
        """
        if not address:
            return Unreachable()
        socket = self._socket(zmq.DEALER)
        socket.set(zmq.SNDHWM, queue_messages_max)
        socket.set(zmq.ROUTING_ID, identity)
        # Without it, messages are queued while nothing listens, and reach the next process that
        # binds.
        socket.set(zmq.IMMEDIATE, 1)
        # Send an empty message on each connection, so that the other side learns the incarnation.
        socket.set(zmq.PROBE_ROUTER, 1)
        socket.set(zmq.RECONNECT_IVL, RECONNECT_MS)
        socket.set(zmq.RECONNECT_IVL_MAX, RECONNECT_MS_MAX)
        try:
            socket.connect(_endpoint(address))
        except zmq.ZMQError:
            socket.close(0)
            return Unreachable()
        dialer = Dialer(socket, lost)
        self._watch(socket, dialer)
        return dialer

    def hang_up(self, dialer: Dialer) -> None:
        """Close one dialer at once. Its queued messages are dropped."""
        if isinstance(dialer, Unreachable):
            return
        socket = dialer._socket  # both classes are in this module
        self.unwatch(socket.fileno())
        socket.close(0)

    def close(self) -> None:
        """Close all sockets at once and end the I/O thread. Queued messages are dropped."""
        self._epoll.close()
        self._watched.clear()
        self._context.destroy(0)

    def _socket(self, kind: int) -> zmq.Socket[bytes]:
        socket = self._context.socket(kind)
        # Without it, a closed socket with unsent messages keeps the process from ending.
        socket.set(zmq.LINGER, 0)
        socket.set(zmq.IPV6, 1)  # [::1] is loopback too; off by default, for names as well
        return socket

    def _watch(self, socket: zmq.Socket[bytes], watched: Listener | Dialer) -> None:
        self.watch(socket.fileno(), watched.notice)
        # The descriptor does not signal again what arrived before the registration.
        watched.notice()


def ask(address: str, question: bytes, timeout_seconds: float) -> bytes | None:
    """Send a question to the listener at `address` and wait; None = no answer in time.

    Raises:
        ThreadsRefused: ZeroMQ cannot run on this system.
    """
    with _context() as context, context.socket(zmq.DEALER) as socket:
        socket.set(zmq.LINGER, 0)
        socket.set(zmq.IPV6, 1)
        socket.connect(_endpoint(address))
        socket.send(question)
        if not socket.poll(int(timeout_seconds * 1000)):
            return None
        return b"".join(socket.recv_multipart())


def _take_over(socket: zmq.Socket[bytes], bound: Bound) -> None:
    """Let ZeroMQ accept at a socket, and close it in the end. The endpoint only names its kind."""
    family = bound.socket.family
    bound.socket.listen()
    bound.socket.setblocking(False)
    socket.set(zmq.IPV6, family == system_socket.AF_INET6)  # the family of the filters
    for source in bound.sources:
        socket.set(zmq.TCP_ACCEPT_FILTER, source.encode())
    socket.set(zmq.USE_FD, bound.socket.detach())
    socket.bind("ipc://bound" if family == system_socket.AF_UNIX else "tcp://*:*")


def _context() -> zmq.Context[zmq.Socket[bytes]]:
    """A context with one I/O thread.

    An ordinary I/O thread preempts the sender on each message. With the batch policy, it runs when
    the sender waits, or at once on an idle processor. On two busy processors, a send then costs 20
    µs instead of 60.

    ZeroMQ ends the process if the system refuses the policy, and it sets one even if none is
    chosen. So each policy is tried first, on a separate thread.

    Raises:
        ThreadsRefused: the system refuses every policy.
    """
    with ThreadPoolExecutor(1) as thread:
        batch = thread.submit(_takes_policy, os.SCHED_BATCH).result()
        if not batch and not thread.submit(_takes_policy, None).result():
            raise ThreadsRefused
    context = zmq.Context(io_threads=1)
    if batch:
        context.set(zmq.THREAD_PRIORITY, 0)
        context.set(zmq.THREAD_SCHED_POLICY, os.SCHED_BATCH)
    return context


def _takes_policy(policy: int | None) -> bool:
    """Whether this thread may set a scheduling policy; None = its current one."""
    try:
        present, parameters = os.sched_getscheduler(0), os.sched_getparam(0)
        if policy is None:
            os.sched_setscheduler(0, present, parameters)
        else:
            os.sched_setscheduler(0, policy, os.sched_param(0))
    except OSError:
        return False
    return True


def _endpoint(address: str) -> str:
    if address.startswith("tcp://"):
        return address
    if len(os.fsencode(address)) > PATH_BYTES_MAX:
        raise PathTooLong(address)
    return f"ipc://{address}"
