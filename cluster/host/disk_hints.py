"""Builds the hints for a disk that is read-only, full or slow, so that they lead to the data.

Another `XDG_DATA_HOME`, or `--data` with an empty directory, starts a new, empty cluster on the
same ports. So the first advice is to repair the disk, and the second to take the data along.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from glob import glob
from pathlib import Path
from shlex import quote
from typing import NamedTuple

from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.names import NAME

SETTINGS_BYTES_MAX = 1 << 20


class StoredCluster(NamedTuple):
    """A cluster whose nodes have data."""

    directory: Path
    name: str
    """Empty if its settings cannot be read."""
    is_ephemeral: bool = False


def cluster_at(path: Path) -> StoredCluster | None:
    """The cluster whose data directory is or contains a path; None = there is no data."""
    for folder in (path, *path.parents):
        if os.path.isfile(folder / "cluster.json") and glob("n[0-9]*/db", root_dir=folder):
            with suppress(OSError, ValueError, KeyError, TypeError, RecursionError):
                with open(folder / "cluster.json", "rb") as file:
                    config = json.loads(file.read(SETTINGS_BYTES_MAX))["config"]
                if NAME.fullmatch(config["name"]):
                    return StoredCluster(folder, config["name"], bool(config.get("ephemeral")))
            return StoredCluster(folder, "")
    return None


def has_clusters() -> bool:
    """Whether another `XDG_DATA_HOME` or `HOME` would hide clusters."""
    return any(
        glob(f"*/{sign}", root_dir=_data_root()) for sign in ("n[0-9]*/db", "elsewhere.json")
    )


def remount(path: Path) -> str:
    """The command that makes the file system of a path writable."""
    real = Path(os.path.realpath(path))
    mount = next(each for each in (real, *real.parents) if _is_mounted(each))
    return f"mount -o remount,rw {quote(str(mount))}"


def or_elsewhere(repair: Hint | str, path: Path) -> Hint:
    """Add the commands that take the data at a path to another disk. DIR is a new directory there.

    The data is moved if possible, because that frees its disk.
    """
    cluster = cluster_at(path)
    if cluster is None or not cluster.name or cluster.is_ephemeral:
        return Hint(repair)
    directory, name = cluster.directory, cluster.name
    source, down = quote(str(directory)), command("down").on(name)
    if directory == _data_root() / name and _is_movable(directory):
        up = command("up", data=f"DIR/{name}").on(name)
        move = then(down, "mkdir -p DIR", f"mv -t DIR {source}", up)
        return Hint(repair, "; or, to use another disk: ", move)
    copy = then(down, f"cp -ai {source}/. DIR", command("up", data="DIR").on(name))
    return Hint(repair, "; or, to use a copy: ", copy)


def _is_movable(directory: Path) -> bool:
    parts = [directory, *directory.glob("n[0-9]*")]
    return os.access(directory.parent, os.W_OK) and all(
        os.access(part, os.W_OK) and not (part.is_symlink() or _is_mounted(part)) for part in parts
    )


def _is_mounted(path: Path) -> bool:
    """Whether a path is a mount point. A read-only bind mount differs only in its flags."""
    with suppress(OSError):
        return os.path.ismount(path) or os.statvfs(path).f_flag != os.statvfs(path.parent).f_flag
    return False


def _data_root() -> Path:
    """As `places.data_root`, which imports this module through `ownership`."""
    home = os.environ.get("XDG_DATA_HOME", "")
    return Path(home if os.path.isabs(home) else os.path.expanduser("~/.local/share"), "conclave")
