"""Keeps the end of the present recording in DATA/recording.json.

The file is written after the changes, and without a sync. An older bookmark only records some
changes twice, and a lost one begins a new recording.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from conclave.atomic_file import replacing
from conclave.cluster.host.ownership import read_own
from conclave.cluster.operations.changes.layout import RECORDING

NAME: Final = "recording.json"
ENDED: Final = "ended.json"
"""The last bookmark of the previous recording."""


class Bookmark(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as the saved changes describe it."""

    recording: str
    location: str
    encrypt_to: str
    """A recording has one destination, and one set of keys."""
    cluster_id: int
    number: int = 0
    """Of the last file; 0 = there is none yet."""
    revision: int
    checksum: int | None = None
    """Of the last event of that revision; None = the recording began after it."""
    leases: int
    """A checksum of the IDs."""
    users: tuple[int, bool]
    """As `users_version`."""


def read_bookmark(
    data: Path, location: str, encrypt_to: str | None, name: str = NAME
) -> Bookmark | None:
    """None = there is no recording with these settings. `encrypt_to`: None = any."""
    with suppress(OSError, msgspec.DecodeError):
        found = msgspec.json.decode(read_own(data / name), type=Bookmark)
        if found.location == location and encrypt_to in (None, found.encrypt_to):
            return found if RECORDING.fullmatch(found.recording) else None
    return None


def write_bookmark(data: Path, bookmark: Bookmark) -> None:
    """Raises `OSError`."""
    with replacing(path := data / NAME, sync=False, draft=path.with_suffix(".new")) as file:
        file.write(msgspec.json.encode(bookmark))


def end_recording(data: Path) -> None:
    """Make the next recorder begin a new recording. Raises `OSError`."""
    with suppress(OSError):  # a full disk may refuse the new name
        (data / NAME).replace(data / ENDED)
    (data / NAME).unlink(missing_ok=True)
