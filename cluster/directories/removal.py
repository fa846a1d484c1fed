"""Deletes the files of stopped clusters, and no other files that a user has beside them.

A deletion begins with one durable rename, of `cluster.json`. Before it, the data is whole. After
it, no cluster starts on the remains, and the next `up` or `rm` completes the deletion.
"""

from __future__ import annotations

import errno
import fcntl
import os
import re
import stat
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from itertools import groupby
from pathlib import Path

from conclave.atomic_file import sync_path
from conclave.cluster.directories.known_clusters import WIPED, belongs_to, expect_down, holder
from conclave.cluster.directories.lock import check_may_change
from conclave.cluster.host.accounts import check_may_write
from conclave.cluster.host.ownership import SAFE, is_foreign
from conclave.cluster.host.places import (
    data_root,
    ephemeral_location_file,
    has_socket_link,
    is_mount_point,
    location_file,
    management_socket,
    runtime_root,
    spare_location_file,
)
from conclave.cluster.host.reports import keep_reports
from conclave.cluster.model.errors import ClusterError, Held
from conclave.cluster.model.hints import again, command, then
from conclave.cluster.model.names import NODE_NAME

CLUSTER_FOLDERS = re.compile(
    r"n\d+|removed|saved|snapshots|(tls|kube)(\.new)?|sockets|services|\.load-\w+"
)
NODE_FILES = re.compile(r"db(\.(mark|fatal|synced))?|rescued|log(\.\d+)?")
IDENTIFYING_FILES = ("cluster.json", "supervisor.log", WIPED, "supervisor.lock")
"""In the order of their deletion."""
DOCUMENTS = (
    *("cluster", "ports", "peers", "started", "dashboard", "ephemeral", "services", "backups"),
    *("recording", "unsaved", "verified", "repairs", "history", "last-seen", "origin", "ended"),
)
CLUSTER_FILES = frozenset(
    {
        *(f"{name}.json" for name in DOCUMENTS),
        *(f"{name}.new" for name in DOCUMENTS),  # left by `write_json` when it was killed
        WIPED,
        "supervisor.lock",
        "supervisor.log",
        "events.jsonl",
        "events.1.jsonl",
        "events.new",
        "incidents.jsonl",
        "incidents.1.jsonl",
        "revisions.bin",
        "recording.end",
    }
)


def remove(name: str) -> bool:
    """Delete the directories of a stopped cluster; False if there were none.

    A directory chosen with `--data` stays if another cluster has used it since.

    Raises:
        Held: the cluster runs, or another one runs on its data.
    """
    known = expect_down(name)
    chosen = known.directory != data_root() / name
    taken = chosen and not belongs_to(known.directory, name)
    with nullcontext() if taken else without_supervisor(known.directory):
        if not is_foreign(runtime_root()):
            remove_runtime(runtime_root() / name)
        if not taken:
            return wipe(name, known.directory)
    remove_location_file(name)
    return True


def wipe(name: str, directory: Path, *, ephemeral: bool = False) -> bool:
    """Delete a cluster's data and the record of its place; False if `directory` holds no cluster.

    Raises:
        ClusterError: a file cannot be deleted.
    """
    # In this order, an interruption leaves neither unknown data nor a record of missing data.
    found = remove_data(directory, keep=IDENTIFYING_FILES)
    if ephemeral or not _has_older_copy(name, directory):  # else the record keeps it from serving
        remove_location_file(name, ephemeral=ephemeral)
    remove_data(directory)
    return found


def _has_older_copy(name: str, directory: Path) -> bool:
    usual = data_root() / name
    return directory != usual and os.path.exists(usual / "cluster.json")


@contextmanager
def without_supervisor(directory: Path) -> Iterator[None]:
    """Keep a supervisor from starting in a directory. This needs no free disk space.

    Raises:
        Held: one runs there.
        Conflict: as `check_may_change`.
    """
    check_may_change(directory)
    lock = directory / "supervisor.lock"
    with ExitStack() as stack:
        try:
            file = stack.enter_context(open(os.open(lock, os.O_RDONLY | SAFE), "rb"))
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            pid = holder(lock)
            raise Held(
                f"{directory} is in use by supervisor {pid or 'unknown'}",
                hint=command("ls"),
                data={"directory": str(directory), "pid": pid},
            ) from None
        except OSError:
            pass  # no supervisor has used it, or the deletion reports the reason
        yield


def remove_runtime(runtime: Path) -> None:
    """Delete the runtime directory of a stopped cluster. Another home's link in it stays."""
    import shutil  # only a deletion needs it

    if not has_socket_link(runtime):
        shutil.rmtree(runtime, ignore_errors=True)
        return
    with suppress(OSError):
        for path in {*runtime.iterdir()} - {management_socket(runtime)}:
            path.unlink(missing_ok=True)


def remove_data(directory: Path, keep: Collection[str] = ()) -> bool:
    """Delete a cluster's files, but not its drill reports; False if `directory` holds no cluster.

    Only conclave's own files are deleted, because the user may have other files there. The files
    that identify a cluster go last, so that an interrupted deletion can be repeated.

    Raises:
        ClusterError: a file cannot be deleted.
    """
    import shutil  # only a deletion needs it

    if not holds_cluster(directory):
        return False
    try:
        keep_reports(directory)
    except OSError as error:
        raise ClusterError(
            f"cannot save the drill reports in {directory}: {error.strerror or error}",
            hint=then("make the directory writable", again()),
        ) from error
    order = {name: rank for rank, name in enumerate(IDENTIFYING_FILES, 1)}
    try:
        with suppress(FileNotFoundError):
            os.replace(directory / "cluster.json", directory / WIPED)
        paths = sorted(deletable_paths(directory), key=lambda path: order.get(path.name, 0))
        # A power cut must leave the mark for as long as any data is left.
        for _, group in groupby(paths, key=lambda path: path.name in order):
            _sync({path.parent for path in paths})
            for path in group:
                if path.is_dir() and not path.is_symlink():
                    shutil.rmtree(path)
                elif path.name not in keep:
                    path.unlink(missing_ok=True)
    except OSError as error:
        raise ClusterError(
            f"cannot delete {error.filename or directory}: {error.strerror}",
            hint=then("make the directory writable", again()),
        ) from error
    with suppress(OSError):  # not empty: other files are the user's
        directory.rmdir()
    return True


def _sync(directories: Iterable[Path]) -> None:
    for directory in directories:
        try:
            sync_path(directory)
        except OSError as error:  # a wipe may be what frees the disk
            if error.errno not in (errno.ENOSPC, errno.EINVAL, errno.ENOENT):
                raise


def remove_tree(directory: Path) -> None:
    """Delete a directory in which a user's program has worked. It may have read-only parts."""
    import shutil  # only a deletion needs it

    if directory.is_symlink():
        directory.unlink()
        return
    for parent, names, _ in os.walk(directory):
        for path in (Path(parent, name) for name in ("", *names)):
            if not path.is_symlink():
                with suppress(OSError):
                    path.chmod(stat.S_IRWXU)
    shutil.rmtree(directory, ignore_errors=True)


def own_paths(directory: Path) -> list[Path]:
    """Files and folders in a directory that have the names of a cluster's files. Reports of drills
    are not among them (`keep_reports`). On a node's mount point, only the node's files count."""
    if not os.path.isdir(directory):
        return []
    found = [
        path
        for path in directory.iterdir()
        if (CLUSTER_FOLDERS.fullmatch(path.name) if path.is_dir() else path.name in CLUSTER_FILES)
    ]
    disks = [path for path in found if NODE_NAME.fullmatch(path.name) and is_mount_point(path)]
    return [each for path in found for each in (node_files(path) if path in disks else [path])]


def deletable_paths(directory: Path) -> list[Path]:
    """`own_paths`, without directories that have only a node's name, and other content."""

    def is_users(path: Path) -> bool:
        is_node = NODE_NAME.fullmatch(path.name) and os.access(path, os.R_OK)
        return bool(is_node) and any(path.iterdir()) and not node_files(path)

    return [path for path in own_paths(directory) if not is_users(path)]


def node_files(folder: Path) -> list[Path]:
    """The files that a node has written to its directory."""
    return [path for path in folder.iterdir() if NODE_FILES.fullmatch(path.name)]


def is_half_wiped(directory: Path) -> bool:
    """Whether a deletion was interrupted. A `cluster.json` beside its mark is of newer data."""
    return os.path.exists(directory / WIPED) and not os.path.exists(directory / "cluster.json")


def holds_cluster(directory: Path) -> bool:
    return any(os.path.exists(directory / name) for name in IDENTIFYING_FILES)


def remove_location_file(name: str, *, ephemeral: bool = False) -> None:
    """Delete the file that names a cluster's data directory."""
    file = ephemeral_location_file(name) if ephemeral else location_file(name)
    for record in (file,) if ephemeral else (spare_location_file(name), file):
        with suppress(OSError):
            check_may_write(record.parent)
            record.with_suffix(".link").unlink(missing_ok=True)
            record.unlink()
            _sync([] if ephemeral else [record.parent])
    with suppress(OSError):
        file.parent.rmdir()
