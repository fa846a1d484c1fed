"""Writes batches to the destination on its own thread, because that may be slow or absent.

Small files are merged, so that a quiet cluster has few. A directory gets a file for each write, and
later one that replaces them all. So each byte is written at most twice. S3 charges for requests
instead, also for those of a reader, so each write there replaces the small file before it.
Nothing is merged while the replaced files cannot be deleted.
"""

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

from conclave.cluster.backups.changes.bookmark import Bookmark, advance_bookmark
from conclave.cluster.backups.changes.layout import FOLDER, ChangeFile, checksum_of, files_named
from conclave.cluster.backups.destination import encryption
from conclave.cluster.backups.destination.directory import sync_names
from conclave.cluster.backups.destination.interface import Destination
from conclave.cluster.directories.space import check_room, running_reserve
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.model.errors import ClusterError

GROWING_BYTES: Final = 128 << 10
PARTS_MAX: Final = 128
"""The small files in a directory are merged when they reach that size, or this number."""
FILE_BYTES: Final = 8 << 20
"""A file ends with the batch that exceeds this."""
BACKLOG_BYTES_MAX: Final = 64 << 20
PIECE_OVERHEAD_BYTES: Final = 512
RETRY_S: Final = 1.0
DELETE_AGAIN_S: Final = 60.0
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
        on_idle: Callable[[], None] = lambda: None,
    ) -> None:
        """Start the thread.

        Args:
            pause_s: the least time between two writes. S3 charges for each.
            has_snapshot: whether the newest snapshot of a recording is still there, if it had one.
                It raises `ClusterError` if the disk is not mounted.
            on_idle: is called on the thread after a while without changes. It may use the disk.
        """
        self._destination, self._data, self._pause_s = destination, data, pause_s
        self._has_snapshot, self._on_idle = has_snapshot, on_idle
        self.saved = start
        self.error: OSError | ClusterError | None = None
        """Why the last write has failed."""
        self.is_lost = False
        """The earlier files are gone, so the recording has ended."""
        self._waiting: deque[Piece] = deque()
        self._waiting_bytes = 0
        self._changed = Condition()
        self._write_at_s = 0.0
        self._parts: list[ChangeFile] = []
        self._parts_content = b""
        """The small files that are yet to be merged, and their content before encryption."""
        self._undeleted: list[ChangeFile] = []
        self._delete_at_s = 0.0
        """The replaced files that are left, and the time of the next attempt."""
        self._is_numbered = False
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
                    self._on_idle()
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
        self._skip_used_numbers()
        if self._undeleted and time.monotonic() > self._delete_at_s:
            self._delete(self._undeleted)
        if self._undeleted:
            self._parts, self._parts_content = [], b""
        if self._parts and self._parts[0].skew_ms != pieces[0].skew_ms:
            if len(self._parts) > 1:
                self._store(_merged(self._parts), self._parts_content)
                self._delete(self._parts)
            self._parts, self._parts_content = [], b""
        saved, end, parts = self.saved, pieces[-1].end, self._parts
        new = ChangeFile(
            number=saved.number + len(pieces),
            after=saved.revision,
            last=end.revision,
            time_ms=pieces[-1].time_ms,
            checksum="",
            is_encrypted=bool(saved.encrypt_to),
            recording=saved.recording,
            size_bytes=0,
            batches=len(pieces),
            skew_ms=pieces[0].skew_ms,
        )
        added = b"".join(each.content for each in pieces)
        content = self._parts_content + added
        is_final = len(content) >= GROWING_BYTES or len(parts) + 1 >= PARTS_MAX
        if is_final or self._destination.path is None:
            kept, replaced = [self._store(_merged([*parts, new]), content)], parts
        else:
            kept, replaced = [*parts, self._store(new, added)], []
        self._parts, self._parts_content = ([], b"") if is_final else (kept, content)
        self.saved = replace(end, number=new.number)
        with suppress(OSError):  # see `bookmark`
            advance_bookmark(self._data, self.saved)
        self._delete(replaced)

    def _skip_used_numbers(self) -> None:
        """A crash may have left the bookmark behind the files, which would hide the next ones."""
        if not self._is_numbered:
            recording = self.saved.recording
            with suppress(FileNotFoundError):
                files = files_named(recording, self._destination.sizes(f"{FOLDER}/{recording}"))
                if files and files[-1].number > self.saved.number:
                    self.saved = replace(self.saved, number=files[-1].number)
            self._is_numbered = True

    def _store(self, file: ChangeFile, content: bytes) -> ChangeFile:
        """Write a file, and return it with its checksum and its size."""
        if self.saved.encrypt_to:
            encryption.encrypt(BytesIO(content), encrypted := BytesIO(), self.saved.encrypt_to)
            content = encrypted.getvalue()
        file = file._replace(checksum=checksum_of(content), size_bytes=len(content))
        self._prepare(len(content))
        self._destination.write(file.name, content)
        return file

    def _delete(self, replaced: list[ChangeFile]) -> None:
        """A reader ignores those that are left. A later backup deletes them, or warns."""
        if replaced:
            try:
                self._destination.delete([each.name for each in replaced])
                self._undeleted = []
            except OSError:
                self._undeleted = replaced
                self._delete_at_s = time.monotonic() + DELETE_AGAIN_S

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


def _merged(files: list[ChangeFile]) -> ChangeFile:
    """The facts of a file with the batches of several others, except for its checksum and size."""
    return files[-1]._replace(after=files[0].after, batches=sum(each.batches for each in files))
