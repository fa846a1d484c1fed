"""Remembers the contents of stores, so that the steps of one recovery read each store once.

A recovery surveys the stores for its plan, before it stops the nodes, and after that. A store is
read again only if its files have changed meanwhile.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

import msgspec

from conclave.cluster.stores.formats.interface import Contents

AGE_S_MAX: Final = 60.0
"""A disk can damage a file without changing its stamp."""


class Readings(msgspec.Struct):
    """Can be passed to another process on this machine, as JSON."""

    by_stamp: dict[str, tuple[float, Contents]] = {}
    """The monotonic time and the result of each reading."""

    def recall_or_read(self, stamp: str, read: Callable[[], Contents]) -> Contents:
        """The contents of the store with this `Stores.stamp`."""
        known = self.by_stamp.get(stamp)
        if known and time.monotonic() - known[0] < AGE_S_MAX:
            return known[1]
        found = read()
        if stamp and found.condition != "lost":  # the cause may be temporary
            self.by_stamp[stamp] = time.monotonic(), found
        return found
