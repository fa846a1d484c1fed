"""Decides whether a new snapshot supersedes an old one, which may then be deleted.

It does if it continues the same history. A snapshot has no cluster ID, but it lists the present and
the removed members. Their IDs survive a plain restore, and a real etcd computes the same IDs after
a wipe. So the writes are compared too. The old snapshot's last write must be in the new one. If
that write was compacted, two other things must hold:

- The log must have gone on. An entry creates at most one revision, and the term never decreases.
  A restore begins a new log, and a bump adds revisions without entries.
- The new snapshot's keys from that time must follow from the old one's.

An `Outline` stands for an old snapshot that is encrypted or in an object store, and for the end of
a recording. It has only some of the writes.

Source: etcd etcdutl/snapshot/v3_snapshot.go (updateCIndex, modifyLatestRevision).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from typing import Final

from google.protobuf.message import DecodeError
from msgspec.structs import replace

from conclave.cluster.backups.changes.layout import AUTH_BUCKETS
from conclave.cluster.backups.record import Outline, Write
from conclave.node.machine.versions import compact_revision
from conclave.node.proto import kv, kv_pb2
from conclave.node.storage.snapshot_file import SnapshotFile

REVISION_BYTES: Final = 8
END: Final = b"\xff"
OUTLINED_FIRST: Final = 32
OUTLINED_LAST: Final = 128
"""Two histories differ at their ends."""
OTHER_WRITES: Final = "has writes that the cluster does not have"
OTHER_LOG: Final = "is from before a restore"
ID_BUCKETS: Final = (b"lease", b"members")
INDEX_AHEAD_MAX: Final = 1
"""etcd may store an entry's index before its effects."""


def outline_of(snapshot: SnapshotFile) -> Outline:
    """Raises `ConfigError`. The time that a lease has left does not count as content."""
    database, (term, index) = snapshot.database, snapshot.position()
    with snapshot.decoding():
        users = [list(database.items(each)) for each in AUTH_BUCKETS]
        ids = [[key for key, _ in database.items(each)] for each in ID_BUCKETS]
        first = [*islice(database.items(b"key"), OUTLINED_FIRST)]
        last = [*islice(_backwards(snapshot, END), OUTLINED_LAST)]
        return Outline(
            revision=snapshot.revision(),
            auth_revision=_number(dict(database.items(b"auth")).get(b"authRevision", b"")),
            members=sorted(each.hex() for each in _members(snapshot)),
            content=_hash(repr((users, ids)).encode()),
            versions=[(place, _hash(stored)) for place, stored in first + last[:1]],
            term=term,
            index=index,
            writes=[*_writes(sorted({*first, *last}))],
            complete_after=_number(last[-1][0]) if len(last) == OUTLINED_LAST else 0,
        )


def outline_after(
    base: SnapshotFile | Outline, revision: int, events: Sequence[kv_pb2.Event]
) -> Outline:
    """The outline of the later revision that recorded changes lead to. Raises `ConfigError`.

    Args:
        events: those of the last revisions; none if they cannot be read.
    """
    before = _outline(base)
    writes = [_write(each.kv, each.kv.mod_revision) for each in events]
    after = writes[0].mod_revision - 1 if writes else revision
    is_whole = after <= before.revision and before.complete_after is not None
    return replace(
        before,
        revision=revision,
        versions=[],
        index=before.index and before.index + revision - before.revision,
        writes=before.writes + writes,
        complete_after=before.complete_after if is_whole else after,
    )


def reason_to_keep(
    old: SnapshotFile | Outline, new: SnapshotFile, *, watched: bool = False
) -> str | None:
    """Why `old` may have data that `new` lacks; None = it has none. Raises `ConfigError`.

    Args:
        watched: one recording has all changes between the two.
    """
    before, after = _outline(old), outline_of(new)
    if before.revision == 1 and before.auth_revision <= 1:
        return None
    if before.revision > after.revision:
        return f"had the higher revision {before.revision}"
    if before.members and set(before.members).isdisjoint(after.members):
        return "is of another cluster, or from before a recovery or a restore"
    if before.auth_revision > after.auth_revision:
        return OTHER_WRITES
    if before.revision == 1:
        return None
    has_last = _has_last_write(before, new)
    if has_last is not None and before.revision > compacted(new):
        return None if has_last else OTHER_WRITES
    if not has_last and not _continues_log(before, after):
        return OTHER_LOG
    if isinstance(old, Outline):
        return _reason_in_outline(old, new, is_trusted=watched or bool(has_last))
    with old.decoding():
        known = {each.key: each for each in _writes(old.versions())}
    return None if _follows(known, 0, before.revision, new) else OTHER_WRITES


def shares_writes(old: SnapshotFile | Outline, new: SnapshotFile) -> bool:
    """Whether both demonstrably descend from the same data, as after a restore of an earlier or the
    same state. A cluster that began empty does not. Raises `ConfigError`."""
    if isinstance(old, Outline):
        if _has_outlined_version(old, new):
            return True
        writes = {each for each in old.writes if each.version}
    else:
        with old.decoding():
            writes = {each for each in _writes(old.versions()) if each.version}
    # Two clusters may create a key at the same revision. So that counts only for a cluster with
    # more revisions than its log has entries, which cannot have begun empty.
    is_seeded = 0 < new.position()[1] < new.revision() - 1
    creations = {(each.key, each.create_revision) for each in writes if is_seeded}
    return any(
        each in writes or (each.key, each.create_revision) in creations
        for each in _writes_from(new, _outline(old).revision)
    )


def has_all(old: SnapshotFile | Outline, new: SnapshotFile) -> bool:
    """Whether `new`, which continues `old`, adds nothing to it. Leases, users and members change
    without a new revision. Raises `ConfigError`."""
    before, after = _outline(old), outline_of(new)
    if (before.revision, before.content) != (after.revision, after.content):
        return False
    if isinstance(old, Outline):
        return True
    with old.decoding():
        versions = old.versions()  # both are in order, and `in` consumes the iterator
        return all(each in versions for each in new.versions())


def last_event(snapshot: SnapshotFile, revision: int) -> kv_pb2.Event | None:
    """The last change of a revision, as a watch gets it; None = it is compacted. Raises
    `ConfigError`."""
    with snapshot.decoding():
        found = snapshot.database.last_up_to(b"key", revision.to_bytes(REVISION_BYTES, "big") + END)
    if found is None or _number(found[0]) != revision:
        return None
    version = kv.KeyValue.FromString(found[1])
    version.mod_revision = revision
    return kv.Event(type=kv.Event.PUT if version.version else kv.Event.DELETE, kv=version)


def _outline(state: SnapshotFile | Outline) -> Outline:
    return state if isinstance(state, Outline) else outline_of(state)


def _has_last_write(old: Outline, new: SnapshotFile) -> bool | None:
    """Whether `new` has the write that has created the revision of `old`; None = unknown."""
    if old.versions and _number(old.versions[-1][0]) == old.revision:
        return _has(new, *old.versions[-1])
    if old.writes and old.writes[-1].mod_revision == old.revision:
        end = old.revision.to_bytes(REVISION_BYTES, "big") + END
        return old.writes[-1] in _writes(islice(_backwards(new, end), 1))
    return None


def _continues_log(old: Outline, new: Outline) -> bool:
    """A snapshot without a position contradicts nothing."""
    has_entries = new.index - old.index + INDEX_AHEAD_MAX >= new.revision - old.revision
    return (has_entries or not new.index) and not 0 < new.term < old.term


def _reason_in_outline(old: Outline, new: SnapshotFile, *, is_trusted: bool) -> str | None:
    """If `new` has keys from the time of the snapshot, one of them must be in its outline."""
    after = old.revision if old.complete_after is None else old.complete_after
    last = {each.key: each for each in old.writes if each.mod_revision > after}
    if not _follows(last, after, old.revision, new):
        return OTHER_WRITES
    if is_trusted or not old.versions or _has_outlined_version(old, new):
        return None
    known = {(each.key, each.create_revision) for each in old.writes}
    left = {(each.key, each.create_revision) for each in _writes_from(new, old.revision)}
    is_known = not left.isdisjoint(known) or (old.index and not left)
    return None if is_known else "has none of the cluster's oldest keys"


def _follows(last: dict[str, Write], after: int, revision: int, new: SnapshotFile) -> bool:
    """Whether the keys of `new` can follow from a revision.

    Args:
        last: the last write of each key that was written above `after`, up to that revision.
    """
    nearest: dict[str, Write] = {}
    with new.decoding():
        for each in _writes(new.versions()):
            if each.mod_revision <= revision:
                nearest[each.key] = each  # an unfinished compaction leaves earlier versions too
            elif 0 < each.create_revision <= revision:
                nearest.setdefault(each.key, each)
    for each in filter(lambda write: write.version, nearest.values()):
        if (known := last.get(each.key)) is None:
            at = each.mod_revision if each.mod_revision <= revision else each.create_revision
            fits = at <= after
        elif each.mod_revision <= revision:
            fits = each == known
        else:  # a revision writes a key at most once
            puts, revisions = each.version - known.version, each.mod_revision - revision
            fits = each.create_revision == known.create_revision and 0 < puts <= revisions
        if not fits:
            return False
    return True


def _has_outlined_version(old: Outline, new: SnapshotFile) -> bool:
    empty = _hash(b"")
    return any(_has(new, place, hashed) for place, hashed in old.versions if hashed != empty)


def _has(snapshot: SnapshotFile, place: bytes, hashed: str) -> bool:
    found = snapshot.database.last_up_to(b"key", place)
    return found is not None and (found[0], _hash(found[1])) == (place, hashed)


def _backwards(snapshot: SnapshotFile, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """The versions up to a place, the last one first."""
    while found := snapshot.database.last_up_to(b"key", end):
        yield found
        place = found[0]
        end = (int.from_bytes(place, "big") - 1).to_bytes(len(place), "big") + END


def _writes_from(snapshot: SnapshotFile, revision: int) -> Iterator[Write]:
    """The versions of the keys that were created by a revision."""
    with snapshot.decoding():
        writes = _writes(snapshot.versions())
        yield from (each for each in writes if 0 < each.create_revision <= revision)


def _writes(versions: Iterable[tuple[bytes, bytes]]) -> Iterator[Write]:
    """The mark of a bump has no key, and is left out. So is a version that is damaged."""
    for place, stored in versions:
        with suppress(DecodeError):
            if (version := kv.KeyValue.FromString(stored)).key:
                yield _write(version, _number(place))


def _write(version: kv_pb2.KeyValue, revision: int) -> Write:
    """A stored deletion does not have its revision."""
    key, value = _hash(version.key), _hash(version.value)
    return Write(key, value, version.create_revision, revision, version.version)


def _hash(content: bytes) -> str:
    return sha256(content).hexdigest()[:16]


def _members(snapshot: SnapshotFile) -> set[bytes]:
    buckets = (b"members", b"members_removed")
    return {member for bucket in buckets for member, _ in snapshot.database.items(bucket)}


def compacted(snapshot: SnapshotFile) -> int:
    """The revision before which the history is discarded; 0 = none."""
    return compact_revision(snapshot.database.items) or 0


def _number(encoded: bytes) -> int:
    return int.from_bytes(encoded[:REVISION_BYTES], "big")
