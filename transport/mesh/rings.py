"""Sets up and ends the rings between members. A ring is a one-way queue in shared memory.

The writer creates the ring, connects to the reader's unix socket, and sends one message: its
identity (the *greeting*) and the ring's file descriptors.

The connection carries no frames. It stays open so that each side notices the end of the other. So a
ring belongs to two processes, and a restart of either needs a new ring.
"""

from __future__ import annotations

import errno
import os
import socket
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final

from conclave.transport.mesh.zeromq import Sockets
from conclave.transport.shared_memory.ring import Descriptors, RingReader, RingWriter

WRITERS_MAX: Final = 64
"""Rings to one member. Further ones are refused, and their writers use ZeroMQ."""
GREETING_BYTES_MAX: Final = 256


class OutgoingRing:
    """The ring to one process of a peer."""

    def __init__(self, path: str, greeting: bytes, size: int, sockets: Sockets) -> None:
        """Create a ring, and hand it to the process that listens at `path`.

        Raises:
            FileNotFoundError, ConnectionError: no process listens there.
            OSError: the system refuses the ring.
        """
        with ExitStack() as undo:
            self._connection = undo.enter_context(_socket())
            self._connection.connect(path)
            self._ring = RingWriter(size)
            undo.callback(self._ring.close)
            socket.send_fds(self._connection, [greeting], self._ring.descriptors)
            sockets.watch(self._connection.fileno(), self._notice_end)
            undo.callback(sockets.unwatch, self._connection.fileno())
            self._resources = undo.pop_all()
        self.open = True
        """False after the reader has ended or has refused the ring."""

    def send(self, frame: bytes) -> bool:
        """Write a frame; False = the ring is full."""
        return self._ring.write(frame)

    def close(self) -> None:
        """Release the ring. The reader still gets what was written. No effect if it is closed."""
        self.open = False
        self._resources.close()

    def _notice_end(self) -> None:
        if _has_ended(self._connection):
            self.close()


class IncomingRings:
    """The rings that other processes write for this member."""

    def __init__(
        self,
        path: str,
        sockets: Sockets,
        greeted: Callable[[bytes], bool],
        failed: Callable[[OSError], object],
    ) -> None:
        """Listen at `path`. The caller holds its lock (`Claim`), so an existing file is stale.

        `greeted` gets the greeting of each new ring, and returns whether to accept the ring.
        `failed` gets the reason why a ring cannot be read.

        Raises:
            OSError: the path cannot be bound.
        """
        self._greeted = greeted
        self._failed = failed
        self._sockets = sockets
        self._rings: dict[socket.socket, RingReader | None] = {}
        """By connection; None = the greeting has not arrived."""
        self._ready: deque[socket.socket] = deque()
        """Connections whose rings have waiting frames, in the order in which they are read."""
        with suppress(FileNotFoundError):
            os.unlink(path)
        self._listener = _socket()
        try:
            self._listener.bind(path)
            self._listener.listen(WRITERS_MAX)
        except OSError:
            self._listener.close()
            raise
        sockets.watch(self._listener.fileno(), self._accept)

    def receive(self, frames_max: int) -> list[bytes]:
        """Return up to `frames_max` frames of the next ring that has some; [] = none has."""
        while self._ready:
            connection = self._ready.popleft()
            ring = self._rings.get(connection)
            if ring is None or not ring.waiting:
                continue
            try:
                frames = ring.take(frames_max)
            except OSError as error:
                self._fail(connection, error)
                continue
            if ring.waiting:
                self._ready.append(connection)
            return frames
        return []

    def close(self) -> None:
        """Release all rings, and drop what they hold."""
        for connection in list(self._rings):
            self._drop(connection)
        self._sockets.unwatch(self._listener.fileno())
        self._listener.close()

    def _accept(self) -> None:
        try:
            connection, _ = self._listener.accept()
        except OSError:
            return
        if len(self._rings) >= WRITERS_MAX:
            connection.close()
            return
        connection.setblocking(False)
        self._rings[connection] = None
        self._sockets.watch(connection.fileno(), partial(self._notice_connection, connection))

    def _notice_connection(self, connection: socket.socket) -> None:
        ring = self._rings[connection]
        if ring is None:
            self._open(connection)
        elif _has_ended(connection):
            # The connection stays readable, so this is repeated until the last frame is taken.
            self._notice_frames(connection, ring)
            if connection in self._rings and not ring.waiting:
                self._drop(connection)

    def _open(self, connection: socket.socket) -> None:
        try:
            with ExitStack() as undo:
                greeting, ring = _receive_ring(connection)
                undo.callback(ring.close)
                if not self._greeted(greeting):
                    self._drop(connection)
                    return
                notice = partial(self._notice_frames, connection, ring)
                self._sockets.watch(ring.descriptors.written, notice)
                self._rings[connection] = ring
                undo.pop_all()
        except BlockingIOError:
            pass  # the greeting is still to come
        except (EOFError, ConnectionError):
            self._drop(connection)
        except OSError as error:
            self._fail(connection, error)

    def _notice_frames(self, connection: socket.socket, ring: RingReader) -> None:
        was_ready = ring.waiting
        try:
            ring.notice()
        except OSError as error:
            self._fail(connection, error)
            return
        if ring.waiting and not was_ready:
            self._ready.append(connection)

    def _fail(self, connection: socket.socket, error: OSError) -> None:
        self._drop(connection)
        self._failed(error)

    def _drop(self, connection: socket.socket) -> None:
        ring = self._rings.pop(connection)
        if ring is not None:
            self._sockets.unwatch(ring.descriptors.written)
            ring.close()
        self._sockets.unwatch(connection.fileno())
        connection.close()


def _receive_ring(connection: socket.socket) -> tuple[bytes, RingReader]:
    """Return the greeting and the ring that the first message of a connection brings.

    Raises:
        EOFError: the connection has ended without a message.
        OSError: the message has no ring, or the system refuses it.
    """
    count = len(Descriptors._fields)
    greeting, descriptors, _, _ = socket.recv_fds(connection, GREETING_BYTES_MAX, count)
    with ExitStack() as undo:
        for descriptor in descriptors:
            undo.callback(os.close, descriptor)
        if not greeting:
            raise EOFError
        if len(descriptors) != count:  # the kernel drops those above the limit of open files
            raise OSError(
                errno.EBADF, f"received {len(descriptors)} of a ring's {count} file descriptors"
            )
        ring = RingReader(Descriptors(*descriptors))
        undo.pop_all()
    return greeting, ring


def _has_ended(connection: socket.socket) -> bool:
    """Whether the other side has closed a connection on which nothing more is expected."""
    try:
        return not connection.recv(1)
    except BlockingIOError:
        return False
    except OSError:
        return True


def _socket() -> socket.socket:
    return socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
