"""A file lock that gives one process the right to listen at a member's addresses.

Binding an ipc path that another process has bound succeeds, and takes over its traffic. So a member
locks its name in the run directory before it binds.
"""

from __future__ import annotations

import fcntl
import os

from conclave.transport.errors import TransportError


class Claimed(TransportError):
    """Another living process holds the lock."""

    def __init__(self, path: str, holder: str) -> None:
        """`holder` is the PID of that process, or "" if unknown."""
        super().__init__(f"{path} is locked by process {holder or 'unknown'}")
        self.path = path
        self.holder = holder


class Claim:
    """An exclusive lock on a file. The kernel releases it when the process ends."""

    def __init__(self, path: str) -> None:
        """Lock the file and write the PID of this process into it.

        Raises:
            Claimed: another process holds the lock.
        """
        # O_NOFOLLOW: the file is written to, so a symbolic link must not redirect it.
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
        self._descriptor = os.open(path, flags, 0o600)
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.pread(self._descriptor, 32, 0).decode("ascii", "replace").strip()
            os.close(self._descriptor)
            raise Claimed(path, holder) from None
        os.ftruncate(self._descriptor, 0)
        os.pwrite(self._descriptor, f"{os.getpid()}\n".encode(), 0)

    def close(self) -> None:
        """Release the lock. Idempotent. The file stays: if it were removed, two processes could
        each lock a different file of that name."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
