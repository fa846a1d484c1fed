"""DATA/origin.json names the source of the last restore, until the restored data has a backup.

A restore writes it. The next scheduled backup reads it to find the parent of its history.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import write_json

NAME: Final = "origin.json"


class Restored(msgspec.Struct, frozen=True):
    """The content of that file."""

    source: str
    """The name of a snapshot, or anything else."""
    token: str
    """Random, so that two restores differ."""


def note_restore(data: Path, source: str) -> None:
    """A full disk only leaves the parent of the next history to its content."""
    with suppress(OSError):
        restored = Restored(os.path.basename(source), os.urandom(4).hex())
        write_json(data / NAME, msgspec.to_builtins(restored))


def forget_restore(data: Path, restored: Restored | None) -> None:
    """Call it when the restored data has a backup. Another restore may have happened meanwhile."""
    if restored and restored == last_restore(data):
        with suppress(OSError):
            (data / NAME).unlink()


def last_restore(data: Path) -> Restored | None:
    """None = the data has not been replaced since its last backup."""
    with suppress(OSError, msgspec.DecodeError):
        return msgspec.json.decode(read_own(data / NAME), type=Restored)
    return None
