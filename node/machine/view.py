"""Read access to the records of the state, including records that are not on disk yet.

The state machine never writes. It returns *effects*, the records to write, and its owner makes them
visible in the view. A node uses `store.overlay.StateView`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol

from conclave.chunks import Chunk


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
