"""The JSON documents about snapshot files."""

from __future__ import annotations

from typing import Final, TypedDict

from conclave.cluster.model.recovery import Replaced

LATEST: Final = "latest"
"""In place of a path: the newest scheduled backup."""


class SnapshotFacts(TypedDict):
    """A snapshot file."""

    path: str
    bytes: int
    """Without compression."""
    sha256: str
    revision: int
    keys: int
    warnings: list[str]


class SavedSnapshot(SnapshotFacts):
    """The result of a save."""

    node: str
    """The member that has sent the snapshot."""
    quorum: bool
    """A quorum has confirmed that it has every acknowledged write."""


class SnapshotStatus(SnapshotFacts):
    """A file whose pages are all intact."""

    checksum: bool
    """It has a checksum, so its values are verified too."""


class RestoredSnapshot(Replaced):
    """The result of a restore. After a dry run, `nodes` and `set_aside` are empty."""

    path: str
    ms: float


class ListedSnapshot(TypedDict):
    """A scheduled backup."""

    path: str
    time: str
    """When it was taken, RFC 3339 UTC."""
    cluster: str
    revision: int
    compacted: int
    """The backup has the history from this revision on; 0 = all of it."""
    keys: int
    bytes: int
    """Without compression."""
    file_bytes: int
    quorum: bool
    """A quorum has confirmed that it has every acknowledged write."""
    kept: str
    """Why it does not count toward `backup_keep`, and is not deleted; "" = it counts."""


class SnapshotList(TypedDict):
    """The scheduled backups in a directory."""

    snapshots: list[ListedSnapshot]
    """The newest is last."""
    directory: str
    """Empty if the cluster has none."""
