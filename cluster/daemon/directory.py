"""Locks and releases a cluster's directories, and deletes what killed supervisors left.

The *data directory* holds the nodes' data. Its lock prevents two supervisors on the same data. The
*runtime directory* exists while the cluster runs. Its lock protects the cluster's name and the
sockets. The kernel releases both locks when their holder ends.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import socket
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from conclave.cluster.client.launch import make_data_folder
from conclave.cluster.directories import missing, removal
from conclave.cluster.directories.known_clusters import WIPED, holder
from conclave.cluster.directories.lock import claim
from conclave.cluster.directories.removal import (
    is_half_wiped,
    remove_data,
    remove_location_file,
    remove_runtime,
)
from conclave.cluster.directories.socket_link import locked, remove_stale_links
from conclave.cluster.host import exit_message
from conclave.cluster.host.ownership import make_folder, private_folder
from conclave.cluster.host.places import (
    ephemeral_location_file,
    read_json,
    write_json,
)
from conclave.cluster.host.refusal import usable
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths


class ClaimedDirectories:
    """The data and runtime directories, locked until `leave`."""

    def __init__(self, config: ClusterConfig, paths: ClusterPaths) -> None:
        """Lock both, and delete what killed supervisors left in the runtime folder.

        Raises:
            Held: another supervisor has one of them; data: `pid`, `directory`.
            StartFailed: one cannot be created or written.
            Conflict: one belongs to another user.
        """
        self._paths = paths
        self._name = config.name
        self._ephemeral = config.ephemeral
        with usable(paths.data):
            make_data_folder(config, paths)
            self._data_claim = claim(paths.lock, paths.data)
        try:
            with usable(paths.runtime):
                private_folder(paths.runtime.parent)
                with locked(paths.runtime.parent):
                    remove_stale_links(paths.runtime.parent)
                    private_folder(paths.runtime)
                    self._runtime_claim = claim(paths.pid, paths.runtime)
        except ClusterError:
            self._data_claim.close()
            raise
        if reason := exit_message.take(paths.runtime):
            sys.stderr.write(f"the previous supervisor exited: {reason}\n")
        sweep(paths.runtime.parent)
        _delete_files(paths.runtime, keep=paths.pid.name)
        if config.ephemeral or is_half_wiped(paths.data):
            remove_data(paths.data, keep=(paths.lock.name, paths.supervisor_log.name))
        (paths.data / WIPED).unlink(missing_ok=True)
        if config.ephemeral:
            with suppress(OSError):  # only needed to find the directory again
                post = ephemeral_location_file(config.name)
                make_folder(post.parent)
                write_json(post, {"directory": str(paths.data)})
        pointer = {"directory": str(paths.data), "ephemeral": config.ephemeral}
        write_json(paths.pointer, {"name": config.name, **pointer})
        self._held = [_lock_folder(paths.data), _lock_folder(paths.runtime)]
        short_data = Path(f"/proc/{os.getpid()}/fd/{self._held[0]}")
        short_sockets = (
            short_data / paths.sockets.name if _supports_sockets(paths.sockets) else None
        )
        if short_sockets is not None:
            paths.sockets_link.symlink_to(paths.sockets)
        self.paths = replace(paths, short_data=short_data, short_sockets=short_sockets)
        """The paths, with short aliases below /proc that are valid while the directories are
        locked."""

    def record_location(self) -> None:
        """Let later commands find this data directory. Raises like `missing.record_location`."""
        if not self._ephemeral:
            missing.record_location(self._name, self._paths.data)

    def leave(self, *, wipe: bool) -> None:
        """Delete the sockets, and with `wipe` the data too, then release the locks."""
        while self._held:  # first, because deletions need descriptors
            os.close(self._held.pop())
        shutil.rmtree(self._paths.sockets, ignore_errors=True)
        if wipe:
            with suppress(ClusterError):  # the caller checks whether anything is left
                removal.wipe(self._name, self._paths.data, ephemeral=self._ephemeral)
        if holder(self._paths.pid) == os.getpid():  # else another cluster has taken the name
            shutil.rmtree(self._paths.runtime, ignore_errors=True)
        self._runtime_claim.close()
        self._data_claim.close()


def remove_recreated_logs(paths: ClusterPaths) -> None:
    """Delete logs that nodes created again while the data directory was being deleted.

    Such logs would prevent the next cluster from using the directory. If the directory was moved
    back in the meantime, nothing is deleted.
    """
    if paths.config.exists():
        return
    logs = [path for path in paths.data.glob("n*/log") if len(list(path.parent.iterdir())) == 1]
    for path in (paths.events, paths.incidents, paths.supervisor_log, *logs):
        with suppress(OSError):
            path.unlink()
    for directory in (*(path.parent for path in logs), paths.data):
        with suppress(OSError):  # not empty: other files are the user's
            directory.rmdir()


def _lock_folder(folder: Path) -> int:
    """Open and lock a folder. systemd-tmpfiles, which deletes old files in /tmp, skips locked
    folders (tmpfiles.d(5), Age)."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    with suppress(OSError):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    return descriptor


def _supports_sockets(folder: Path) -> bool:
    """Create an empty folder for sockets, and test whether the file system supports them.

    Some file systems that hosts share with virtual machines do not.
    """
    shutil.rmtree(folder, ignore_errors=True)
    try:
        private_folder(folder)
        place = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            with socket.socket(socket.AF_UNIX) as probe:
                probe.bind(f"/proc/self/fd/{place}/probe")
        finally:
            os.close(place)
        folder.joinpath("probe").unlink()
    except (OSError, ClusterError):
        return False
    return True


def sweep(root: Path) -> list[str]:
    """Delete the runtime directories of killed supervisors, and their ephemeral data; returns the
    names."""
    swept = []
    for pointer in sorted(root.glob("*/cluster.json")):
        if holder(pointer.parent / "pid") is not None:
            continue
        with suppress(OSError, ValueError, KeyError, ClusterError):
            document = read_json(pointer)
            if document["ephemeral"]:
                remove_data(Path(document["directory"]))
                remove_location_file(pointer.parent.name, ephemeral=True)
        remove_runtime(pointer.parent)
        swept.append(pointer.parent.name)
    return swept


def _delete_files(directory: Path, keep: str) -> None:
    for path in directory.iterdir():
        if path.name != keep:
            path.unlink()
