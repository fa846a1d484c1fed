"""The replicated state machine: applies log entries and answers reads.

`apply` returns the *outcome* for the client (an `Answer`, or a `Refusal`: an error of etcd), the
*effects* (records to write), and the events for watchers. The caller makes the effects visible in
the *view*, through which the machine reads its records. Then it publishes the events and applies
the next entry. Long work is a generator, which the caller runs in steps (`node.machine.steps`).

The result of an entry depends on the log alone. A client's mistake is a refusal, which is the same
on every member. An impossible situation raises InvariantViolated and ends the process, because a
member that guesses would diverge from the others.

The machine keeps a few numbers in memory (revisions, alarms, members, users) and everything else in
the view's records, so that it starts in constant time. It never writes.

Reads show the applied state; the caller ensures that it is recent enough. Requests must have passed
`node.machine.validate`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import TypeVar

from google.protobuf.message import DecodeError, Message

from conclave.node.errors import InvariantViolated
from conclave.node.machine import auth_change, bulk, history, kv, lease, txn
from conclave.node.machine.access import Access
from conclave.node.machine.alarm import KEY_AND_LEASE_REQUESTS, NO_MEMBER, Alarms
from conclave.node.machine.answer import (
    Answer,
    Applied,
    Event,
    LeaseChange,
    LeaseChangeKind,
    Operation,
)
from conclave.node.machine.auth import Auth
from conclave.node.machine.body import Part, size_of
from conclave.node.machine.change import Change
from conclave.node.machine.compaction import Compaction
from conclave.node.machine.decoding import decode
from conclave.node.machine.digest import CompactionHashes, KeyspaceHash
from conclave.node.machine.downgrade import Downgrade
from conclave.node.machine.envelope import Credential, RequestKind
from conclave.node.machine.errors import (
    Compacted,
    Corrupt,
    FutureRevision,
    Malformed,
    NoSpace,
    Refusal,
)
from conclave.node.machine.key_count import KeyCount, KeyCountCache
from conclave.node.machine.keyspace import Keyspace
from conclave.node.machine.lease import Lease
from conclave.node.machine.long_effects import LONG_BYTES, LongEffects
from conclave.node.machine.moment import Moment, Reading, answer_of
from conclave.node.machine.paging import Page, Paging
from conclave.node.machine.range import range_body, read
from conclave.node.machine.record import (
    COMPACT_REVISION,
    CURRENT,
    REVISION,
    bounds,
    is_tombstone,
    number,
    position,
)
from conclave.node.machine.roster import Roster
from conclave.node.machine.run import KINDS, Logged, Run
from conclave.node.machine.state_hash import StateHash
from conclave.node.machine.steps import Pace, Steps, finish
from conclave.node.machine.view import StoredView
from conclave.node.machine.wire import varint
from conclave.node.metrics.counters import OperationCounters
from conclave.node.metrics.status import Alarm, MemberRecord
from conclave.node.proto import rpc

M = TypeVar("M", bound=Message)
Effects = Sequence[Operation] | Refusal
Ids = Collection[int]
Prepared = Refusal | tuple[Change, list[Part]]
"""A refusal, or a change that is computed but not part of the state yet, with its response."""
Begin = Callable[[bytes, Credential | None], Steps[Prepared]]
"""Begins to prepare a request."""


class Machine:
    """The applied state of one member."""

    __slots__ = (
        "_alarms",
        "_apply",
        "_compaction",
        "_keyspace",
        "_long",
        "_prepared",
        "_roster",
        "_steps",
        "access",
        "applied_index",
        "auth",
        "compaction_hashes",
        "downgrade",
        "tally",
    )

    def __init__(
        self,
        view: StoredView,
        applied_index: int = 0,
        member_id: int = NO_MEMBER,
        tally: OperationCounters | None = None,
    ) -> None:
        """Load the state from `view`, which contains the log up to `applied_index`.

        `member_id` is the ID of this member. Reads depend on it, applying never does. Operations
        are counted in `tally`, for the metrics.
        """
        self.applied_index = applied_index
        self.tally = tally or OperationCounters()
        self._keyspace = Keyspace(view)
        self._compaction = Compaction(self._keyspace, self.tally)
        self.compaction_hashes = CompactionHashes()
        """The owner calls its `step` while it is `computing`."""
        self._long: dict[int, Begin] = {
            RequestKind.DELETE_RANGE: self._delete_steps,
            RequestKind.TXN: self._txn_steps,
            RequestKind.LEASE_REVOKE: self._revoke_steps,
        }
        # The request that `prepare` works on: its remaining steps, and then their result.
        self._steps: Steps[Prepared] | None = None
        self._prepared: Prepared | None = None
        self._alarms = Alarms(view, member_id)
        self._roster = Roster(view)
        self.downgrade = Downgrade(view)
        self.auth = Auth(view)
        """Users and roles. Read-only for callers."""
        self.access = Access(self.auth, view)
        """Access control. Callers use it to check their reads."""
        self._apply: dict[int, Callable[[bytes, Credential | None], Applied]] = {
            RequestKind.PUT: self._put,
            RequestKind.DELETE_RANGE: self._delete_range,
            RequestKind.TXN: self._txn,
            RequestKind.COMPACT: self._compact,
            RequestKind.LEASE_GRANT: self._lease_grant,
            RequestKind.LEASE_REVOKE: self._lease_revoke,
            RequestKind.LEASE_CHECKPOINT: self._lease_checkpoint,
            RequestKind.ALARM: self._alarm,
            RequestKind.MEMBER_PUBLISH: partial(
                self._apply_keyless, rpc.Member, self._roster.publish
            ),
            RequestKind.MEMBER_UPDATE: partial(
                self._apply_keyless, rpc.Member, self._roster.update
            ),
            RequestKind.STATE_CHECK: partial(self._apply_keyless, rpc.StatusRequest, lambda _: ()),
            RequestKind.DOWNGRADE: partial(
                self._apply_keyless, rpc.DowngradeRequest, self.downgrade.apply
            ),
            **{kind: partial(self._auth, kind) for kind in auth_change.KINDS},
        }

    # Applying.

    def apply(self, index: int, kind: int, request: bytes, by: Credential | None = None) -> Applied:
        """Apply one entry. `request` is the client's message of the given kind, `by` its user, or
        None.

        Raises: InvariantViolated, if the kind is unknown, or the index was applied before.
        """
        self._set_applied_index(index)
        apply = self._apply.get(kind)
        if apply is None:
            raise InvariantViolated(f"entry {index} has unknown type {kind}")
        if self._alarms.cluster_corrupt and kind in KEY_AND_LEASE_REQUESTS:
            return Applied(Corrupt())
        try:
            return apply(request, by)
        except DecodeError as error:
            return Applied(Malformed(str(error)))

    def prepare(self, kind: int, request: bytes, by: Credential | None, steps_max: int) -> bool:
        """Do part of the work of applying the next entry. Returns True when `apply` may be called.

        Deleting a hundred thousand keys, or reading them in a txn, takes longer than an election
        timeout. The state does not change before `apply`, which also does any work that was not
        prepared.
        """
        begin = self._long.get(kind)
        if begin is None or self._alarms.cluster_corrupt or self._prepared is not None:
            return True
        if self._steps is None:
            self._steps = begin(request, by)
        try:
            for _ in range(steps_max):
                next(self._steps)
        except StopIteration as end:
            self._prepared = end.value
        except DecodeError:
            pass  # `apply` finds it again
        else:
            return False
        self._steps = None
        return True

    def prepared_long(self) -> tuple[Answer, LongEffects] | None:
        """Return the answer and the effects that `apply` will have, if `prepare` has found a long
        change; else None.

        A change is *long* if it has too many records to write in one step (`LongEffects`). The
        caller (`node.member.applier`) can then write them in steps, before it applies the entry.
        """
        if not isinstance(self._prepared, tuple):
            return None
        change, parts = self._prepared
        if change.put_bytes > LONG_BYTES or (len(parts) > 1 and size_of(parts) > LONG_BYTES):
            change.end_segment()
        effects = change.finish_long()
        return None if effects is None else (answer_of(change.now, parts), effects)

    def abandon(self) -> None:
        """Drop prepared work, because a snapshot replaces this machine. Its iterators would keep
        files open until the next garbage collection."""
        self._steps = self._prepared = None
        self.compaction_hashes.abandon()

    def apply_run(self, entries: Sequence[Logged]) -> Run | None:
        """Apply the leading entries that are simple writes (`node.machine.run`); None = none are.

        The result is the same as with `apply`, but faster.
        """
        if self._alarms.no_space or self._alarms.cluster_corrupt or self.auth.enabled:
            return None
        first = entries[0]
        if not first.data or first.data[0] not in KINDS:
            return None
        run = Run(self._keyspace, self.tally)
        run.apply(entries, first.term)
        if not run.results:
            return None
        self._set_applied_index(first.index)
        self.applied_index += len(run.results) - 1
        return run

    def change_members(
        self, index: int, kind: int, request: bytes, voters: Ids, learners: Ids
    ) -> Applied:
        """Apply a membership change to the members' records.

        A refusal means that the configuration must not change either. `voters` and `learners` are
        the IDs before the change.

        Raises: InvariantViolated, if the kind is no membership change, or the index was applied
        before.
        """
        self._set_applied_index(index)
        member = rpc.Member.FromString(request)
        refusal = self.check_members(kind, member, voters, learners)
        if refusal is not None:
            return Applied(refusal)
        match kind:
            case RequestKind.MEMBER_ADD:
                effects = self._roster.add(member)
            case RequestKind.MEMBER_REMOVE:
                effects = [*self._roster.remove(member.ID), *self._alarms.forget(member.ID)]
            case RequestKind.MEMBER_PROMOTE:
                effects = []
            case _:
                raise InvariantViolated(f"entry {index} has unknown membership change type {kind}")
        return Applied(Answer(self.revision, b""), effects)

    def compaction_slice(self, records_max: int) -> Sequence[Operation]:
        """Return records that remove about `records_max` versions below the compact revision.

        Call it between entries. An empty result means that nothing is left to remove. Each member
        may choose its own pace, because no answer depends on it.
        """
        return self._compaction.slice(records_max)

    # Reading.

    @property
    def revision(self) -> int:
        """The newest revision; 1 for a store that was never written."""
        return self._keyspace.revision

    @property
    def compact_revision(self) -> int:
        """The last compaction's revision, or -1. Reads below it are refused."""
        return self._keyspace.compact_revision

    def physically_compacted(self, revision: int) -> bool:
        """Whether all versions that a compaction to `revision` made obsolete are removed."""
        return self._compaction.done(revision)

    @property
    def corrupt(self) -> bool:
        """Whether a CORRUPT alarm applies to this member."""
        return self._alarms.member_corrupt or self._alarms.cluster_corrupt

    def range(self, request: rpc.RangeRequest) -> Answer | Refusal:
        """Answer a Range at once. Refuses with Corrupt, FutureRevision, Compacted."""
        self.tally.ranges += 1
        refusal = self.check_range(request.revision)
        revision = self.revision
        return refusal or Answer(revision, range_body(self._keyspace.view, request, revision))

    def begin_range(self, request: rpc.RangeRequest) -> Reading | Refusal:
        """Begin to answer a Range in steps. Refuses like `range`."""
        self.tally.ranges += 1
        refusal = self.check_range(request.revision)
        if refusal is not None:
            return refusal
        moment, revision = self._moment(), self.revision
        return Reading(moment, revision, read(moment, request, revision))

    def _moment(self) -> Moment:
        """Return a view for a read in steps. After `Moment.keep`, it shows no later entries."""
        return Moment(self._keyspace.view, self._keyspace.key_counts)

    @property
    def key_counts(self) -> KeyCountCache:
        """The known numbers of keys."""
        return self._keyspace.key_counts

    def key_count(self) -> KeyCount:
        """Start to count all keys."""
        keyspace = self._keyspace
        return keyspace.key_counts.start_count(keyspace.view, *bounds(CURRENT, b"", None))

    def check_range(self, revision: int) -> Refusal | None:
        """Check that a revision can be read. A value <= 0 means the current revision."""
        return Corrupt() if self.corrupt else self._keyspace.check_revision(revision)

    def next_page(self, paging: Paging, keys_max: int, bytes_max: int) -> Page | Refusal:
        """Read the next page of a range. Refuses like `range`."""
        self.tally.ranges += 1
        return Corrupt() if self.corrupt else paging.read(self._keyspace, keys_max, bytes_max)

    def begin_txn(self, request: rpc.TxnRequest, by: Credential | None = None) -> Reading | Refusal:
        """Begin to answer a txn for which `validate.is_read_only` is true. Refuses like `range`.

        The first steps check the permissions of `by`.
        """
        if self.corrupt:
            return Corrupt()
        moment = self._moment()
        return Reading(
            moment, self.revision, self._read_txn(Change(self._keyspace, moment), request, by)
        )

    def _read_txn(
        self, change: Change, request: rpc.TxnRequest, by: Credential | None
    ) -> Steps[list[Part] | Refusal]:
        refusal = (yield from self.access.txn(by, request)) or self.auth.check_current(by)
        if refusal is not None:
            return refusal
        chosen, pace = txn.Plan(), Pace()
        yield from txn.plan(change, request, chosen, pace)
        self.tally.operations(chosen.initial_reads + chosen.ranges, 0, 0)
        return chosen.refusal or (yield from txn.run(change, request, iter(chosen.succeeded), pace))

    def leases(self) -> list[Lease]:
        """All leases, sorted by ID."""
        return list(self.scan_leases())

    def scan_leases(self) -> Iterator[Lease]:
        """The leases of this moment, even if entries are applied in the meantime."""
        return lease.leases(self._keyspace.view)

    def begin_leases(self, by: Credential | None) -> Reading:
        """Begin to read a LeaseLeasesResponse. The user must be allowed to read all their keys."""
        moment = self._moment()
        check = partial(self.access.read_lease, by) if self.auth.check_admin(by) else None
        return Reading(moment, self.revision, lease.read_ids(moment, check))

    def begin_lease_keys(self, lease_id: int, first: bytes) -> Reading:
        """Begin to read these keys into a LeaseTimeToLiveResponse, after its `first` fields."""
        moment = self._moment()
        return Reading(moment, self.revision, lease.read_keys(moment, lease_id, first))

    def alarms(self) -> list[Alarm]:
        """The raised alarms."""
        return self._alarms.raised()

    def members(self) -> list[MemberRecord]:
        """The names and URLs of the members, sorted by ID."""
        return self._roster.members()

    def has_removed(self, member_id: int) -> bool:
        """Whether the member was removed. Its ID is never used again."""
        return self._roster.has_removed(member_id)

    def check_members(
        self, kind: int, member: rpc.Member, voters: Ids, learners: Ids
    ) -> Refusal | None:
        """Return why `change_members` would refuse a change now, or None."""
        return self._roster.check(kind, member, voters, learners)

    def events(self, lo: int, hi: int) -> Iterator[Event]:
        """The events of the revisions `[lo, hi)`. `lo` must not be below the compact revision.

        The iterator shows the history of this moment, even if entries are applied in the meantime.
        """
        return history.events(self._keyspace.view, lo, hi)

    def is_deletion(self, revision: int) -> bool:
        """Whether a stored revision begins with the deletion of a key."""
        record = self._keyspace.view.get(REVISION + position(max(revision, 0), 0))
        return record is not None and is_tombstone(record)

    def previous_kv(self, event: Event) -> bytes | None:
        """The KeyValue (field 2) before an event, or None if there was none or it is compacted."""
        if event.revision - 1 < self._keyspace.compact_revision:
            return None
        return history.previous_kv(self._keyspace.view, event)

    def hash_kv(self, revision: int) -> int | Refusal:
        """Compute `keyspace_hash` at once. This may read the whole history."""
        checksum = self.keyspace_hash(revision)
        return checksum.finish() if isinstance(checksum, KeyspaceHash) else checksum

    def keyspace_hash(self, revision: int) -> KeyspaceHash | Refusal:
        """Start a checksum of the keyspace at `revision` (0 = current), to compare members.

        Refuses with FutureRevision, Compacted.
        """
        refusal = self._keyspace.check_revision(revision)
        if refusal is not None:
            return refusal
        return self._hash_at(revision if revision > 0 else self.revision)

    def _hash_at(self, revision: int) -> KeyspaceHash:
        return KeyspaceHash(self._keyspace, revision, self._compaction.finished_revision)

    def state_hash(self) -> StateHash | None:
        """Start a checksum of the current state.

        Returns None while a compaction is in progress here, because the other members have
        different records then.
        """
        compacted = self._keyspace.compact_revision
        if not self._compaction.done(compacted):
            return None
        return StateHash(self._keyspace.view, compacted, self._keyspace.key_filter)

    # Requests, one method per kind.

    def _put(self, encoded: bytes, by: Credential | None) -> Applied:
        request = rpc.PutRequest.FromString(encoded)
        if self._alarms.no_space:
            return Applied(NoSpace())
        keyspace = self._keyspace
        refusal = self.access.put(by, request)
        keeps = kv.keeps(request)
        if refusal is None and (keeps or request.lease):
            view = keyspace.view
            # Check the lease first. In a txn, the order is reversed, as in etcd.
            refusal = kv.check_put(view, request)
        if refusal is not None:
            return Applied(refusal)
        change = Change(keyspace)
        self.tally.puts += 1
        if keeps or request.prev_kv:
            self.tally.ranges += 1
            self.tally.txns += 1
        return self._adopt(change, kv.put(change, request))

    def _delete_range(self, encoded: bytes, by: Credential | None) -> Applied:
        return self._finish(self._delete_steps, encoded, by)

    def _delete_steps(self, encoded: bytes, by: Credential | None) -> Steps[Prepared]:
        request = rpc.DeleteRangeRequest.FromString(encoded)
        refusal = self.access.delete_range(by, request)
        if refusal is not None:
            return refusal
        # The arguments count ranges, puts and deletes. With `prev_kv`, a delete is also one range.
        self.tally.operations(request.prev_kv, 0, 1)
        change = Change(self._keyspace)
        parts = yield from kv.delete_range(change, request)
        return change, parts

    def _txn(self, encoded: bytes, by: Credential | None) -> Applied:
        return self._finish(self._txn_steps, encoded, by)

    def _txn_steps(self, encoded: bytes, by: Credential | None) -> Steps[Prepared]:
        request = yield from decode(rpc.TxnRequest, encoded)
        if self._alarms.no_space and (yield from txn.has_put(request)):
            return NoSpace()
        if self.auth.enabled and (refusal := (yield from self.access.txn(by, request))):
            return refusal
        change = Change(self._keyspace)
        puts = bulk.puts_of(request, len(encoded))
        if puts and (response := bulk.run(change, request, puts)):
            self.tally.operations(len(request.compare), 0, 0)
            self.tally.operations(0, len(puts), 0)
            return change, [response]
        chosen, pace = txn.Plan(), Pace()
        yield from txn.plan(change, request, chosen, pace)
        self.tally.operations(chosen.initial_reads, 0, 0)
        if chosen.refusal is not None:
            return chosen.refusal
        self.tally.operations(chosen.ranges, chosen.puts, chosen.deletes)
        parts = yield from txn.run(change, request, iter(chosen.succeeded), pace)
        return change, parts

    def _finish(
        self, begin: Begin, encoded: bytes, by: Credential | None, *leases: LeaseChange
    ) -> Applied:
        """Adopt the change that was prepared, or prepare it now."""
        prepared, self._prepared = self._prepared, None
        if prepared is None:
            prepared = finish(begin(encoded, by))
        if isinstance(prepared, Refusal):
            return Applied(prepared)
        change, parts = prepared
        return self._adopt(change, parts, *leases)

    def _compact(self, encoded: bytes, by: Credential | None) -> Applied:
        revision = rpc.CompactionRequest.FromString(encoded).revision
        keyspace = self._keyspace
        if revision <= keyspace.compact_revision:
            return Applied(Compacted(keyspace.compact_revision))
        if revision > keyspace.revision:
            return Applied(FutureRevision(keyspace.revision))
        if revision > 0:
            self.compaction_hashes.begin(revision, self._hash_at(revision))
        keyspace.compact_revision = revision
        return Applied(Answer(keyspace.revision, b""), [(COMPACT_REVISION, number(revision))])

    def _lease_grant(self, encoded: bytes, by: Credential | None) -> Applied:
        request = rpc.LeaseGrantRequest.FromString(encoded)
        if self._alarms.no_space:
            return Applied(NoSpace())
        change = Change(self._keyspace)
        granted = lease.grant(change, request)
        if isinstance(granted, Refusal):
            return Applied(granted)
        self.tally.leases_granted += 1
        # LeaseGrantResponse: 0x10 ID, 0x18 TTL.
        body = b"\x10" + varint(granted.id) + b"\x18" + varint(granted.ttl)
        return self._adopt(
            change, body, LeaseChange(LeaseChangeKind.GRANTED, granted.id, granted.ttl)
        )

    def _lease_revoke(self, encoded: bytes, by: Credential | None) -> Applied:
        lease_id = rpc.LeaseRevokeRequest.FromString(encoded).ID
        revoked = LeaseChange(LeaseChangeKind.REVOKED, lease_id, 0)
        return self._finish(self._revoke_steps, encoded, by, revoked)

    def _revoke_steps(self, encoded: bytes, by: Credential | None) -> Steps[Prepared]:
        lease_id = rpc.LeaseRevokeRequest.FromString(encoded).ID
        change = Change(self._keyspace)
        refusal = self.access.write_lease(by, lease_id)
        refusal = refusal or (yield from lease.revoke(change, lease_id))
        if refusal is not None:
            return refusal
        self.tally.leases_revoked += 1
        self.tally.operations(0, 0, change.event_count)
        return change, [b""]

    def _lease_checkpoint(self, encoded: bytes, by: Credential | None) -> Applied:
        request = rpc.LeaseCheckpointRequest.FromString(encoded)
        effects = lease.checkpoint(self._keyspace.view, request)
        return Applied(Answer(self.revision, b""), effects)

    def _alarm(self, encoded: bytes, by: Credential | None) -> Applied:
        body, effects = self._alarms.apply(rpc.AlarmRequest.FromString(encoded))
        return Applied(Answer(self.revision, body), effects)

    def _apply_keyless(
        self, kind: type[M], change: Callable[[M], Effects], encoded: bytes, by: Credential | None
    ) -> Applied:
        """Apply a request that changes no keys and has an empty response."""
        effects = change(kind.FromString(encoded))
        if isinstance(effects, Refusal):
            return Applied(effects)
        return Applied(Answer(self.revision, b""), effects)

    def _auth(self, kind: RequestKind, encoded: bytes, by: Credential | None) -> Applied:
        changed = auth_change.apply(self.auth, kind, encoded, by, self.applied_index)
        if isinstance(changed, Refusal):
            return Applied(changed)
        return Applied(Answer(self.revision, changed.body), changed.effects, tokens=changed.tokens)

    def _set_applied_index(self, index: int) -> None:
        if index <= self.applied_index:
            raise InvariantViolated(f"entry {index} applied again, after {self.applied_index}")
        self.applied_index = index

    def _adopt(self, change: Change, body: bytes | list[Part], *leases: LeaseChange) -> Applied:
        effects = change.adopt_into(self._keyspace)
        self.tally.put_bytes += change.put_bytes
        revision = self._keyspace.revision
        answer = Answer(revision, body) if isinstance(body, bytes) else answer_of(revision, body)
        return Applied(answer, effects, change.events, leases)
