"""Keeps the end of the present recording in DATA/recording.json.

The fields that move are also in DATA/recording.end, which is a tenth as long. Only that file is
written after each file of changes, and without a sync. An older bookmark only records some changes
twice, and a lost one begins a new recording.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import asdict, astuple

from conclave.atomic_file import replacing
from conclave.cluster.backups.changes.layout import RECORDING
from conclave.cluster.host.ownership import read_own

NAME: Final = "recording.json"
ENDED: Final = "ended.json"
"""The last bookmark of the previous recording."""
END_NAME: Final = "recording.end"
FIXED_FIELDS: Final = 4
"""The first fields of a `Bookmark` are the same for a whole recording. The others are stored by
their positions."""
TAG_CHARACTERS: Final = 6
"""The random digits of a recording's name. They tell whether the two files belong together."""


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
    time_s: float = 0.0
    """Of the last batch, or the beginning of the recording, on the steady clock."""
    leases: int
    """A checksum of the IDs."""
    users: tuple[int, bool]
    """As `users_version`."""


def read_bookmark(
    data: Path, location: str, encrypt_to: str | None, name: str = NAME
) -> Bookmark | None:
    """None = there is no recording with these settings. `encrypt_to`: None = any."""
    with suppress(OSError, ValueError, msgspec.DecodeError):
        found = _read(data, name)
        if found.location == location and encrypt_to in (None, found.encrypt_to):
            return found if RECORDING.fullmatch(found.recording) else None
    return None


def _read(data: Path, name: str) -> Bookmark:
    start = msgspec.json.decode(read_own(data / name), type=Bookmark)
    try:
        tag, *values = msgspec.msgpack.decode(read_own(data / END_NAME), type=list)
    except FileNotFoundError:
        return start
    if tag != start.recording[-TAG_CHARACTERS:]:
        return start
    moved = zip(Bookmark.__struct_fields__[FIXED_FIELDS:], values, strict=False)
    return msgspec.convert(asdict(start) | dict(moved), Bookmark)


def write_bookmark(data: Path, bookmark: Bookmark) -> None:
    """Write all fields. Raises `OSError`."""
    with replacing(path := data / NAME, sync=False, draft=path.with_suffix(".new")) as file:
        file.write(msgspec.json.encode(bookmark))


def advance_bookmark(data: Path, bookmark: Bookmark) -> None:
    """Move the bookmark of the present recording. Raises `OSError`."""
    end = bookmark.recording[-TAG_CHARACTERS:], *astuple(bookmark)[FIXED_FIELDS:]
    with replacing(data / END_NAME, sync=False) as file:
        file.write(msgspec.msgpack.encode(end))
    if not (data / NAME).exists():
        write_bookmark(data, bookmark)


def end_recording(data: Path) -> None:
    """Make the next recorder begin a new recording. Raises `OSError`."""
    with suppress(OSError, ValueError, msgspec.DecodeError):  # the next one replaces its end
        write_bookmark(data, _read(data, NAME))
    with suppress(OSError):  # a full disk may refuse the new name
        (data / NAME).replace(data / ENDED)
    (data / NAME).unlink(missing_ok=True)
