"""A ring: a queue of messages in shared memory, from one writing process to one reading process.

A ring consists of three files:

    memory    1024 slots (start u32 | length u32), followed by the bytes of the messages
    written   an eventfd: the writer adds 1 for each message, and the reader waits for it
    taken     an eventfd: the reader adds the number of messages that it has copied

Message n is described by slot n mod 1024. Only the writer writes to the memory, and neither side
ever waits for the other. The two counts pass through the kernel, because Python has no memory
fences: the kernel orders the accesses to the memory around them, and wakes the reader if it sleeps
(ADR 24).

A ring has no checksum. Damaged memory gives wrong bytes for the messages in it, and has no effect
on later ones.
"""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
from collections import deque
from contextlib import ExitStack
from struct import Struct as Layout
from typing import Final, NamedTuple

from conclave import syscalls

RING_BYTES: Final = 18 << 20
"""The largest frame, and over twice the entries that Raft has in flight to one peer. Pages are
allocated when first used."""
SLOTS: Final = 1_024
FRONT_BYTES: Final = 64 << 10
"""Messages stay within these first bytes while the reader keeps up."""

_SLOT: Final = Layout("<II")
_TABLE_BYTES: Final = SLOTS * _SLOT.size


class Descriptors(NamedTuple):
    """The three files of a ring."""

    memory: int
    written: int
    taken: int

    def close(self) -> None:
        """Close all three."""
        for descriptor in self:
            os.close(descriptor)


class RingWriter:
    """Creates a ring and writes to it. The reader needs copies of `descriptors`."""

    def __init__(self, size: int = RING_BYTES) -> None:
        """An empty ring takes any message of up to `size` bytes.

        Raises:
            OSError: the system refuses the memory or a descriptor.
        """
        with ExitStack() as undo:

            def owned(descriptor: int) -> int:
                undo.callback(os.close, descriptor)
                return descriptor

            sealable = syscalls.MFD_CLOEXEC | syscalls.MFD_ALLOW_SEALING
            memory = owned(syscalls.memfd_create("conclave-ring", sealable))
            os.ftruncate(memory, _TABLE_BYTES + size)
            fcntl.fcntl(memory, syscalls.F_ADD_SEALS, syscalls.F_SEAL_SHRINK)
            flags = syscalls.EFD_CLOEXEC | syscalls.EFD_NONBLOCK
            self.descriptors = Descriptors(
                memory, owned(syscalls.eventfd(0, flags)), owned(syscalls.eventfd(0, flags))
            )
            self._map = mmap.mmap(memory, 0)
            undo.pop_all()
        self._count = 0
        self._unread: deque[int] = deque()
        """Starts of the messages that the reader may still need, oldest first."""
        self._end = _TABLE_BYTES
        """End of the newest message."""
        self._allocated = 0

    def write(self, message: bytes) -> bool:
        """Add a non-empty message; False = the ring is full, or the machine has no memory left."""
        size = len(message)
        start = self._find_room(size)
        if start is None or start > FRONT_BYTES:
            for _ in range(min(_take_count(self.descriptors.taken), len(self._unread))):
                self._unread.popleft()
            start = self._find_room(size)
        if start is None or not self._allocate(start + size):
            return False
        self._end = start + size
        self._map[start : self._end] = message
        _SLOT.pack_into(self._map, self._count % SLOTS * _SLOT.size, start, size)
        self._count += 1
        self._unread.append(start)
        syscalls.eventfd_write(self.descriptors.written, 1)
        return True

    def close(self) -> None:
        """Release this end. Idempotent. The reader can still take what was written."""
        if not self._map.closed:
            self._map.close()
            self.descriptors.close()

    def _find_room(self, size: int) -> int | None:
        """Return where a message fits in one piece: after the newest one, or at the front."""
        if not self._unread:
            return _TABLE_BYTES if _TABLE_BYTES + size <= len(self._map) else None
        if len(self._unread) == SLOTS:
            return None
        oldest = self._unread[0]
        if self._end <= oldest:  # the newest messages are at the front already
            return self._end if self._end + size <= oldest else None
        if self._end + size <= len(self._map):
            return self._end
        return _TABLE_BYTES if _TABLE_BYTES + size <= oldest else None

    def _allocate(self, end: int) -> bool:
        """Allocate the pages up to `end`. Without memory, writing to them could cause SIGBUS."""
        if end > self._allocated:
            end = min(end + FRONT_BYTES, len(self._map))
            try:
                os.posix_fallocate(self.descriptors.memory, self._allocated, end - self._allocated)
            except OSError as error:
                if error.errno in (errno.ENOSPC, errno.ENOMEM):  # others: the call is not supported
                    return False
            self._allocated = end
        return True


class RingReader:
    """Takes the messages of a ring. Call `notice` when `descriptors.written` is readable."""

    def __init__(self, descriptors: Descriptors) -> None:
        """Map a ring. If that succeeds, this object owns the descriptors.

        Raises:
            OSError: they are not those of a ring, or the system refuses the mapping.
        """
        # Reading from a file that has shrunk would cause SIGBUS.
        sealed = fcntl.fcntl(descriptors.memory, syscalls.F_GET_SEALS) & syscalls.F_SEAL_SHRINK
        if not sealed or os.fstat(descriptors.memory).st_size <= _TABLE_BYTES:
            raise OSError(errno.EINVAL, "not a ring")
        os.set_blocking(descriptors.written, False)
        os.set_blocking(descriptors.taken, False)
        self._map = mmap.mmap(descriptors.memory, 0, prot=mmap.PROT_READ)
        self.descriptors = descriptors
        self._count = 0
        self.waiting = 0
        """Number of messages that were noticed and not taken; 0 <= waiting <= SLOTS."""

    def notice(self) -> None:
        """Add the messages that were written since the last call to `waiting`.

        Raises:
            OSError: the count exceeds the slots, so the other end is not a correct `RingWriter`.
        """
        waiting = self.waiting + _take_count(self.descriptors.written)
        if waiting > SLOTS:
            raise OSError(errno.EINVAL, "more messages than slots")
        self.waiting = waiting

    def take(self, messages_max: int) -> list[bytes]:
        """Return copies of the oldest waiting messages, and give their room back to the writer.

        Raises:
            OSError: as `notice`.
        """
        count = min(self.waiting, messages_max)
        messages = []
        for number in range(self._count, self._count + count):
            start, size = _SLOT.unpack_from(self._map, number % SLOTS * _SLOT.size)
            messages.append(self._map[start : start + size])
        self._count += count
        self.waiting -= count
        syscalls.eventfd_write(self.descriptors.taken, count)
        return messages

    def close(self) -> None:
        """Release this end. Idempotent."""
        if not self._map.closed:
            self._map.close()
            self.descriptors.close()


def _take_count(eventfd: int) -> int:
    try:
        return syscalls.eventfd_read(eventfd)
    except BlockingIOError:
        return 0
