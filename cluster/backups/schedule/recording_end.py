"""Compares a new snapshot with the end of the previous recording. A restore of the last snapshot
leaves only those changes behind."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from itertools import accumulate
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.changes.bookmark import ENDED, read_bookmark
from conclave.cluster.backups.changes.feed import event_checksum
from conclave.cluster.backups.destination.encryption import Identity
from conclave.cluster.backups.label import Backup
from conclave.cluster.backups.lineage import (
    OTHER_WRITES,
    compacted,
    last_event,
    outline_after,
    reason_to_keep,
)
from conclave.cluster.backups.record import Outline
from conclave.node.errors import ConfigError
from conclave.node.proto import kv_pb2, rpc
from conclave.node.storage.snapshot_file import SnapshotFile

FILES_MAX: Final = 8
SMALL_BYTES_MAX: Final = 256 << 10
"""More files are read while they stay below this, because the last ones may not be merged yet."""
EVENTS_MAX: Final = 10_000


def reason_to_keep_changes(
    archive: Archive, data: Path, backup: Backup, content: SnapshotFile | Outline, new: SnapshotFile
) -> str | None:
    """As `reason_to_keep`, for the changes after a backup. It also raises `OSError`."""
    if (end := _end_of(archive, backup, content)) is None:
        return None
    # Encrypted changes cannot be read, but their bookmark has a checksum of the last one.
    ended = read_bookmark(data, archive.destination.location, None, ENDED)
    is_known = ended and (ended.recording, ended.revision) == (backup.label.recording, end.revision)
    if ended and is_known and (event := last_event(new, end.revision)):
        if event_checksum(event) == ended.checksum:
            return None
        if ended.checksum is not None and end.revision > compacted(new):
            return OTHER_WRITES
    return reason_to_keep(end, new)


def _end_of(archive: Archive, backup: Backup, content: SnapshotFile | Outline) -> Outline | None:
    """None = no revision was recorded after the backup. Raises `OSError` and `ConfigError`."""
    revision = backup.label.revision
    files = [each for each in archive.after(backup) if each.last > max(each.after, revision)]
    if not files:
        return None
    events = deque[kv_pb2.Event](maxlen=EVENTS_MAX)
    sizes = accumulate(each.size_bytes for each in reversed(files))
    small = sum(each <= SMALL_BYTES_MAX for each in sizes)
    with suppress(ConfigError, DecodeError, FileNotFoundError):  # a verification reports these
        for file in files[-max(FILES_MAX, small) :] if not files[-1].is_encrypted else ():
            for batch in archive.batches(file, Identity(None)):
                events += rpc.WatchResponse.FromString(batch.events).events
    if events and events[-1].kv.mod_revision != files[-1].last:
        events.clear()
    cut = events[0].kv.mod_revision if len(events) == EVENTS_MAX else 0
    return outline_after(content, files[-1].last, [e for e in events if e.kv.mod_revision > cut])
