"""The link that gives a cluster of any home the socket path `/tmp/conclave-UID/NAME/ctl.sock`.

`/tmp/conclave-UID/` holds the runtime directories of the account's own home. While that home runs
no cluster NAME, `ctl.sock` there may be a symbolic link to a socket of another home's cluster.

- The first supervisor that finds the path free creates the link, and deletes it when it exits.
- A link is stale if its supervisor was killed. Any supervisor may delete or replace it.
- A cluster of the account's own home replaces the link by its socket.
- conclave's own commands never follow a link.

A supervisor changes these paths only while it holds the lock of `/tmp/conclave-UID/`.
"""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from conclave.cluster.directories.known_clusters import holder
from conclave.cluster.host.ownership import is_foreign, private_folder
from conclave.cluster.host.places import has_socket_link, management_socket
from conclave.cluster.model.errors import ClusterError

LOCK_TIMEOUT_S = 1.0
"""The holder needs a few system calls, unless it is paused."""
LOCK_POLL_S = 0.005


@contextmanager
def locked(root: Path, timeout_s: float = LOCK_TIMEOUT_S) -> Iterator[bool]:
    """Lock a directory of runtime directories. Yields False if the timeout has expired.

    Raises:
        OSError: the directory cannot be opened.
    """
    descriptor = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        deadline = time.monotonic() + timeout_s
        while not (is_held := _try_lock(descriptor)) and time.monotonic() < deadline:
            time.sleep(LOCK_POLL_S)
        yield is_held
    finally:
        os.close(descriptor)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError:  # a file system without locks for directories, such as NFS
        return True
    return True


def create_link(runtime: Path, target: Path, timeout_s: float = LOCK_TIMEOUT_S) -> None:
    """Make the socket path of `runtime` a link to `target`, if that path is free."""
    if _is_taken(runtime):
        return
    with suppress(OSError, ClusterError):
        private_folder(runtime.parent)
        with locked(runtime.parent, timeout_s) as is_held:
            if is_held and not _is_taken(runtime):
                remove_stale_links(runtime.parent)
                private_folder(runtime)
                management_socket(runtime).unlink(missing_ok=True)  # of a killed supervisor
                management_socket(runtime).symlink_to(target)


def remove_link(runtime: Path, target: Path) -> None:
    """Delete the link in `runtime` if it leads to `target`."""
    if is_foreign(runtime.parent):
        return
    with suppress(OSError), locked(runtime.parent) as is_held:
        if is_held and _target_of(runtime) == target:
            _unlink(runtime)


def remove_stale_links(root: Path) -> None:
    """Delete the links of killed supervisors. The caller holds the lock of `root`."""
    for runtime in root.iterdir():
        if has_socket_link(runtime) and not _is_taken(runtime):
            _unlink(runtime)


def _is_taken(runtime: Path) -> bool:
    """Whether a running cluster uses the path, or another account has created a directory in it."""
    if is_foreign(runtime.parent) or is_foreign(runtime):
        return True
    target = _target_of(runtime)
    return bool(holder(runtime / "pid") or (target and holder(target.with_name("pid"))))


def _target_of(runtime: Path) -> Path | None:
    try:
        return management_socket(runtime).readlink()
    except OSError:
        return None


def _unlink(runtime: Path) -> None:
    with suppress(OSError):
        management_socket(runtime).unlink()
        runtime.rmdir()  # fails if a killed cluster of the account's own home has left files
