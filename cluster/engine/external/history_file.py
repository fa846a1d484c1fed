"""Keeps the `Record` of a connected cluster in a file, so that it outlasts the supervisor.

It is not a part of `cluster.json`, because it changes with each write to the cluster.
"""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from conclave.atomic_file import replacing, sync_path
from conclave.cluster.engine.external.description import ExternalCluster
from conclave.cluster.engine.external.evidence import NEVER
from conclave.cluster.engine.external.history import Record
from conclave.cluster.host.ownership import read_own

NAME: Final = "history.json"
"""In the cluster's data directory."""
ADVANCE_S: Final = 0.5
"""The least time between two writes for a new position alone."""


class Stored(msgspec.Struct, frozen=True, kw_only=True):
    cluster_id: int
    history: int
    """Both are those of the description. With another one, the record is obsolete."""
    record: Record


class HistoryFile:
    """The file of one description. Only the supervisor writes it."""

    def __init__(self, directory: Path, cluster: ExternalCluster) -> None:
        self._path = directory / NAME
        self._empty = Stored(
            cluster_id=cluster.cluster_id, history=cluster.history, record=Record()
        )
        self.record = Record()
        """The content; an empty record if the file is missing, damaged or obsolete."""
        with suppress(OSError, msgspec.MsgspecError):
            stored = msgspec.json.decode(read_own(self._path, root_reads_all=True), type=Stored)
            if replace(stored, record=Record()) == self._empty:
                self.record = stored.record
        self._saved_s = NEVER

    def save(self, record: Record, *, is_last: bool = False) -> None:
        """Write a record that has changed. A new position alone is not synced, because the disk may
        be that of a member. Raises `OSError`."""
        only_advances = replace(record, reached=self.record.reached) == self.record
        is_early = only_advances and not is_last and time.monotonic() - self._saved_s < ADVANCE_S
        if record == self.record or is_early:
            return
        self._saved_s = time.monotonic()
        with replacing(self._path, sync=not only_advances, draft=self._draft) as file:
            file.write(msgspec.json.encode(replace(self._empty, record=record)))
        if not only_advances:
            sync_path(self._path.parent)
        self.record = record

    @property
    def _draft(self) -> Path:
        return self._path.with_suffix(".new")
