"""Implements the views of `node.machine.view` in memory."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator

from conclave.chunks import Chunk, chunks
from conclave.node.machine.answer import Operation
from conclave.node.machine.view import View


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
