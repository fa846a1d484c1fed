"""The files of one member, and the lock that gives them to one process.

    n1/          the LevelDB directory, with LevelDB's files only
    n1.lock      locked by the owner (flock) while it lives; contains its PID
    n1.mark      the last acknowledged batch (store.mark)
    n1.fatal     why the last owner ended because of its disk (store.fatal)

The lock and the mark are beside the directory, so that deleting or replacing the directory is
noticed. LevelDB's own LOCK is not sufficient: it is an fcntl lock, which is released when any
descriptor of the file is closed, and it does not name its owner.
"""

import fcntl
import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import Self

from conclave.store.errors import DirectoryHeld, check


class DataDirectory:
    """The paths of one member's files, and their lock."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.lock_path = path.with_name(path.name + ".lock")
        self.mark_path = path.with_name(path.name + ".mark")
        self.fatal_path = path.with_name(path.name + ".fatal")
        self._lock: int | None = None

    def acquire(self) -> None:
        """Lock the files for this process. The kernel releases the lock when the process ends.

        Raises:
            DirectoryHeld: another process holds the lock.
        """
        check(self._lock is None, "the data directory was acquired twice")
        self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor = os.open(self.lock_path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = _pid_in(descriptor)
            os.close(descriptor)
            raise DirectoryHeld(self.path, holder) from None
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, b"%d\n" % os.getpid(), 0)
        self._lock = descriptor

    def release(self) -> None:
        """Release the lock. Idempotent. The lock file stays, because removing it would cause a
        race."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def make_private(self) -> None:
        """Take all rights from other users. An existing directory may grant some."""
        files: list[Path] = []
        with suppress(OSError):
            files += self.path.rglob("*")
        for path in (self.path, self.mark_path, *files):
            with suppress(OSError):  # it is missing, or belongs to another user
                if (mode := stat.S_IMODE(path.stat().st_mode)) & 0o077:
                    path.chmod(mode & ~0o077)

    def holds_database(self) -> bool:
        """Whether the directory contains any file, intact or not."""
        return self.path.is_dir() and any(self.path.iterdir())

    def __enter__(self) -> Self:
        self.acquire()
        return self

    def __exit__(self, *_: object) -> None:
        self.release()


def _pid_in(descriptor: int) -> int:
    text = os.pread(descriptor, 32, 0).strip()
    return int(text) if text.isdigit() else 0
