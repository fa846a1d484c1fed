"""Measures the file systems of the nodes' stores, for the warning `disk-low`.

A call to a disk may hang for ever. So each store is measured in a daemon thread, which delays
neither the event loop nor the supervisor's exit. A store has at most one such thread, and keeps its
last measurement until that thread returns.
"""

from __future__ import annotations

import os
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from threading import Thread
from typing import Final, NamedTuple

from conclave.cluster.supervisor.health_warnings import Disk
from conclave.store.space import reserve_for, size_of_tree

EVERY_S: Final = 10.0


class Measurement(NamedTuple):
    device: int
    disk: Disk
    store_bytes: int


def disk_at(directory: Path) -> Disk:
    """The file system of a directory. It blocks, and raises `OSError`."""
    found = os.statvfs(directory)
    usable = found.f_blocks - found.f_bfree + found.f_bavail if found.f_blocks else 0
    return Disk(
        path=str(directory),
        total_bytes=usable * found.f_frsize,
        free_bytes=found.f_bavail * found.f_frsize,
        total_inodes=found.f_files,
        free_inodes=found.f_favail,
    )


class Store:
    """The measurements of one store."""

    def __init__(self, path: Path) -> None:
        self.last: Measurement | None = None
        """None = the store does not exist, or was not measured yet."""
        self._path = path
        self._began_s = 0.0
        self._thread: Thread | None = None

    def is_measured(self, since_s: float) -> bool:
        """Whether a measurement since that moment has ended. If not, one begins when it can."""
        if self._thread is not None and self._thread.is_alive():
            return False
        if self._thread is not None and self._began_s >= since_s:
            return True
        self._began_s = time.monotonic()
        thread = Thread(target=self._measure, name="disk", daemon=True)
        with suppress(RuntimeError):  # the user may start no more threads
            thread.start()
            self._thread = thread
        return False

    def _measure(self) -> None:
        path = self._path
        try:
            self.last = Measurement(path.stat().st_dev, disk_at(path), size_of_tree(path))
        except OSError:
            self.last = None


class Disks:
    """The file systems of one cluster. No method blocks."""

    def __init__(self) -> None:
        self._stores: dict[str, Store] = {}

    def are_measured(self, paths: Mapping[str, Path], since_s: float) -> bool:
        """As `Store.is_measured`, for the stores of these nodes. Other nodes are forgotten."""
        self._stores = {name: self._stores.get(name) or Store(paths[name]) for name in paths}
        pending = [each for each in self._stores.values() if not each.is_measured(since_s)]
        return not pending

    def latest(self) -> list[Disk]:
        """Each file system once. Maintenance needs the reserve of its stores, and room for a copy
        of the largest."""
        devices: dict[int, dict[str, Measurement]] = {}
        for name, store in self._stores.items():
            if (last := store.last) is not None:
                devices.setdefault(last.device, {})[name] = last
        disks = []
        for found in devices.values():
            sizes = [each.store_bytes for each in found.values()]
            needed = sum(map(reserve_for, sizes)) + max(sizes)
            disk = next(iter(found.values())).disk
            disks.append(replace(disk, nodes=tuple(found), needed_bytes=needed))
        return disks
