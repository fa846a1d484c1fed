"""Copies the bytes of established connections: encrypts to the peer, and decrypts to the member.

A *link* is one connection to the member's ZeroMQ and one to a peer. While either socket refuses
data, the link reads nothing, so it holds one slice at most and the sender feels the back pressure.
Links take turns by slices, so a snapshot does not hold up a heartbeat. When one socket ends, the
other is closed.
"""

from __future__ import annotations

import select
import socket
import ssl
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from conclave import syscalls

SLICE_BYTES: Final = 64 * 1024
RECORD_BYTES_MAX: Final = 16 * 1024


class Session(NamedTuple):
    """A TLS connection after its handshake."""

    socket: socket.socket
    tls: ssl.SSLObject
    incoming: ssl.MemoryBIO
    outgoing: ssl.MemoryBIO


class Link:
    """Its steps raise OSError when the link has ended."""

    def __init__(self, inner: socket.socket, session: Session, poll: select.epoll) -> None:
        self.inner = inner
        self.outer, self._tls, self._incoming, self._outgoing = session
        self._poll = poll
        self._blocked: socket.socket | None = None
        """The socket that has not taken `_unsent` yet."""
        self._unsent = b""

    def on_inner(self) -> None:
        """Handle an event of the socket to the member."""
        if self._blocked is not None:
            self._resume(self.inner)
        elif data := _receive(self.inner):
            self._tls.write(data)
            self._send(self.outer, self._outgoing.read())

    def on_outer(self) -> None:
        """Handle an event of the socket to the peer."""
        if self._blocked is not None:
            self._resume(self.outer)
        elif data := _receive(self.outer):
            self._incoming.write(data)
            self.decrypt()

    def decrypt(self) -> None:
        """Pass the complete records that have arrived on to the member."""
        data = b""
        try:
            while self._incoming.pending or self._tls.pending():
                if not (record := self._tls.read(RECORD_BYTES_MAX)):
                    raise ConnectionResetError
                data += record
        except ssl.SSLWantReadError:
            pass  # the rest of a record is still to come
        if self._outgoing.pending > SLICE_BYTES:  # responses to endless key updates
            raise ConnectionAbortedError
        if data:
            self._send(self.inner, data)

    def _send(self, to: socket.socket, data: bytes) -> None:
        try:
            sent = to.send(data)
        except BlockingIOError:
            sent = 0
        if sent < len(data):
            self._unsent = data[sent:]
            self._block(to)
        elif self._blocked is not None:
            self._unsent = b""
            self._block(None)

    def _resume(self, signalled: socket.socket) -> None:
        if signalled is self._blocked:
            self._send(signalled, self._unsent)
            return
        # The other socket reports only its end, or an event from before the link was blocked.
        ended = select.poll()
        ended.register(signalled, 0)
        if ended.poll(0):
            raise ConnectionResetError

    def _block(self, blocked: socket.socket | None) -> None:
        if blocked is self._blocked:
            return
        self._blocked = blocked
        for each in (self.inner, self.outer):
            writable = select.EPOLLOUT if each is blocked else 0
            self._poll.modify(each, select.EPOLLIN if blocked is None else writable)


class Pump:
    """All links of a tunnel."""

    def __init__(self) -> None:
        self._poll = select.epoll()
        self._steps: dict[int, tuple[Link, Callable[[], None]]] = {}
        self._new: deque[Link] = deque()
        self._bell = syscalls.eventfd(0)
        self._poll.register(self._bell, select.EPOLLIN)

    @property
    def links(self) -> int:
        """The number of links."""
        return len(self._steps) // 2

    def add(self, inner: socket.socket, session: Session) -> None:
        """Take over both sockets, which do not block. Any thread may call this."""
        self._new.append(Link(inner, session, self._poll))
        syscalls.eventfd_write(self._bell, 1)

    def run(self) -> None:
        """Copy forever."""
        poll, steps = self._poll.poll, self._steps
        while True:
            for descriptor, _ in poll(-1, 64):
                if descriptor == self._bell:
                    self._adopt_links()
                elif found := steps.get(descriptor):  # else closed in this pass
                    self._run_step(*found)

    def _adopt_links(self) -> None:
        syscalls.eventfd_read(self._bell)
        while self._new:
            link = self._new.popleft()
            for each, step in ((link.inner, link.on_inner), (link.outer, link.on_outer)):
                self._steps[each.fileno()] = link, step
                self._poll.register(each, select.EPOLLIN)
            self._run_step(link, link.decrypt)  # data that came with the handshake

    def _run_step(self, link: Link, step: Callable[[], None]) -> None:
        try:
            step()
        except OSError:
            for each in (link.inner, link.outer):
                del self._steps[each.fileno()]
                self._poll.unregister(each)
                each.close()


def _receive(source: socket.socket) -> bytes:
    """Return a slice; b"" = nothing has arrived."""
    try:
        data = source.recv(SLICE_BYTES)
    except BlockingIOError:
        return b""
    if not data:
        raise ConnectionResetError
    return data
