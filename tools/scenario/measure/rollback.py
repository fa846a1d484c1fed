"""The record of a *rollback*: a step `restore` or `recover`, which gives up recent writes."""

from __future__ import annotations

from typing import Final

import msgspec

READER: Final = "rollback"
"""The client that reads the first state of an epoch."""


class Rollback(msgspec.Struct, frozen=True, kw_only=True):
    """A completed step `restore` or `recover`. Times as in the history."""

    began_ns: int
    ended_ns: int
    revision: int
    """The last revision that the step kept, by its own account."""
    bumped_to: int
    held: int = 0
    """The revision of the snapshot or of the survivor before the step."""
    snapshot_ns: int = 0
    """When the snapshot was requested; 0 = it is a recovery."""
    survivors: tuple[str, ...] = ()
    """The nodes with intact stores before a recovery."""
    set_aside: str = ""
