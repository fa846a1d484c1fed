"""Reads the backups in one destination: their labels, their snapshots and their changes."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from errno import ENOENT
from io import SEEK_END, BytesIO
from itertools import islice
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final

from conclave.cluster.backups.changes.layout import (
    FOLDER,
    NAME,
    STEM,
    Batch,
    ChangeFile,
    batches_in,
    checksum_of,
    current,
    files_named,
    following,
)
from conclave.cluster.backups.destination.encryption import Identity, NoKey
from conclave.cluster.backups.destination.errors import hint_of
from conclave.cluster.backups.destination.interface import Destination, destination_at
from conclave.cluster.backups.label import SUFFIXES, Backup, read_backup
from conclave.cluster.backups.record import damaged_paths, read_record
from conclave.cluster.backups.snapshots.compression import sha256_of
from conclave.cluster.directories.space import check_room, stopping_at_reserve
from conclave.cluster.model.errors import BadRequest, NotExact
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.location import is_object_url
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_copy import COPYING, NoCopy, plain_copy
from conclave.node.storage.snapshot_file import SnapshotFile

READERS: Final = 8
"""Labels that are read at the same time. Each takes two round trips to an object store."""
REPLACEMENTS_MAX: Final = 20
NAMED_HINT: Final = (
    "name the directory of --backup-to, whose files have their own names, or a snapshot"
)
S3_HINT: Final = "check the bucket, AWS_ENDPOINT_URL, AWS_REGION and the credentials"


class Archive:
    """All methods may raise `OSError`. Those that read a content also raise `ConfigError` if it is
    damaged, and `NoKey`."""

    def __init__(self, destination: Destination, damaged: Collection[str] = ()) -> None:
        """List the backups. `damaged` has the paths of the files that are known to be."""
        self.destination = destination
        self._damaged = damaged
        self._changes: dict[str, list[ChangeFile]] = {}
        self._renamed: dict[str, dict[str, int]] = {}
        try:
            self.sizes, self.exists = destination.sizes(), True
        except FileNotFoundError:
            self.sizes, self.exists = {}, False
        with ThreadPoolExecutor(READERS) as threads:
            labelled = threads.map(self._backup, (e for e in self.sizes if e.endswith(SUFFIXES)))
        self.backups = sorted(filter(None, labelled), key=lambda e: (e.label.sequence, e.path))
        """Of all clusters, the newest last."""

    def _backup(self, name: str) -> Backup | None:
        try:
            found = read_backup(self.destination, name, self.sizes[name])
        except OSError:
            if self.destination.path is None:
                raise
            return None  # such as the file of another user
        return found._replace(is_damaged=True) if found and found.path in self._damaged else found

    def path_of(self, name: str) -> str:
        """The path or the URL of a file."""
        return f"{self.destination.location}/{name}"

    def recordings(self) -> list[str]:
        """The folders with changes."""
        with suppress(FileNotFoundError):
            return self.destination.folders(FOLDER)
        return []

    def changes(self, recording: str, *, again: bool = False) -> list[ChangeFile]:
        """All files of a recording, in order. They are listed once, unless `again`."""
        if recording and (again or recording not in self._changes):
            self._changes[recording], self._renamed[recording] = [], {}
            with suppress(FileNotFoundError):
                sizes = self.destination.sizes(f"{FOLDER}/{recording}")
                self._changes[recording] = files_named(recording, sizes)
                stems = (STEM.search(name) for name in sorted(sizes) if not NAME.fullmatch(name))
                self._renamed[recording] = {e.string: int(e["number"]) for e in stems if e}
        return self._changes.get(recording, [])

    def renamed(self, recording: str) -> dict[str, int]:
        """The names in its folder that only contain those of changes, as in a partial copy. Each
        has the number of that file."""
        self.changes(recording)
        return self._renamed[recording]

    def after(self, backup: Backup, *, intact: bool = False) -> list[ChangeFile]:
        """The files that continue a snapshot. With `intact`, they end before a damaged one."""
        files = current(self.changes(backup.label.recording))
        if intact:
            files = [each for each in files if self.path_of(each.name) not in self._damaged]
        return following(files, backup.label.revision)

    def reach(self, backup: Backup, *, intact: bool = False) -> int:
        """The last revision that a snapshot and its changes give."""
        files = self.after(backup, intact=intact)
        return max((each.last for each in files), default=backup.label.revision)

    def snapshot(self, backup: Backup, identity: Identity, directory: Path) -> SnapshotFile:
        """The checked content of a backup, in a file without a name in a directory."""
        key = identity if backup.file_sha256 else None
        try:
            with self.destination.opened(backup.label.name) as file:
                snapshot = unpacked(file, backup.path, key, directory)
        except NoKey:
            if identity.path:  # a damaged header looks like that of another key
                self.check_encrypted(backup)
            raise
        if snapshot.digest != backup.label.sha256:
            raise ConfigError(f"{backup.path} is not the snapshot that its label describes")
        return snapshot

    def check_encrypted(self, backup: Backup) -> None:
        """Check an encrypted backup without its key."""
        with self.destination.opened(backup.label.name) as file:
            if sha256_of(file) != backup.file_sha256:
                raise ConfigError(f"{backup.path} is corrupt: SHA-256 checksum mismatch")

    def stored(self, file: ChangeFile) -> tuple[ChangeFile, bytes]:
        """A file of changes, or the longer one that has replaced it, with its checked bytes."""
        for _ in range(REPLACEMENTS_MAX):
            try:
                with self.destination.opened(file.name) as stream:
                    content = stream.read()
                break
            except FileNotFoundError:
                if not (longer := self._longer(file) or self._longer(file, again=True)):
                    raise
                file = longer
        else:
            raise OSError(0, f"{file.name} is replaced faster than it can be read")
        if checksum_of(content) != file.checksum:
            raise ConfigError(f"{self.path_of(file.name)} is corrupt: checksum mismatch")
        return file, content

    def _longer(self, file: ChangeFile, *, again: bool = False) -> ChangeFile | None:
        listed = reversed(self.changes(file.recording, again=again))
        return next((e for e in listed if e.batches > file.batches and e.covers(file)), None)

    def batches(self, file: ChangeFile, identity: Identity) -> Iterator[Batch]:
        """The content of a file of changes, also if it was merged with others meanwhile. It is read
        and checked at once, and then unpacked one batch at a time."""
        source, content = self.stored(file)
        path = self.path_of(source.name)
        if source.is_encrypted:
            identity.decrypt(BytesIO(content), plain := BytesIO(), path)
            content = plain.getvalue()
        try:
            deque(batches_in(content), 0)
        except ValueError as error:
            raise ConfigError(f"{path} is corrupt: {error}") from error
        if source == file:
            return batches_in(content)
        start = file.first_number - source.first_number
        return islice(batches_in(content), start, start + file.batches)


def archive_at(location: str, data: Path, *, is_named: bool) -> Archive:
    """The backups at a location that the user has named, or else in a cluster's own directory.

    Raises:
        BadRequest: it cannot be read.
    """
    destination = destination_at(location)
    with reading_backups(location):
        archive = Archive(destination, damaged_paths(data, destination.location))
        # The first backup creates the directory.
        if not archive.exists and (is_named or read_record(data).about(location).newest):
            raise OSError(ENOENT, os.strerror(ENOENT))
    return archive


@contextmanager
def reading_backups(location: str) -> Iterator[None]:
    """Explain an `OSError` of a block that reads a destination."""
    try:
        yield
    except OSError as error:
        hint = (
            S3_HINT if is_object_url(location) else "check the path, and that its disk is mounted"
        )
        text = f"cannot read the backups in {location}: {error.strerror}"
        raise BadRequest(text, hint=hint_of(error, hint)) from error


def of_one_cluster(archive: Archive, cluster: str, *, is_named: bool) -> list[Backup]:
    """The backups of a cluster, from whichever machine. In a directory that the user has named,
    the only cluster may have another name.

    Raises:
        BadRequest: there are none, or they are of several other clusters.
    """
    location, names = archive.destination.location, {each.label.cluster for each in archive.backups}
    if cluster in names:
        return [each for each in archive.backups if each.label.cluster == cluster]
    if not is_named:
        raise NotExact(
            f"cluster {cluster!r} has no intact backup in {location}",
            hint=Hint(
                command("status").on(cluster),
                "  # the first backup may be under way, or the disk is not mounted",
            ),
            data={"cause": "it has no snapshot", "candidates": []},
        )
    if not names and archive.recordings():
        hint = then("put their snapshots back", command("snapshot.verify", location))
        data = {"cause": "it has only changes", "candidates": []}
        raise NotExact(f"there is no snapshot in {location}", hint=hint, data=data)
    if not names:
        raise BadRequest(f"there are no scheduled backups in {location}", hint=NAMED_HINT)
    if len(names) > 1:
        raise BadRequest(
            f"{location} has the backups of several clusters: {', '.join(sorted(names))}",
            hint=Hint(
                "give the cluster one of these names with -c, or export the state of one: ",
                command("snapshot.save", "FILE", from_=location).on("NAME"),
            ),
        )
    return archive.backups


def unpacked(
    stream: IO[bytes], name: str, identity: Identity | None, directory: Path
) -> SnapshotFile:
    """A snapshot in a file without a name. `identity`: None = the stream is not encrypted.

    Raises:
        As the methods of `Archive`.
    """
    if identity is not None:
        identity.check(name)
        with TemporaryFile(dir=directory) as plain:
            if stream.seekable():
                check_room("a copy of the snapshot", directory, stream.seek(0, SEEK_END))
                stream.seek(0)
            identity.decrypt(stream, plain, name)
            plain.seek(0)
            return unpacked(plain, name, None, directory)
    try:
        with (
            stopping_at_reserve("a copy of the snapshot", directory, COPYING),
            plain_copy(stream, name, directory) as file,
        ):
            return SnapshotFile(file, name)
    except NoCopy as error:
        raise error.error from error
