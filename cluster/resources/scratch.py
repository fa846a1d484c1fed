"""Temporary directories below `saved/`, for copies of stores and for new stores.

They are on the disk of the data, so that a rename moves a store into its place. Each is locked by
the process that uses it. The next command or supervisor deletes those of killed processes.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final, Self

from conclave.cluster.host.accounts import other_owner
from conclave.cluster.host.ownership import FOLDER_MODE, inner_folder, is_foreign, not_ours
from conclave.cluster.host.refusal import FULL, refusal
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import REPETITION, Hint, again, command, then
from conclave.cluster.settings.config import ClusterPaths

PREFIX: Final = ".scratch-"


class Scratch:
    """A new directory for the time of a `with` block."""

    def __init__(self, paths: ClusterPaths) -> None:
        self._paths = paths
        self._lock = ExitStack()
        self.was_taken = False
        """A commit has moved the directory. Valid after the block."""

    def __enter__(self) -> Self:
        self._lock.callback(self._follow_wipe)
        try:
            self._create()
        except BaseException:
            self._lock.close()
            raise
        return self

    def _follow_wipe(self) -> None:
        """Leave no directory in a cluster that was deleted meanwhile."""
        if not os.path.exists(self._paths.config):
            with suppress(OSError):
                self._paths.saved.rmdir()
                self._paths.data.rmdir()

    def _create(self) -> None:
        saved = self._paths.saved
        if other_owner(self._paths.data) is None:
            inner_folder(saved)
            self._paths.config.stat()  # raises if the cluster was deleted meanwhile
        else:
            self._borrow(saved)
        sweep(self._paths)
        with _locked(saved, fcntl.LOCK_SH):
            self.path = Path(tempfile.mkdtemp(prefix=PREFIX, dir=saved))
            self._lock.enter_context(_locked(self.path, fcntl.LOCK_EX))

    def _borrow(self, saved: Path) -> None:
        """Root hands files to a running supervisor here, and reads copies of stores for a plan."""
        with suppress(FileExistsError):
            saved.mkdir(FOLDER_MODE)
            give_to_owner(self._paths, saved)
            self._lock.callback(_remove_if_empty, saved)
        if is_foreign(saved):
            raise not_ours(saved)

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self.was_taken = not discard(self.path)


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()


def discard(folder: Path) -> bool:
    """Delete a directory below `saved/`; False = it does not exist.

    It is renamed first. So a commit at the same moment gets all of it, or nothing.
    """
    doomed = folder.with_name(f"{PREFIX}{os.urandom(8).hex()}")
    try:
        os.rename(folder, doomed)
    except FileNotFoundError:
        return False
    shutil.rmtree(doomed, ignore_errors=True)
    return True


def sweep(paths: ClusterPaths) -> None:
    """Delete the directories that no process uses."""
    found = []
    with suppress(OSError), _locked(paths.saved, fcntl.LOCK_EX | fcntl.LOCK_NB):
        found = list(paths.saved.glob(f"{PREFIX}*"))  # none is between its creation and its lock
    for folder in found:
        with suppress(OSError), _locked(folder, fcntl.LOCK_EX | fcntl.LOCK_NB):
            discard(folder)


def disk_refusal(error: OSError, paths: ClusterPaths) -> ClusterError:
    """The error of an operation for an error of the file system."""
    failure = refusal(error, paths.data)
    if error.errno in FULL:
        failure.advice = Hint(
            f"free as much space on the disk of {paths.data} as the stores of all nodes and two "
            "more need (",
            command("doctor"),
            " lists old data)",
        )
    if not any(each.method == REPETITION for each in failure.advice.commands):
        failure.advice = then(failure.advice, again())
    return failure


def give_to_owner(paths: ClusterPaths, *files: Path) -> None:
    """Let the supervisor use files that root has made for the cluster of another user."""
    owner = paths.config.stat()
    for path in files if os.geteuid() == 0 != owner.st_uid else ():
        os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)


@contextmanager
def _locked(folder: Path, how: int) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, how)
        yield
    finally:
        os.close(descriptor)
