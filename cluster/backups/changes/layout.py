"""The files of a recording. Pure.

    changes/RECORDING/NUMBER-AFTER-LAST-TIME-nBATCHES-sSKEW-CHECKSUM.gz[.age]

A file has the revisions above AFTER, up to LAST. So a list of names tells what can be restored,
also without the key. Each `Batch` is one gzip member, with MessagePack in it. The batches are
numbered, and a file has the BATCHES up to NUMBER. A file replaces those whose batches it has.
"""

from __future__ import annotations

import gzip
import re
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.backups.destination import encryption
from conclave.cluster.times.entry import Entry

FOLDER: Final = "changes"
RECORDING: Final = re.compile(r"[\w.-]+-[0-9a-f]{6}-\d{8}T\d{6}Z-[0-9a-f]{6}", re.ASCII)
"""The cluster, its writer, the time at which the recording began, and random digits."""
NAME: Final = re.compile(
    r"(?P<number>\d+)-(?P<after>\d+)-(?P<last>\d+)-(?P<time>\d{8}T\d{6}\.\d{3}Z)"
    r"(-n(?P<batches>[1-9]\d*)-s(x|(?P<skew>0|-?[1-9]\d*)))?"
    r"-(?P<checksum>[0-9a-f]{16})\.gz(?P<age>\.age)?"
)
STEM: Final = re.compile(r"(?P<number>\d+)-\d+-\d+-\d{8}T\d{6}")
"""The beginning of such a name."""
AUTH_BUCKETS: Final = (b"auth", b"authRoles", b"authUsers")
MARK_MS: Final = 50
"""Time between two reads of a busy watch, and so the precision of `Batch.marks`."""
BATCH_BYTES_MAX: Final = 2 << 30
"""One revision may delete all keys."""
READ_BYTES: Final = 1 << 16
Users = dict[bytes, list[tuple[bytes, bytes]]]
"""The items of the `AUTH_BUCKETS` in a snapshot."""


class Batch(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the recorder has learned in one step. Later releases may add fields, and never change
    one."""

    time_ms: int
    """When the step ended, since the epoch."""
    events: bytes = b""
    """An encoded `WatchResponse`, with the events of whole revisions."""
    marks: list[tuple[int, int]] = []
    """Times, each with the last revision that had arrived by then. The last is that of `events`."""
    skew_ms: int | None = None
    """That of the clock for `time_ms` and the marks. None = the batch is from before 0.12.0."""
    times: list[tuple[int, int, int, int]] = []
    """Each is an `Entry` in milliseconds. Its times are relative to `steady_s`."""
    since_ms: int = 0
    """Its leases and users have changed within this time before it."""
    is_late: bool = False
    """Only without `skew_ms`: some events happened long before their marks."""
    granted: dict[int, int] = {}
    """The TTLs of new leases, by their IDs."""
    revoked: list[int] = []
    leases: list[int] | None = None
    """All leases, if the recorder does not know which ones were revoked."""
    users: Users | None = None
    """All users and roles, if any has changed."""

    @property
    def steady_s(self) -> float:
        """`time_ms` on the steady clock."""
        return (self.time_ms - (self.skew_ms or 0)) / 1e3

    def entries(self) -> Iterator[Entry]:
        """The facts in `times` and `marks`."""
        end_s, skew_s = self.steady_s, (self.skew_ms or 0) / 1e3
        for revision, seen_ms, confirmed_ms, skew_ms in self.times:
            yield Entry(revision, end_s + seen_ms / 1e3, end_s + confirmed_ms / 1e3, skew_ms / 1e3)
        for time_ms, revision in self.marks:
            yield Entry(revision, time_ms / 1e3 - skew_s, skew_s=skew_s)

    def packed(self) -> bytes:
        """The gzip member. Its level is the fastest, because the nodes share the CPUs."""
        return gzip.compress(msgspec.msgpack.encode(self), 1, mtime=0)


def batches_in(content: bytes) -> Iterator[Batch]:
    """The batches of a file that is not encrypted. Raises `ValueError` if it is damaged."""
    start, view = 0, memoryview(content)
    try:
        while start < len(view):
            member, plain = zlib.decompressobj(16 + zlib.MAX_WBITS), bytearray()
            while not member.eof:
                if not (piece := view[start : start + READ_BYTES]) or len(plain) > BATCH_BYTES_MAX:
                    raise ValueError("a batch has no end")
                plain += member.decompress(piece)
                start += len(piece) - len(member.unused_data)
            yield msgspec.msgpack.decode(plain, type=Batch)
    except (zlib.error, msgspec.DecodeError) as error:
        raise ValueError(str(error)) from error


def users_version(users: Users) -> tuple[int, bool]:
    """It grows with each change. `auth enable` is the only one that keeps the auth revision.

    Source: etcd server/auth/store.go (AuthEnable, commitRevision).
    """
    stored = dict(users.get(b"auth", ()))
    revision = int.from_bytes(stored.get(b"authRevision", b"\1"), "big")
    return revision, stored.get(b"authEnabled") == b"\1"


class ChangeFile(NamedTuple):
    """The facts in the name of a file. Files sort in the order of their writing."""

    number: int
    """That of its last batch. Use `follows` to find out whether a file is missing."""
    last: int
    time_ms: int
    """That of its last batch."""
    after: int
    checksum: str
    """Of the file as it is stored."""
    is_encrypted: bool
    recording: str
    size_bytes: int
    batches: int = 1
    skew_ms: int | None = None
    """The setting of the wall clock under which the times are known, from the batch before the
    file to its last one. None = they are not known exactly."""
    has_times: bool = True
    """False = the name has neither BATCHES nor SKEW. Such a file counts as one batch."""

    @property
    def first_number(self) -> int:
        """The number of its first batch."""
        return self.number - self.batches + 1

    def follows(self, previous: ChangeFile) -> bool:
        """Whether no batch is missing between an earlier file and this one."""
        return self.first_number <= previous.number + 1

    def covers(self, other: ChangeFile) -> bool:
        """Whether it has all batches of another file."""
        return self.first_number <= other.first_number and other.number <= self.number

    @property
    def name(self) -> str:
        """Relative to the destination."""
        seconds, ms = divmod(self.time_ms, 1000)
        time = f"{datetime.fromtimestamp(seconds, UTC):%Y%m%dT%H%M%S}.{ms:03}Z"
        stem = f"{self.number:08}-{self.after}-{self.last}-{time}"
        if self.has_times:
            stem += f"-n{self.batches}-s{'x' if self.skew_ms is None else self.skew_ms}"
        suffix = encryption.SUFFIX if self.is_encrypted else ""
        return f"{FOLDER}/{self.recording}/{stem}-{self.checksum}.gz{suffix}"


def recording_prefix(cluster: str, writer: str) -> str:
    """The beginning of the names of a writer's recordings."""
    return f"{cluster}-{writer[:6]}-"


def began_ms_of(recording: str) -> int:
    """The time in its name."""
    return ms_of(recording.rsplit("-", 2)[1])


def ms_of(time: str) -> int:
    """The time in a label or a name; 0 = it is invalid."""
    with suppress(ValueError):
        return round(datetime.fromisoformat(time).timestamp() * 1e3)
    return 0


def checksum_of(content: bytes) -> str:
    """See `ChangeFile.checksum`."""
    return sha256(content).hexdigest()[:16]


def files_named(recording: str, sizes: Mapping[str, int]) -> list[ChangeFile]:
    """The files of a recording among those in its folder, in order."""
    found = []
    for name, size in sizes.items():
        if parts := NAME.fullmatch(name):
            try:
                time_ms = round(datetime.fromisoformat(parts["time"]).timestamp() * 1e3)
            except ValueError:
                continue
            found.append(
                ChangeFile(
                    number=int(parts["number"]),
                    last=int(parts["last"]),
                    time_ms=time_ms,
                    after=int(parts["after"]),
                    checksum=parts["checksum"],
                    is_encrypted=bool(parts["age"]),
                    recording=recording,
                    size_bytes=size,
                    batches=int(parts["batches"] or 1),
                    skew_ms=int(parts["skew"]) if parts["skew"] else None,
                    has_times=bool(parts["batches"]),
                )
            )
    return sorted(found, key=lambda each: (each.number, each.last, each.batches, each.time_ms))


def current(files: Iterable[ChangeFile]) -> list[ChangeFile]:
    """Leave out the files that a longer one has replaced. They must be in order."""
    found: list[ChangeFile] = []
    for each in files:
        while found and each.covers(found[-1]):
            found.pop()
        found.append(each)
    return found


def following(files: Iterable[ChangeFile], revision: int) -> list[ChangeFile]:
    """The `current` files that continue a snapshot of a revision, up to the first missing one."""
    found: list[ChangeFile] = []
    for each in files:
        if found and not each.follows(found[-1]):
            break
        if found or each.last >= revision:
            if each.after > revision:
                break
            found.append(each)
            revision = max(revision, each.last)
    return found
