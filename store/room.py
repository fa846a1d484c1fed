"""The space that one member may use for its own maintenance, by the rule of `store.space`.

The members of a cluster usually share a disk, and may all be asked for the same work at once. They
hold the same data. So a member assumes that each of the others needs as much as itself.
"""

from collections.abc import Callable
from pathlib import Path

from conclave.store.errors import NotFreed
from conclave.store.space import free_bytes, reserve_for, size_of_tree
from conclave.wording import format_needed


class NoRoom(NotFreed):
    """The disk has too little space for a compaction."""

    def __init__(self, free_bytes: int, needed_bytes: int) -> None:
        super().__init__(
            f"no space left on device: {free_bytes >> 20} MiB are free, "
            f"but {format_needed(needed_bytes)} are needed"
        )
        self.free_bytes = free_bytes
        self.needed_bytes = needed_bytes


class Room:
    """The disk of one database. Any thread may use it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.members: Callable[[], int] = lambda: 1
        """Counts the members of the cluster, with this one."""

    def free_bytes(self) -> int:
        """The free space; 0 = the disk does not tell."""
        try:
            return free_bytes(self.path)
        except OSError:
            return 0

    def for_all(self, size_bytes: int) -> int:
        """The space that is needed if each member uses `size_bytes`."""
        return size_bytes * max(1, self.members())

    def reserve_bytes(self) -> int:
        """The reserve of all members."""
        return self.for_all(reserve_for(size_of_tree(self.path)))
