"""Read access to the records of the state, including records that are not on disk yet.

The state machine never writes. It returns *effects*, the records to write, and its owner makes them
visible in the view. `store.overlay.StateView` is used by nodes, `MemoryView` by tests and tools.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator
from typing import Protocol

from conclave.chunks import Chunk, chunks
from conclave.node.machine.answer import Operation


class View(Protocol):
    """Sorted records."""

    def get(self, key: bytes) -> bytes | None:
        """The value of `key`, or None."""

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """The records with `lo <= key < hi`, in key order or reversed.

        Shows the records of the moment of the call, even if records change while it is consumed.
        """


class LiveView(View, Protocol):
    """Records that change."""

    def get_all(self, keys: list[bytes]) -> Iterator[bytes | None]:
        """Yield `get` of each key. It may be faster if nearly all of them exist."""

    def kept(self) -> View:
        """The records of this moment, which later changes do not affect. They use memory and disk
        space until the last reference to them is gone."""


class StoredView(LiveView, Protocol):
    """The records of the applied state."""

    def chunks(self, lo: bytes, hi: bytes) -> Iterator[Chunk]:
        """The records of `scan`, in chunks."""


class MemoryView:
    """A view in memory."""

    def __init__(self) -> None:
        """Start empty."""
        self._records: dict[bytes, bytes] = {}
        self._keys: list[bytes] = []

    def get(self, key: bytes) -> bytes | None:
        """See `View.get`."""
        return self._records.get(key)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """See `View.scan`."""
        keys = self._keys[bisect_left(self._keys, lo) : bisect_left(self._keys, hi)]
        return iter([(key, self._records[key]) for key in (reversed(keys) if reverse else keys)])

    def chunks(self, lo: bytes, hi: bytes) -> Iterator[Chunk]:
        """See `StoredView.chunks`."""
        return chunks(self.scan(lo, hi))

    def get_all(self, keys: list[bytes]) -> Iterator[bytes | None]:
        """See `LiveView.get_all`."""
        return map(self.get, keys)

    def kept(self) -> View:
        """See `LiveView.kept`."""
        kept = MemoryView()
        kept._records, kept._keys = dict(self._records), list(self._keys)
        return kept

    def stage(self, operations: Iterable[Operation]) -> None:
        """Make effects visible, in order."""
        for key, value in operations:
            if value is not None:
                if key not in self._records:
                    insort(self._keys, key)
                self._records[key] = value
            elif self._records.pop(key, None) is not None:
                del self._keys[bisect_left(self._keys, key)]
