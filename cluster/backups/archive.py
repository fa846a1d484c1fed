"""Reads the backups in one destination: their labels, their snapshots and their changes."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from errno import ENOENT
from io import BytesIO
from itertools import islice
from pathlib import Path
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
from conclave.cluster.backups.destination.errors import ObjectError, hint_of
from conclave.cluster.backups.destination.interface import Destination, destination_at
from conclave.cluster.backups.label import SUFFIXES, Backup, SnapshotName, read_backup
from conclave.cluster.backups.record import damaged_paths, read_record
from conclave.cluster.backups.snapshots.compression import sha256_of
from conclave.cluster.directories.space import stopping_at_reserve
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


class Unreadable(ConfigError):
    """One file is archived or forbidden. It is as useless as a damaged one, but may be intact."""


class Archive:
    """All methods may raise `OSError`, which concerns the whole destination. Those that read a
    content also raise `ConfigError` if it is damaged or `Unreadable`, and `NoKey`."""

    def __init__(
        self, destination: Destination, data: Path | None = None, *, rechecks: bool = False
    ) -> None:
        """List the backups. The records in a cluster's data directory add the label of its newest
        snapshot and, unless it `rechecks` them, the files that are known to be damaged."""
        self.destination = destination
        self._damaged = (
            damaged_paths(data, destination.location) if data and not rechecks else set()
        )
        self._newest = read_record(data).about(destination.location).label if data else None
        self.unreadable: dict[str, ObjectError] = {}
        """By their names: all such snapshots, and the changes that were tried."""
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
        found: Backup | None = None
        try:
            found = read_backup(self.destination, name, self.sizes)
            if found and found.file_sha256 and found.file_bytes:
                self.destination.read(name, 0, 1)  # a lifecycle rule may spare the small envelope
        except FileNotFoundError:
            return None
        except ObjectError as error:
            if SnapshotName.of(name):
                self.unreadable[name] = error
            if not found and self._newest and self._newest.name == name:
                found = Backup(self.path_of(name), self._newest, self.sizes[name])
            found = found._replace(is_readable=False) if found else None
        return found._replace(is_damaged=True) if found and found.path in self._damaged else found

    def unread(self, cluster: str | None = None) -> list[SnapshotName]:
        """The snapshots that cannot be read, of one cluster or of all. The newest is last."""
        names = filter(None, map(SnapshotName.of, self.unreadable.keys() & self.sizes.keys()))
        return sorted(each for each in names if cluster in (None, each.cluster))

    def clusters(self) -> list[str]:
        """The names of those with a snapshot, readable or not."""
        labelled = (each.label.cluster for each in self.backups)
        return sorted({*labelled, *(each.cluster for each in self.unread())})

    def why_unreadable(self, name: str) -> str:
        """The text about a file in `unreadable`, with the next step."""
        error = self.unreadable[name]
        return f"cannot read {error.url}: {error.strerror}; {error.hint}"

    def try_reading(self, files: Iterable[ChangeFile]) -> None:
        """Add those to `unreadable` whose first byte cannot be read."""

        def read(file: ChangeFile) -> None:
            with suppress(Unreadable, FileNotFoundError), self._reading(file.name):
                self.destination.read(file.name, 0, 1)

        with ThreadPoolExecutor(READERS) as threads:
            deque(threads.map(read, {each for each in files if each.size_bytes}), 0)

    @contextmanager
    def _reading(self, name: str) -> Iterator[None]:
        try:
            yield
        except ObjectError as error:
            self.unreadable[name] = error
            raise Unreadable(self.why_unreadable(name)) from error

    @contextmanager
    def _opened(self, name: str) -> Iterator[IO[bytes]]:
        with self._reading(name), self.destination.opened(name) as file:
            yield file

    @contextmanager
    def _listing(self, folder: str) -> Iterator[None]:
        """A folder that is missing or closed has no files."""
        try:
            yield
        except (FileNotFoundError, NotADirectoryError):
            pass
        except PermissionError as error:
            if self.destination.path is None:
                raise
            hint, path = Hint("check its owner and its permissions"), self.path_of(folder)
            self.unreadable[folder] = ObjectError(error.errno, str(error.strerror), hint, path)

    def path_of(self, name: str) -> str:
        """The path or the URL of a file."""
        return f"{self.destination.location}/{name}"

    def recordings(self) -> list[str]:
        """The folders with changes."""
        found = list[str]()
        with self._listing(FOLDER):
            found += self.destination.folders(FOLDER)
        return found

    def changes(self, recording: str, *, again: bool = False) -> list[ChangeFile]:
        """All files of a recording, in order. They are listed once, unless `again`."""
        if recording and (again or recording not in self._changes):
            self._changes[recording], self._renamed[recording] = [], {}
            with self._listing(f"{FOLDER}/{recording}"):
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
        """The files that continue a snapshot. With `intact`, they end before one that is known
        to be damaged or unreadable."""
        files = current(self.changes(backup.label.recording))
        if intact:
            files = [each for each in files if self.path_of(each.name) not in self._damaged]
            files = [each for each in files if each.name not in self.unreadable]
        return following(files, backup.label.revision)

    def reach(self, backup: Backup, *, intact: bool = False) -> int:
        """The last revision that a snapshot and its changes give."""
        files = self.after(backup, intact=intact)
        return max((each.last for each in files), default=backup.label.revision)

    def snapshot(self, backup: Backup, identity: Identity, directory: Path) -> SnapshotFile:
        """The checked content of a backup, in a file without a name in a directory."""
        key = identity if backup.file_sha256 else None
        try:
            if key:
                key.check(backup.path)
            with self._opened(backup.label.name) as file:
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
        with self._opened(backup.label.name) as file:
            if sha256_of(file) != backup.file_sha256:
                raise ConfigError(f"{backup.path} is corrupt: SHA-256 checksum mismatch")

    def stored(self, file: ChangeFile) -> tuple[ChangeFile, bytes]:
        """A file of changes, or the longer one that has replaced it, with its checked bytes."""
        for _ in range(REPLACEMENTS_MAX):
            try:
                with self._opened(file.name) as stream:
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
        archive = Archive(destination, data)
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
        BadRequest: there are none with a label, or they are of several other clusters.
    """
    location, names = archive.destination.location, archive.clusters()
    if cluster in names or (is_named and len(names) == 1):
        cluster = cluster if cluster in names else names[0]
        if found := [each for each in archive.backups if each.label.cluster == cluster]:
            return found
        cause = archive.why_unreadable(archive.unread(cluster)[-1].name)
        raise NotExact(
            f"no snapshot of cluster {cluster!r} in {location} can be read",
            hint=command("snapshot.ls", location),
            data={"cause": cause, "candidates": []},
        )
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
    raise BadRequest(
        f"{location} has the backups of several clusters: {', '.join(names)}",
        hint=Hint(
            "give the cluster one of these names with -c, or export the state of one: ",
            command("snapshot.save", "FILE", from_=location).on("NAME"),
        ),
    )


def unpacked(
    stream: IO[bytes], name: str, identity: Identity | None, directory: Path
) -> SnapshotFile:
    """A snapshot in a file without a name. `identity`: None = the stream is not encrypted.

    Raises:
        As the methods of `Archive`.
    """
    decrypt = identity.decrypt if identity else None
    try:
        with (
            stopping_at_reserve("a copy of the snapshot", directory, COPYING),
            plain_copy(stream, name, directory, decrypt) as file,
        ):
            return SnapshotFile(file, name)
    except NoCopy as error:
        raise error.error from error
