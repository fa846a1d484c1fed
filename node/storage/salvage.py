"""Reads a member's database without its cluster, and applies the rest of its log.

A follower learns of a commit after the client does. So an acknowledged write can be in its log,
and neither be applied nor be marked as committed there. A recovery keeps all entries. The clients
of the other entries got no response, so they have to expect both outcomes.

The database is changed, and no member can start with it before `commit_all`. Use a copy.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from itertools import chain
from pathlib import Path

import msgspec

from conclave import progress
from conclave.chunks import Chunk, chunks
from conclave.node.machine.alarm import Alarms
from conclave.node.machine.answer import Applied
from conclave.node.machine.envelope import Credential, unpack
from conclave.node.machine.errors import Refusal
from conclave.node.machine.export import Origin, buckets
from conclave.node.machine.machine import Machine
from conclave.node.machine.record import (
    ALARM,
    AUTH_ENABLED,
    COMPACT_REVISION,
    CURRENT,
    DOWNGRADE_TARGET,
    INLINE_BYTES_MAX,
    LEASE,
    MEMBER,
    REFERENCE,
    REMOVED,
    REVISION,
    ROLE,
    USER,
    number,
    summarized,
    table_end,
)
from conclave.node.machine.roster import Roster
from conclave.node.machine.versions import RECORD_OVERHEAD_BYTES
from conclave.node.raft.membership import with_change
from conclave.node.raft.message import ConfChange, EntryKind
from conclave.node.release import SNAPSHOT_VERSION
from conclave.node.storage.cross_check import CrossCheck
from conclave.node.storage.disk import STAGED_RECORDS_MAX, decode_conf, encode_conf
from conclave.node.storage.snapshot_file import write_snapshot
from conclave.store import record
from conclave.store.engine import Engine
from conclave.store.log import DurableLog
from conclave.store.overlay import StateView
from conclave.store.record import HardState, Head, LogEntry, Meta

CHUNK_RECORDS = 1024
CHUNK_BYTES = 1 << 20
COPYING = "copying the records"
Request = tuple[int, bytes, Credential | None]
"""The kind of a request, its message and its user."""


class Salvaged:
    """The state of a member after its last log entry.

    Raises:
        Damaged, or one of `Engine.failures`: the database cannot be read.
        FormatTooNew: a newer release wrote it.
    """

    def __init__(self, engine: Engine) -> None:
        log = DurableLog(engine)
        self.image = image = log.load(tail_bytes_max=0)
        self.conf = decode_conf(image.conf)
        """The membership at the commit index, with which the member would start."""
        self._engine = engine
        self._view = view = StateView(engine, image.generation)
        self.machine = Machine(view, image.applied.index, image.meta.member_id)
        for entry in log.read(image.applied.index + 1, image.last.index + 1):
            self._stage(self._apply(entry), entry.index, image.last.index)

    def append(self, requests: Sequence[Request]) -> None:
        """Apply requests that follow the log. Call it at most once."""
        first = self.image.last.index + 1
        for index, request in enumerate(requests, first):
            self._stage(self.machine.apply(index, *request), index, first + len(requests))

    def commit_all(self, meta: Meta, bump_to: int) -> Head:
        """Make the database that of a member whose whole log is committed and applied.

        Args:
            bump_to: the revision at which the history counts as compacted; 0 = no change.
        """
        image, last = self.image, self.image.last
        if bump_to:
            self._view.stage([(COMPACT_REVISION, number(bump_to))])
        head = Head(image.write_seq, HardState(image.hard_state.term, 0, last.index), last)
        self._engine.write(
            [
                *self._view.seal(last.index + 1),
                (record.META, record.encode_meta(meta)),
                (record.HEAD, record.encode_head(head)),
                (record.APPLIED, record.encode_applied(last, b"")),
                (record.CONF, record.encode_conf(last.index, encode_conf(self.conf))),
            ]
        )
        return head

    def records_alone(self) -> Iterator[Chunk]:
        """All records in batches, as they are after the removal of all other members."""
        own, conf = self.image.meta.member_id, self.conf
        roster, alarms = Roster(self._view), Alarms(self._view)
        listed = {*conf.voters, *conf.learners, *(each.id for each in roster.members())}
        for other in sorted(listed - {own}):
            self._view.stage([*roster.remove(other), *alarms.forget(other)])
        self._view.stage(roster.readmit(own))
        yield from _in_chunks(COPYING, self._view.scan(b"\0", b"\xff"))

    def records_bumped(self, bump_to: int, check: CrossCheck) -> Iterator[Chunk]:
        """The records of a new cluster in batches, with the history compacted at `bump_to`.

        As in a snapshot's restore, members, alarms and a downgrade are left out. The records are in
        key order, so LevelDB need not compact them.
        """
        scan = self._view.scan
        records = chain(
            scan(table_end(ALARM), COMPACT_REVISION),
            [(COMPACT_REVISION, number(bump_to))],
            scan(table_end(DOWNGRADE_TARGET), MEMBER),
            scan(table_end(REMOVED), b"\xff"),
        )
        return map(check.passing, _in_chunks(COPYING, records))

    def verify(self) -> tuple[bytes, int]:
        """Read every record, which checks its block's checksum. Returns a digest of the current
        keys, the leases' IDs and the users, and the estimated size of all records in a store."""
        digest, size = sha256(number(self.machine.revision)), 0
        for key, value in _reported("verifying a store", self._view.scan(b"\0", b"\xff")):
            size += len(key) + len(value) + RECORD_OVERHEAD_BYTES
            table = key[:1]
            if table == REVISION:
                continue
            if table == LEASE:
                digest.update(key)
            elif table == CURRENT and len(value) > INLINE_BYTES_MAX and not value[1] & REFERENCE:
                digest.update(key + summarized(value))  # another store may have that form
            elif table == CURRENT or key.startswith((AUTH_ENABLED, ROLE, USER)):
                digest.update(key + value)
        return digest.digest(), size

    def export(self, path: Path) -> None:
        """Write the state as a snapshot file."""
        last, conf = self.image.last, self.conf
        origin = Origin(last.index, last.term, conf.voters, conf.learners, SNAPSHOT_VERSION)
        found = buckets(self._view, origin)
        write_snapshot(path, ((name, _reported("reading a store", items)) for name, items in found))

    def _stage(self, applied: Applied | None, index: int, last: int) -> None:
        view = self._view
        if applied:
            view.stage(list(applied.effects))
        if view.staged_records > STAGED_RECORDS_MAX:
            self._engine.write(view.seal(index))
            view.retire(index)
            progress.report("applying the log", index, last)

    def _apply(self, entry: LogEntry) -> Applied | None:
        if entry.kind != EntryKind.NORMAL:
            is_committed = entry.index <= self.image.hard_state.commit
            return self._change_members(entry) if is_committed else None
        if not entry.data:
            return None
        kind, _, _, request, by = unpack(entry.data)
        return self.machine.apply(entry.index, kind, request, by)

    def _change_members(self, entry: LogEntry) -> Applied | None:
        change, applied = msgspec.msgpack.decode(entry.data, type=ConfChange), None
        if change.context:
            kind, _, _, request, _ = unpack(change.context)
            applied = self.machine.change_members(
                entry.index, kind, request, self.conf.voters, self.conf.learners
            )
        if applied is None or not isinstance(applied.outcome, Refusal):
            self.conf = with_change(self.conf, change)
        return applied


def _in_chunks(activity: str, records: Iterable[tuple[bytes, bytes]]) -> Iterator[Chunk]:
    done = 0
    for chunk in chunks(records, CHUNK_RECORDS, CHUNK_BYTES):
        progress.report(activity, done)
        done += len(chunk)
        yield chunk


def _reported(
    activity: str, records: Iterable[tuple[bytes, bytes]]
) -> Iterator[tuple[bytes, bytes]]:
    return chain.from_iterable(_in_chunks(activity, records))
