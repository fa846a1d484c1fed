"""Outlines the last state of a recording. A restore of its last snapshot leaves that behind."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from typing import Final

from google.protobuf.message import DecodeError

from conclave.cluster.operations.backups.label import Backup
from conclave.cluster.operations.backups.lineage import outline_after
from conclave.cluster.operations.backups.record import Outline
from conclave.cluster.operations.backups.shelf import Shelf
from conclave.cluster.operations.destination.encryption import Identity
from conclave.node.errors import ConfigError
from conclave.node.proto import kv_pb2, rpc
from conclave.node.storage.snapshot_file import SnapshotFile

FILES_MAX: Final = 8
EVENTS_MAX: Final = 10_000


def end_of(shelf: Shelf, backup: Backup, content: SnapshotFile | Outline) -> Outline | None:
    """None = no revision was recorded after the backup. Raises `OSError` and `ConfigError`."""
    revision = backup.label.revision
    files = [each for each in shelf.after(backup) if each.last > max(each.after, revision)]
    if not files:
        return None
    events = deque[kv_pb2.Event](maxlen=EVENTS_MAX)
    with suppress(ConfigError, DecodeError, FileNotFoundError):  # a verification reports these
        for file in files[-FILES_MAX:] if not files[-1].is_encrypted else ():
            for batch in shelf.batches(file, Identity(None)):
                events += rpc.WatchResponse.FromString(batch.events).events
    if events and events[-1].kv.mod_revision != files[-1].last:
        events.clear()
    cut = events[0].kv.mod_revision if len(events) == EVENTS_MAX else 0
    return outline_after(content, files[-1].last, [e for e in events if e.kv.mod_revision > cut])
