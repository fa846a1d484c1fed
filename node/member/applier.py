"""Applies committed entries to the state machine, and passes each result to the part that needs it.

    entry ──► machine.apply ──► effects        → the state view, then the disk with the next batch
                           ├──► events         → watchers (`WatchHub`)
                           ├──► lease changes  → the leader's expiry clock
                           ├──► token changes  → the auth tokens of this member
                           └──► outcome        → the client, if the request came from this member

*Effects* are the database records that an entry writes or deletes. To *stage* them makes them
visible to reads before they are on disk. Each entry also enters the *running digest*, a checksum
that members compare. A *slice* is the entries of one call of `apply`. There are three other paths:

- Consecutive simple writes are applied together, as a *run* (`node.machine.run`).
- A deletion, txn or lease revocation is first prepared, a few steps per turn (`Machine.prepare`).
  If it has thousands of effects (*long effects*), they are written before the entry is applied.
- A membership change also changes Raft's configuration, unless the state machine refuses it.

Entries are applied in order and exactly once, because one batch writes both their effects and the
applied index. The result of an entry depends neither on a clock nor on local settings. An entry of
an unknown kind ends the process, because skipping it would make the members differ for ever.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

import msgspec

from conclave.failpoint import armed, failpoint
from conclave.node.corruption.running_digest import RunningDigest
from conclave.node.machine.answer import Answer, Applied, LeaseChange, TokenChange
from conclave.node.machine.envelope import RequestKind, unpack
from conclave.node.machine.errors import Refusal
from conclave.node.machine.long_effects import LongEffects, Segment
from conclave.node.machine.machine import Machine
from conclave.node.machine.steps import Steps
from conclave.node.raft.message import ConfChange, ConfState, Entry, EntryKind
from conclave.node.storage.purge import Deletions, Purge
from conclave.node.watch import WatchHub
from conclave.store.overlay import StateView

PREPARED_STEPS = 4
"""Steps of a long request in one turn: some milliseconds."""
SLICE_RECORDS = 1_024
"""A slice ends with the entry that brings its effects to this number."""
FREED_SEGMENTS = 8
"""Segments of long effects that are freed at a time: some milliseconds."""

_decode_conf_change = msgspec.msgpack.Decoder(ConfChange).decode


class Applier:
    """Holds committed entries and applies them."""

    def __init__(
        self,
        machine: Machine,
        state: StateView,
        watchers: WatchHub,
        running_digest: RunningDigest,
        *,
        complete: Callable[[int, int, Answer | Refusal], None],
        leases: Callable[[Sequence[LeaseChange]], None],
        tokens: Callable[[Sequence[TokenChange]], None],
        conf: Callable[[], ConfState],
        change_conf: Callable[[ConfChange | None, int], ConfState],
        changed: Callable[[int, int, Answer | Refusal], None],
        checked: Callable[[int], None],
        term_applied: Callable[[int], None],
        begun: Callable[[int, int], None],
        write_long: Callable[[Entry, bytes, LongEffects], None],
        purge: Purge,
    ) -> None:
        """Apply to `machine` from now on.

        Args:
            complete: called with (origin, sequence, outcome) of each request. Origin is the member
                that proposed the request, sequence its number there.
            changed: like `complete`, for each membership change.
            change_conf: makes the membership change at an index effective; None = it was refused.
            checked: called with the index of each state check.
            term_applied: called with each new term before its first entry is applied.
            begun: called with (origin, sequence) of a request that needs more steps.
            write_long: writes the effects of an entry with its digest. `apply` must not be called
                until they are on disk and visible.
        """
        self._machine = machine
        self._state = state
        self._watchers = watchers
        self._chain = running_digest
        self._complete = complete
        self._leases = leases
        self._tokens = tokens
        self._conf = conf
        self._change_conf = change_conf
        self._changed = changed
        self._checked = checked
        self._term_applied = term_applied
        self._begun = begun
        self._write_long = write_long
        self._purge = purge
        self._term = 0
        self._slice_records = 0
        self._long: Steps[None] | None = None
        """The remaining steps of the first waiting entry, if its effects are long."""
        self._spent: list[Segment] = []
        """Long effects that were written. Freeing them takes time too."""
        self.committed: deque[Entry] = deque()
        """Committed entries that are not applied, in order."""
        self.long_steps = 0
        """Calls of `apply` in which the first entry has needed more steps."""

    @property
    def waiting(self) -> int:
        """Number of committed entries that are not applied."""
        return len(self.committed)

    def add(self, committed: Sequence[Entry]) -> None:
        """Add entries that are committed and synced on this disk, in order."""
        self.committed.extend(committed)

    def drop(self) -> None:
        """Drop the waiting entries, because a snapshot contains them."""
        self.committed.clear()
        self._long = None

    def replace_machine(self, machine: Machine, digest: bytes, index: int) -> None:
        """Continue with the state machine of an installed snapshot, from its index and digest."""
        self._machine.abandon()
        self._machine = machine
        self._chain.resume(digest, index)

    def apply(self, entries_max: int, has_time: Callable[[], bool] = lambda: True) -> Entry | None:
        """Apply up to `entries_max` entries and return the last one. After the first, it also stops
        when the time is up: a short entry can take long, such as a change of a large role.

        None: no entry is waiting, or the first one needs more steps.
        """
        committed = self.committed
        if self._long is not None:
            self.long_steps += 1
            return None if self._continue_long(self._long) else committed.popleft()
        if len(committed) <= entries_max:
            entries = list(committed)
            committed.clear()
        else:
            entries = [committed.popleft() for _ in range(entries_max)]
        done = self._slice_records = 0
        while done < len(entries) and self._slice_records < SLICE_RECORDS:
            if armed:
                failpoint("apply.before-entry")
            count = self._apply_next(entries[done:])
            if not count:
                break
            if armed:
                failpoint("apply.after-entry")
            done += count
            if done < len(entries) and not has_time():
                break
        committed.extendleft(reversed(entries[done:]))
        return entries[done - 1] if done else None

    def compact(self, records_max: int) -> bool:
        """Remove a slice of compacted history between two entries. False = nothing to remove."""
        effects = self._machine.compaction_slice(records_max)
        if effects:
            self._state.stage(effects)
            self._purge.after_compaction(effects)
        return bool(effects)

    def free_spent(self) -> None:
        """Free a part of the memory of long effects that were written."""
        del self._spent[-FREED_SEGMENTS:]

    def _apply_next(self, entries: Sequence[Entry]) -> int:
        """Apply the first entry or the first run. Return the number of entries, 0 = the first one
        needs more steps."""
        entry = entries[0]
        if entry.term != self._term:
            self._term = entry.term
            self._term_applied(entry.term)
        return self._apply_run(entries) or self._apply_one(entry)

    def _apply_run(self, entries: Sequence[Entry]) -> int:
        """Apply the simple writes at the beginning of `entries` and return their number."""
        run = self._machine.apply_run(entries)
        if run is None:
            return 0
        self._state.stage(run.effects)
        if len(run.effects) > 2 * len(run.results):  # two records for each write delete nothing
            self._purge.after_short_change(run.effects)
        self._watchers.publish_each(run.events)
        absorb, complete = self._chain.absorb, self._complete
        for entry, (origin, sequence, answer, effects) in zip(entries, run.results, strict=False):
            absorb(entry.index, entry.term, entry.data, answer, effects)
            complete(origin, sequence, answer)
        return len(run.results)

    def _apply_one(self, entry: Entry) -> int:
        if entry.kind != EntryKind.NORMAL:
            self._apply_change(entry)
        elif entry.data:
            return self._apply_request(entry)
        else:
            self._chain.absorb(entry.index, entry.term, b"")
        return 1

    def _apply_change(self, entry: Entry) -> None:
        """Apply a membership change: first the state machine, which may refuse it, then the Raft
        configuration, then the answer."""
        change = _decode_conf_change(entry.data)
        if not change.context:
            self._change_conf(change, entry.index)
            self._chain.absorb(entry.index, entry.term, entry.data)
            return
        kind, origin, number, request, _ = unpack(change.context)
        conf = self._conf()
        applied = self._machine.change_members(
            entry.index, kind, request, conf.voters, conf.learners
        )
        self._stage(entry, applied)
        refused = isinstance(applied.outcome, Refusal)
        self._change_conf(None if refused else change, entry.index)
        self._changed(origin, number, applied.outcome)

    def _apply_request(self, entry: Entry) -> int:
        kind, origin, sequence, request, by = unpack(entry.data)
        if kind == RequestKind.COMPACT and self._watchers.replaying:
            self.long_steps += 1
            return 0  # watchers still need these revisions and their previous values
        if not self._machine.prepare(kind, request, by, PREPARED_STEPS):
            self.long_steps += 1
            self._begun(origin, sequence)
            return 0
        if (long := self._machine.prepared_long()) is not None:
            self._begun(origin, sequence)
            self._long = self._apply_long(entry, *long)
            return 0
        applied = self._machine.apply(entry.index, kind, request, by)
        self._stage(entry, applied)
        if applied.events:
            self._watchers.publish(applied.events)
        if applied.leases:
            self._leases(applied.leases)
        if applied.tokens:
            self._tokens(applied.tokens)
        if kind == RequestKind.STATE_CHECK:
            self._checked(entry.index)
        self._complete(origin, sequence, applied.outcome)
        return 1

    def _stage(self, entry: Entry, applied: Applied) -> None:
        """Make the effects visible, and add the entry to the running digest."""
        effects = applied.effects
        assert not isinstance(effects, LongEffects)
        if effects:
            self._state.stage(effects)
            self._slice_records += len(effects)
            self._purge.after_short_change(effects)
        self._chain.absorb(entry.index, entry.term, entry.data, applied.outcome, effects)

    def _apply_long(self, entry: Entry, answer: Answer, effects: LongEffects) -> Steps[None]:
        """Apply an entry whose effects are too long to be staged. They are written first."""
        deletions = Deletions()
        for segment in effects.segments:
            deletions.note(segment.items())
            yield
        digest = yield from self._chain.precompute(entry, answer, effects)
        self._write_long(entry, digest, effects)
        yield
        kind, origin, sequence, request, by = unpack(entry.data)
        applied = self._machine.apply(entry.index, kind, request, by)
        self._chain.absorb_precomputed(entry.index, digest)
        if answer.revision > self._watchers.revision:
            self._watchers.publish_long(answer.revision)
        self._leases(applied.leases)
        answer_client = partial(self._complete, origin, sequence, applied.outcome)
        self._purge.after_long_change(deletions, answer_client)
        self._spent += effects.segments

    def _continue_long(self, steps: Steps[None]) -> bool:
        """Do one step. Returns False after the last one."""
        try:
            next(steps)
        except StopIteration:
            self._long = None
        return self._long is not None
