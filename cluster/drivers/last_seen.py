"""Remembers where each member's store was when the member last served.

After a reboot, an empty directory and a disk that is not mounted look the same. So do a lost log
and one in another directory. Only an earlier look tells them apart.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import msgspec

from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import write_json


class Seen(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One member. It has no secrets."""

    place: str = ""
    """Its machine and `data_dir` in the target file. The rest does not hold for another place."""
    mount: str | None = None
    log_mount: str | None = None
    """The mount points of its database and of its log."""
    owner: str | None = None
    """That of its store, as UID:GID."""
    flags: tuple[str, ...] = ()
    """Those of its process that decide about its store, with absolute paths."""
    script_had_force: bool = False
    """Its `--force-new-cluster` was also found in its start script, so a removal there shows."""
    apart_id: int | None = None
    """The member ID with which it has since run as a cluster of its own."""
    absent_id: int | None = None
    """The member ID with which it was down when the others went back."""


class LastSeen:
    """`last-seen.json`. Without it, conclave only has less evidence, so no error is fatal."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._by_name: dict[str, Seen] = {}
        with suppress(OSError, msgspec.MsgspecError):
            self._by_name = msgspec.json.decode(read_own(path), type=dict[str, Seen])

    def get(self, name: str, place: str = "") -> Seen | None:
        found = self._by_name.get(name)
        return found if found is not None and found.place == place else None

    def note(self, name: str, seen: Seen) -> None:
        if self._by_name.get(name, Seen()) != seen:
            self._by_name[name] = seen
            with suppress(OSError):
                write_json(self._path, msgspec.to_builtins(self._by_name))
