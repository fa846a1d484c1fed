"""Chooses the revision at which new stores continue, so that no revision is used twice.

A client that resumes a watch above the cluster's revision waits in silence, and misses every write
up to it. So a restore *bumps* the revision past all that clients may have seen, and marks the
history as compacted. Such a client then gets an error, and lists again.

    the highest revision is   the new one is
    known                     `BUMP` above it, which covers the writes that no record shows
    unknown                   derived from the time, which advances faster than a cluster writes

It is unknown to a new cluster: the one that it replaces may have begun with the same snapshot.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.cluster.host.ownership import make_folder
from conclave.cluster.host.places import data_root, read_json, write_json
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.recovery import BUMP, Bump
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.times import record_file

REVISION_MAX: Final = 1 << 62
"""Leaves half of etcd's revisions for later writes."""
CLOCK_START_S: Final = 1_767_225_600
"""The beginning of 2026."""
CLOCK_RATE: Final = 100_000
"""Revisions per second. Until 2057 they have at most 14 digits, which Lua's JSON keeps exact."""


def bumped(revision: int, seen: int, bump: Bump = "auto") -> int:
    """The revision at which new stores continue; 0 = that of their data.

    Args:
        seen: from `highest_seen`. A `bump` that does not pass it counts as `auto`.

    Raises:
        BadRequest: the result is too high.
    """
    if not bump:
        return 0
    if bump != "auto" and revision + bump > seen:
        result = revision + bump
    elif seen:
        result = max(revision, seen) + BUMP
    else:
        result = max(_by_clock(), max(revision, _recorded(_ahead_of_clock())) + BUMP)
    if result > REVISION_MAX:
        raise BadRequest(f"the revision {result} would be too high", hint="omit --bump-revision")
    return result


def highest_seen(paths: ClusterPaths, revisions: Iterable[int]) -> int:
    """The highest of a cluster's records and the revisions of its stores; 0 = there is none."""
    return max(_recorded(_of_cluster(paths)), last_seen(paths.data), *revisions)


def last_seen(data: Path) -> int:
    """The last revision of the present data that a supervisor has recorded; 0 = none."""
    return record_file.load(data / record_file.NAME, entries_max=0).position.revision


def record(paths: ClusterPaths, revision: int, *, is_lasting: bool) -> None:
    """Record a revision that clients may have seen, because no store may be left to show it.

    Raises:
        OSError: the cluster's record cannot be written.
    """
    if revision > _recorded(_of_cluster(paths)):
        write_json(_of_cluster(paths), {"revision": revision})
    if is_lasting and revision > max(_by_clock(), _recorded(_ahead_of_clock())):
        with suppress(OSError):  # the home directory may be read-only
            make_folder(data_root())
            write_json(_ahead_of_clock(), {"revision": revision})


def _by_clock() -> int:
    return int((time.time() - CLOCK_START_S) * CLOCK_RATE)


def _recorded(file: Path) -> int:
    with suppress(OSError, ValueError, KeyError, TypeError):
        return int(read_json(file)["revision"])
    return 0


def _of_cluster(paths: ClusterPaths) -> Path:
    return paths.saved / ".bumped.json"


def _ahead_of_clock() -> Path:
    """A bump can overtake the clock. This record of all the user's clusters outlasts a wipe."""
    return data_root() / "highest.revision.json"
