"""Errors that end a mirror. Errors of the etcd clients are passed on unchanged."""

from __future__ import annotations


class MirrorError(Exception):
    """Base class of these errors."""


class Compacted(MirrorError):
    """The source has compacted revisions that the destination does not have yet."""

    def __init__(self, revision: int, compact_revision: int) -> None:
        super().__init__(
            f"the source has compacted revision {revision}, which the destination needs next"
        )
        self.revision = revision
        """The first missing revision."""
        self.compact_revision = compact_revision
        """The compact revision of the source; 0 = not known."""


class CheckpointConflict(MirrorError):
    """The checkpoint in the destination belongs to another mirror."""


class SourceChanged(CheckpointConflict):
    """The source does not have the history that the destination was copied from."""


class DestinationChanged(CheckpointConflict):
    """The destination has lost transactions of this mirror."""


class SameKeys(MirrorError):
    """Source and destination have common keys, so the mirror would copy its own writes forever."""


class WatchEnded(MirrorError):
    """The source ended the watch for another reason."""
