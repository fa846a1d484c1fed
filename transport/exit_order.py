"""Makes the ports of a process close before its connections when it dies.

Linux releases the files of an exiting process from the highest descriptor to the lowest. A listener
is older than its connections, so it usually closes last. A client that reconnects at once is then
accepted and reset, instead of refused. A file with two descriptors is released at the higher one.

Source: Linux fs/file.c (close_files) and kernel/task_work.c, whose list is last in, first out. No
manual promises this order, so a test checks it.
"""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress


class ExitOrder:
    """Keeps a second descriptor of each listener above the descriptors of all connections."""

    def __init__(self) -> None:
        self._copies: list[int] = []
        self._highest = 0
        """The highest descriptor that a connection has had."""

    def add_listener(self, descriptor: int) -> None:
        """Add a listening socket. It stays open at least until `close`."""
        with suppress(OSError):  # no descriptor is free
            self._copies.append(self._copy(descriptor))

    def add_connection(self, descriptor: int) -> None:
        """Move the listeners above a new connection."""
        self._highest = max(self._highest, descriptor)
        for place, copy in enumerate(self._copies):
            if copy < descriptor:
                with suppress(OSError):  # no descriptor is free
                    self._copies[place] = self._copy(copy)
                    os.close(copy)

    def close(self) -> None:
        """Release the listeners."""
        while self._copies:
            os.close(self._copies.pop())

    def _copy(self, descriptor: int) -> int:
        return fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, self._highest + 1)
