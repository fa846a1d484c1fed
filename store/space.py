"""Tells how much of a disk maintenance may use, such as a backup or a defragmentation.

A member exits if a write fails. So maintenance leaves a *reserve* for each running member on the
disk: room for its next log, and for the compactions of its database.
"""

import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

RESERVE_BYTES_MIN: Final = 4 << 20
RESERVE_BYTES_MAX: Final = 64 << 20
"""The size of one of etcd's log files, and of eight of LevelDB's tables."""


def size_of_tree(root: Path) -> int:
    """The bytes of all files below a directory; 0 if it does not exist."""
    total = 0
    for directory, _, names in os.walk(root):
        for name in names:
            with suppress(OSError):  # its member has just deleted it
                total += os.lstat(os.path.join(directory, name)).st_size
    return total


def reserve_for(store_bytes: int) -> int:
    """The reserve of one member. A compaction writes no more than the store has."""
    return min(max(store_bytes, RESERVE_BYTES_MIN), RESERVE_BYTES_MAX)


def free_bytes(path: Path) -> int:
    """The space that this user has left on the disk of a path. A file system that reports no size,
    such as ramfs and many of FUSE, counts as unlimited."""
    found = os.statvfs(path)
    return found.f_bavail * found.f_frsize if found.f_blocks else sys.maxsize


def reserve_on(path: Path, stores: Iterable[Path]) -> int:
    """The reserve on the disk of a path. Stores on other disks need none there."""
    device, total = path.stat().st_dev, 0
    for store in stores:
        with suppress(OSError):
            if store.stat().st_dev == device:
                total += reserve_for(size_of_tree(store))
    return total
