"""Deletes the files of stopped clusters, and no other files that a user has beside them."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from conclave.cluster.directories.known_clusters import belongs_to, expect_down, holder
from conclave.cluster.host.ownership import is_foreign
from conclave.cluster.host.places import (
    data_root,
    ephemeral_location_file,
    has_socket_link,
    location_file,
    management_socket,
    runtime_root,
)
from conclave.cluster.host.reports import keep_reports
from conclave.cluster.model.errors import ClusterError, Held

CLUSTER_FOLDERS = re.compile(r"n\d+|removed|saved|(tls|kube)(\.new)?|sockets|services|\.load-\w+")
IDENTIFYING_FILES = ("cluster.json", "supervisor.lock", "supervisor.log")
DOCUMENTS = ("cluster", "ports", "peers", "started", "dashboard", "ephemeral", "services")
CLUSTER_FILES = frozenset(
    {
        *(f"{name}.json" for name in DOCUMENTS),
        *(f"{name}.new" for name in DOCUMENTS),  # left by `write_json` when it was killed
        "supervisor.lock",
        "supervisor.log",
        "events.jsonl",
        "events.1.jsonl",
        "events.new",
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
    if not taken and (pid := holder(known.directory / "supervisor.lock")):
        raise Held(
            f"{known.directory} is in use by supervisor {pid}",
            hint="conclave ls",
            data={"directory": str(known.directory), "pid": pid},
        )
    if not is_foreign(runtime_root()):
        remove_runtime(runtime_root() / name)
    found = taken or remove_data(known.directory)
    remove_location_file(name)
    return found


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
            hint="make the directory writable, then conclave rm",
        ) from error
    ours = [path for path in own_paths(directory) if path.name not in keep]
    for path in sorted(ours, key=lambda path: path.name in IDENTIFYING_FILES):
        try:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
        except OSError as error:
            raise ClusterError(
                f"cannot delete {error.filename or path}: {error.strerror}",
                hint="make the directory writable, then conclave rm",
            ) from error
    with suppress(OSError):  # not empty: other files are the user's
        directory.rmdir()
    return True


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
    are not among them (`keep_reports`)."""
    if not os.path.isdir(directory):
        return []
    return [
        path
        for path in directory.iterdir()
        if (CLUSTER_FOLDERS.fullmatch(path.name) if path.is_dir() else path.name in CLUSTER_FILES)
    ]


def holds_cluster(directory: Path) -> bool:
    return any(os.path.exists(directory / name) for name in IDENTIFYING_FILES)


def remove_location_file(name: str, *, ephemeral: bool = False) -> None:
    """Delete the file that names a cluster's data directory."""
    file = ephemeral_location_file(name) if ephemeral else location_file(name)
    with suppress(OSError):
        file.unlink(missing_ok=True)
    with suppress(OSError):
        file.parent.rmdir()
