"""Writes batches to the destination on its own thread, because that may be slow or absent."""

from __future__ import annotations

import errno
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from io import BytesIO
from pathlib import Path
from threading import Condition, Thread
from typing import Final, NamedTuple

from msgspec.structs import replace

from conclave.cluster.directories.space import check_room, running_reserve
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.operations.changes.bookmark import Bookmark, write_bookmark
from conclave.cluster.operations.changes.layout import FOLDER, ChangeFile, checksum_of
from conclave.cluster.operations.destination import encryption
from conclave.cluster.operations.destination.directory import sync_names
from conclave.cluster.operations.destination.interface import Destination

GROWING_BYTES: Final = 128 << 10
"""A smaller file is written again with the next batches. So a quiet cluster has few files."""
FILE_BYTES: Final = 8 << 20
"""A file ends with the batch that exceeds this."""
BACKLOG_BYTES_MAX: Final = 64 << 20
PIECE_OVERHEAD_BYTES: Final = 512
RETRY_S: Final = 1.0
CHECK_EVERY_S: Final = 5.0
REMOTE_CHECK_EVERY_S: Final = 60.0
"""Time between two checks that the snapshot is still there."""


class Piece(NamedTuple):
    """A packed batch."""

    content: bytes
    time_ms: int
    end: Bookmark
    """Without its `number`."""
    complete_before_s: float
    """The earlier pieces have all changes up to this time."""
    skew_ms: int | None = None
    """As `ChangeFile.skew_ms`. Pieces with different values never share a file."""


class Writer:
    """The files of one recording, from a bookmark on."""

    def __init__(
        self,
        destination: Destination,
        data: Path,
        start: Bookmark,
        pause_s: float,
        has_snapshot: Callable[[str], bool],
    ) -> None:
        """Start the thread.

        Args:
            pause_s: the least time between two writes. S3 charges for each.
            has_snapshot: whether the newest snapshot of a recording is still there, if it had one.
                It raises `ClusterError` if the disk is not mounted.
        """
        self._destination, self._data, self._pause_s = destination, data, pause_s
        self._has_snapshot = has_snapshot
        self.saved = start
        self.error: OSError | ClusterError | None = None
        """Why the last write has failed."""
        self.is_lost = False
        """The earlier files are gone, so the recording has ended."""
        self._waiting: deque[Piece] = deque()
        self._waiting_bytes = 0
        self._changed = Condition()
        self._write_at_s = 0.0
        self._growing: tuple[ChangeFile, bytes] | None = None
        """The last file and its content before encryption, while it is small."""
        self._check_every_s = CHECK_EVERY_S if destination.path else REMOTE_CHECK_EVERY_S
        self._check_at_s = 0.0
        self._reserve_bytes = 0
        self._thread = Thread(target=self._run, name="changes-writer", daemon=True)
        self._thread.start()

    def add(self, piece: Piece) -> None:
        with self._changed:
            self._waiting.append(piece)
            self._waiting_bytes += len(piece.content) + PIECE_OVERHEAD_BYTES
            self._changed.notify()

    def hurry(self) -> None:
        """Write without the pause."""
        with self._changed:
            if self.error is None:
                self._write_at_s = 0.0
                self._changed.notify()

    @property
    def oldest(self) -> Piece | None:
        """The first piece that is not saved."""
        with self._changed:
            assert self._thread.is_alive() or self.is_lost, "the writer has crashed"
            return self._waiting[0] if self._waiting else None

    @property
    def is_done(self) -> bool:
        """Whether all pieces are saved that ever will be."""
        return self.oldest is None or self.is_lost

    @property
    def is_full(self) -> bool:
        """Whether the recorder has to stop reading."""
        return self._waiting_bytes > BACKLOG_BYTES_MAX

    def _run(self) -> None:
        while not self.is_lost:
            if not (pieces := self._await_pieces()):
                with suppress(OSError, ClusterError):  # no change is waiting
                    self.is_lost = not self._has_snapshot(self.saved.recording)
                continue
            began_s = time.monotonic()
            try:
                self._write(pieces)
            except (OSError, ClusterError) as error:
                self.error, self._write_at_s = error, time.monotonic() + RETRY_S
                continue
            with self._changed:
                self.error, self._write_at_s = None, began_s + self._pause_s
                for _ in pieces:
                    self._waiting_bytes -= len(self._waiting.popleft().content)
                    self._waiting_bytes -= PIECE_OVERHEAD_BYTES

    def _await_pieces(self) -> list[Piece]:
        """Empty = none has come for a while."""
        with self._changed:
            self._changed.wait_for(lambda: self._waiting, self._check_every_s)
            while self._waiting and (wait_s := self._write_at_s - time.monotonic()) > 0:
                if self._waiting_bytes > FILE_BYTES and self.error is None:
                    break
                self._changed.wait(wait_s)
            pieces, size = list[Piece](), 0
            for each in self._waiting:
                if pieces and each.skew_ms != pieces[0].skew_ms:
                    break
                pieces.append(each)
                if (size := size + len(each.content)) > FILE_BYTES:
                    break
            return pieces

    def _write(self, pieces: list[Piece]) -> None:
        saved, end = self.saved, pieces[-1].end
        if self._growing and self._growing[0].skew_ms != pieces[0].skew_ms:
            self._growing = None
        previous, start = self._growing or (None, b"")
        content = stored = start + b"".join(each.content for each in pieces)
        if saved.encrypt_to:
            encryption.encrypt(BytesIO(content), encrypted := BytesIO(), saved.encrypt_to)
            stored = encrypted.getvalue()
        file = ChangeFile(
            number=saved.number + len(pieces),
            after=previous.after if previous else saved.revision,
            last=end.revision,
            time_ms=pieces[-1].time_ms,
            checksum=checksum_of(stored),
            is_encrypted=bool(saved.encrypt_to),
            recording=saved.recording,
            size_bytes=len(stored),
            batches=len(pieces) + (previous.batches if previous else 0),
            skew_ms=pieces[0].skew_ms,
        )
        self._prepare(len(stored))
        self._destination.write(file.name, stored)
        self.saved = replace(end, number=file.number)
        self._growing = (file, content) if len(content) < GROWING_BYTES else None
        with suppress(OSError):  # see `bookmark`
            write_bookmark(self._data, self.saved)
        if previous:
            with suppress(OSError):  # a reader ignores it, and a later backup deletes it
                self._destination.delete([previous.name])

    def _prepare(self, size_bytes: int) -> None:
        """Check that a write would be of use, and that it leaves the nodes their disk space."""
        root, recording = self._destination.path, self.saved.recording
        folder = root and root / FOLDER / recording
        is_new = folder is not None and not folder.is_dir()
        if is_new or time.monotonic() > self._check_at_s:
            if not self._has_snapshot(recording) or (is_new and self.saved.number):
                self.is_lost = True
                raise OSError(errno.ENOENT, "the earlier files are gone")
            if folder:
                make_folder(folder)
                for parent in folder.parents[:2] if is_new else ():
                    sync_names(parent)
                self._reserve_bytes = running_reserve(folder)
            self._check_at_s = time.monotonic() + self._check_every_s
        if folder:
            check_room("the changes", folder, size_bytes, self._reserve_bytes)
