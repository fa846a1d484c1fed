"""The storage of one member, as `store.boot` sees it: a database and its mark (`store.mark`).

The *mark* is a small file beside the database with the number of the last synced batch. A database
that is behind its mark has lost writes.

`FileMedium` is a LevelDB directory and a mark file. The simulator keeps both in memory.
`store.boot` applies the same checks to both.
"""

import errno
import os
import re
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol, TypeVar

from conclave.atomic_file import sync_path
from conclave.store.config import StoreConfig
from conclave.store.directory import DataDirectory
from conclave.store.engine import Engine, Operation
from conclave.store.errors import DiskFailed, Quarantined
from conclave.store.leveldb import LevelDBEngine, describe_failure
from conclave.store.mark import Mark

EngineT_co = TypeVar("EngineT_co", bound=Engine, covariant=True)


class Medium(Protocol[EngineT_co]):
    """The storage of one member before it is verified."""

    @property
    def name(self) -> str:
        """Name for messages."""

    @property
    def mark_name(self) -> str:
        """Name of the mark for messages."""

    def open_mark(self) -> Mark:
        """Open the existing mark.

        Raises:
            FileNotFoundError: there is none.
            Damaged: neither of the file's two copies of the mark (*slots*) is intact.
        """

    def create_mark(self, member_id: int) -> Mark:
        """Write and sync a mark at sequence 0 with a new UUID."""

    def holds_database(self) -> bool:
        """Whether any part of a database exists, intact or not."""

    def open_engine(self, config: StoreConfig) -> EngineT_co:
        """Open the existing database.

        Raises:
            DiskFailed: it cannot be opened, for a reason outside of the data.
            Quarantined: it is damaged.
        """

    def create_engine(self, config: StoreConfig, records: Sequence[Operation]) -> EngineT_co:
        """Write and sync a database with these records. Replaces an existing one.

        Raises:
            DiskFailed: it cannot be created.
        """


class FileMedium:
    """A data directory. The caller holds its lock."""

    def __init__(self, directory: DataDirectory) -> None:
        self._path = directory.path
        self._mark_path = directory.mark_path
        self.holds_database = directory.holds_database

    @property
    def name(self) -> str:
        return str(self._path)

    @property
    def mark_name(self) -> str:
        return self._mark_path.name

    def open_mark(self) -> Mark:
        return Mark(self._mark_path)

    def create_mark(self, member_id: int) -> Mark:
        # The parent directories may be new and not synced. A power cut would then remove mark and
        # database together, and the next start would look like a first one.
        for folder in self._mark_path.absolute().parents:
            with suppress(PermissionError):  # not readable, so not created by this user
                sync_path(folder)
            if folder.is_mount():
                break
        return Mark.create(self._mark_path, os.urandom(16), member_id)

    def open_engine(self, config: StoreConfig) -> LevelDBEngine:
        try:
            return LevelDBEngine(self._path, config)
        except OSError as error:  # plyvel.IOError is an OSError, plyvel.CorruptionError is not
            if _is_garbled(self._path / "CURRENT"):
                raise Quarantined("CURRENT does not name a manifest") from error
            reason = describe_failure(error)
            if reason.endswith(os.strerror(errno.EINVAL)):  # the error of mapping an empty file
                raise Quarantined(f"LevelDB cannot open the database: {reason}") from error
            raise DiskFailed(reason) from error
        except LevelDBEngine.failures as error:
            raise Quarantined(
                f"LevelDB cannot open the database: {describe_failure(error)}"
            ) from error

    def create_engine(self, config: StoreConfig, records: Sequence[Operation]) -> LevelDBEngine:
        shutil.rmtree(self._path, ignore_errors=True)
        try:
            self._path.mkdir(mode=0o700, exist_ok=True)
            engine = LevelDBEngine(self._path, config, create=True)
            try:
                engine.write(records)
                sync_path(self._path.parent)
            except BaseException:
                engine.close()
                raise
        except LevelDBEngine.failures as error:
            raise DiskFailed(describe_failure(error)) from error
        return engine


def _is_garbled(current: Path) -> bool:
    """Whether CURRENT does not name a manifest. LevelDB opens any file that it names, and a zero
    byte makes that the directory itself."""
    try:
        return re.fullmatch(rb"MANIFEST-[0-9]+\n", current.read_bytes()) is None
    except OSError:
        return False
