"""This member's disk as Raft and the loop use it: stored entries, and the queue of writes.

- **For Raft** it implements `Storage`. Recent entries come from a cache, older ones from the log on
  disk.
- **For the loop** it queues writes (`write`). Each `Ready` becomes one batch for the writer thread.
  When the batch is synced, `take_durable` returns its messages and token, in order.

*Effects* are the records that applied entries write. They are *staged*: visible to reads, but only
in memory. The next batch includes them; without a `Ready`, `flush_effects` writes them. The effects
of a very large change (`LongEffects`) are not staged. Readers see the old state until they are on
disk, as with a snapshot. An installed snapshot is a new *generation* of the state: its records have
a new key prefix, and the old generation is deleted afterwards.

A batch with an applied index always contains the commit index too, so that the applied index on
disk never exceeds the commit index. No call blocks: if the queue is full, `has_room()` is false,
and the loop leaves further work in Raft.
"""

from __future__ import annotations

from collections import deque
from time import monotonic

import msgspec

from conclave.node.errors import check
from conclave.node.machine.long_effects import LongEffects
from conclave.node.raft.errors import Compacted, Unavailable
from conclave.node.raft.message import (
    ConfState,
    Entry,
    HardState,
    Message,
    SnapshotMeta,
    entries_bytes,
    entry_bytes,
)
from conclave.node.raft.ready import PersistToken, Ready
from conclave.node.raft.storage import limit_bytes
from conclave.store import record
from conclave.store.engine import Engine
from conclave.store.installer import Installer
from conclave.store.log import Batch, DurableLog, LogImage, Position
from conclave.store.overlay import StateView
from conclave.store.writer import BatchWriter, SyncFigures

CACHE_BYTES_MAX = 32 << 20
"""Entries kept in memory for followers and for applying."""
STAGED_RECORDS_MAX = 32_768
"""With more effects that are not on disk, applying waits. Reads sort and copy them at once."""

encode_conf = msgspec.msgpack.Encoder().encode
decode_conf = msgspec.msgpack.Decoder(ConfState).decode


class Write(msgspec.Struct, frozen=True):
    """A queued write, and what follows when it is synced."""

    sequence: int
    token: PersistToken | None
    messages: list[Message]
    applied: Position
    conf: ConfState
    queued_bytes: int = 0
    """Bytes in the queue when it was added, including its own."""
    generation: int | None = None
    """For an installed snapshot: the state that becomes current when this write is durable."""
    long: bool = False
    """It contains `LongEffects`."""


class Disk:
    """Raft's `Storage` and the queue of writes."""

    def __init__(
        self,
        image: LogImage,
        log: DurableLog,
        writer: BatchWriter,
        state: StateView,
        engine: Engine,
    ) -> None:
        """`image` is the log that the boot process has verified. `state` is the view that the state
        machine reads."""
        self._log = log
        self._writer = writer
        self.has_room = writer.has_room
        """Whether the writer's queue accepts another batch."""
        self._state = state
        self._engine = engine
        self._cache = [Entry(e.term, e.index, e.kind, e.data) for e in image.tail]
        self._cache_bytes = entries_bytes(self._cache)
        self._last = image.last
        self._boundary = image.boundary
        stored = image.hard_state
        self._hard_state = HardState(stored.term, stored.vote, stored.commit)
        self._hard_state_moved = False
        """The hard state has changed since the last batch."""
        self.applied = image.applied
        """Position of the last applied entry; its effects are staged or written."""
        self._digest = image.digest
        self._conf = decode_conf(image.conf)
        self._conf_moved = False
        self._writes: deque[Write] = deque()
        self._size = 0
        self._sized_at = -1.0
        self._durable = Write(0, None, [], image.applied, self._conf)
        self.installing = 0
        """Snapshots or long effects being written. Meanwhile `applied` is already their position,
        but reads still see the old state, so linearizable reads and applying must wait."""
        self._long: LongEffects | None = None
        """Long effects that wait for room in the queue."""
        self._writes_long = False
        self._replaced: deque[int] = deque()
        """Replaced generations of the state. The next writes delete them."""

    # -- Raft's storage port -------------------------------------------------------------------

    def initial_state(self) -> tuple[HardState, ConfState]:
        """The hard state, and the configuration at the applied index."""
        return self._hard_state, self._conf

    def first_index(self) -> int:
        """Index of the first entry in the log."""
        return self._boundary.index + 1

    def last_index(self) -> int:
        """Index of the last entry that was queued for writing."""
        return self._last.index

    def term(self, index: int) -> int:
        """Term of an entry, or of the position before the first.

        Raises:
            Compacted: the entry was dropped.
            Unavailable: the entry does not exist yet.
        """
        if index == self._boundary.index:
            return self._boundary.term
        if index == self._last.index:
            return self._last.term
        self._check_exists(index)
        offset = index - self._cache_first()
        return self._cache[offset].term if offset >= 0 else self._log.term(index)

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        """Entries [lo, hi), limited to `bytes_max`, but at least one.

        Raises:
            Compacted: `lo` was dropped.
            Unavailable: `hi - 1` does not exist yet.
        """
        first = self._cache_first()
        if first <= lo < hi <= self._last.index + 1:
            return limit_bytes(self._cache[lo - first : hi - first], bytes_max)
        self._check_exists(lo)
        self._check_exists(hi - 1)
        stored = self._log.entries(lo, min(hi, first), bytes_max)
        return [Entry(e.term, e.index, e.kind, e.data) for e in stored]

    def snapshot(self) -> SnapshotMeta:
        """Describes the durable applied state, which can be streamed at any time."""
        applied = self._durable.applied
        return SnapshotMeta(applied.index, applied.term, self._durable.conf)

    # -- the loop's queue of writes ------------------------------------------------------------

    @property
    def durable_applied(self) -> Position:
        """Position up to which the effects are on disk."""
        return self._durable.applied

    @property
    def busy(self) -> bool:
        """Whether a write is in progress."""
        return bool(self._writes)

    def make_way_for_install(self) -> bool:
        """Write the staged effects of the old state before a snapshot replaces it. Returns whether
        a `Ready` with a snapshot can be written now.

        The effects must be written with their own commit index. With the snapshot's commit index, a
        crash before the install would leave a disk whose commit index exceeds its log.
        """
        self.flush_effects()
        return not (self._has_unwritten_effects() or self._writes_long) and self.has_room()

    @property
    def digest(self) -> bytes:
        """The running digest of the applied entries; b"" = unknown."""
        return self._digest

    def applied_to(self, index: int, term: int, digest: bytes) -> None:
        """Entries up to `index` were applied, and their effects staged in the state view."""
        self.applied = Position(index, term)
        self._digest = digest

    def write_long(self, entry: Entry, digest: bytes, effects: LongEffects) -> None:
        """Write the effects of the next entry, with the running digest after it."""
        self._state.freeze()
        self.applied_to(entry.index, entry.term, digest)
        self._long, self._writes_long = effects, True
        self.installing += 1
        self.flush_effects()

    @property
    def installs_snapshot(self) -> bool:
        """Whether `installing` counts a snapshot."""
        return self.installing > self._writes_long

    @property
    def backlogged(self) -> bool:
        """Whether so many effects are not on disk that no more should be staged."""
        return self._state.staged_records > STAGED_RECORDS_MAX

    def conf_changed(self, conf: ConfState) -> None:
        """A configuration change was applied. It is written with its applied index."""
        self._conf = conf
        self._conf_moved = True

    def write(self, ready: Ready, installer: Installer | None = None) -> None:
        """Queue what a `Ready` stores. `installer` has the records of its snapshot."""
        if ready.hard_state is not None:
            self._hard_state = ready.hard_state
            self._hard_state_moved = True
        if ready.token is None:
            return
        if installer is not None:
            self._install(ready, installer)
            return
        if ready.entries:
            self._append(ready.entries)
        self._submit(ready.entries, ready.token, ready.messages_after_append)

    @property
    def queued_bytes(self) -> int:
        """Upper bound of the bytes to write until the oldest write in progress is finished."""
        return self._writes[0].queued_bytes if self._writes else 0

    def queue_depth(self) -> int:
        """Batches that are not durable yet."""
        return self._writer.depth()[0]

    def sync_figures(self) -> SyncFigures:
        """Durations of syncs."""
        return self._writer.sync_figures()

    def size_on_disk(self) -> int:
        """Size of all files, measured at most a second ago."""
        now = monotonic()
        if now - self._sized_at >= 1.0:
            self._sized_at, self._size = now, self._engine.size_on_disk()
        return self._size

    def state_size(self) -> int:
        """Approximate size of the applied state on disk, including deleted records.

        The newest files contain state and log together. Their share of state is estimated from all
        bytes written.
        """
        prefix = record.state_prefix(self._state.generation)
        settled = self._engine.size_of(prefix, record.after_prefix(prefix))
        return settled + int(self._engine.unsettled_bytes() * self._writer.state_share)

    def size_of(self, lo: bytes, hi: bytes) -> int:
        """Approximate size of a range of state records, without recent writes."""
        prefix = record.state_prefix(self._state.generation)
        return self._engine.size_of(prefix + lo, prefix + hi)

    def log_size(self, first: int) -> int:
        """Approximate size of the applied entries from an index on, without recent writes."""
        end = max(first, self._durable.applied.index + 1)
        return self._engine.size_of(record.entry_key(first), record.entry_key(end))

    def state_bytes_written(self) -> int:
        """The bytes of state that this process has written. The number only increases."""
        return self._writer.state_bytes

    def newest_write(self) -> int:
        """Write the staged effects. Returns the number of the write after which all of them are on
        disk."""
        self.flush_effects()
        if self._has_unwritten_effects():
            return self._writer.next_seq
        return self._writes[-1].sequence if self._writes else self._durable.sequence

    @property
    def durable_write(self) -> int:
        """Number of the newest write on disk."""
        return self._durable.sequence

    def flush_effects(self) -> bool:
        """Queue staged effects that no other batch has taken. Returns False if there are none, or
        no room."""
        if not self._has_unwritten_effects() or not self._writer.has_room():
            return False
        self._submit([], None, [])
        return True

    def compact(self, index: int) -> None:
        """Drop the log up to `index`, which must be durably applied."""
        check(
            index <= self._durable.applied.index,
            "the log may only be compacted up to the durably applied index",
        )
        if index <= self._boundary.index:
            return
        boundary = Position(index, self.term(index))
        first = self._cache_first()
        self._boundary = boundary
        if index >= first:
            self._drop_cached(index - first + 1)
        self._submit([], None, [], compact_to=boundary)

    def take_durable(self) -> list[Write]:
        """Writes that were synced since the last call, in order."""
        sequence = self._writer.take_durable()
        done: list[Write] = []
        while self._writes and self._writes[0].sequence <= sequence:
            done.append(self._writes.popleft())
        if done:
            self._durable = done[-1]
            self._state.retire(sequence)
            for write in done:
                if write.generation is not None:
                    self._replaced.append(self._state.generation)
                    self._state.adopt(write.generation)
                    self.installing -= 1
                elif write.long:
                    self._state.adopt(self._state.generation)
                    self._writes_long = False
                    self.installing -= 1
            self._trim_cache()
            if self._long is not None or self.backlogged:
                self.flush_effects()
        if self._replaced and self.has_room():
            self._submit([], None, [])
        return done

    def _submit(
        self,
        entries: list[Entry],
        token: PersistToken | None,
        messages: list[Message],
        compact_to: Position | None = None,
    ) -> None:
        moved = self._has_unwritten_effects()
        long, self._long = self._long, None
        # A change of the commit index alone needs no write, but applied <= commit must hold on
        # disk.
        hard_state = self._hard_state if self._hard_state_moved or moved else None
        batch = Batch(
            entries=entries,
            hard_state=None if hard_state is None else as_record(hard_state),
            applied=self.applied if moved else None,
            effects=self._state.seal(self._writer.next_seq) if moved else (),
            long_effects=() if long is None else self._state.with_full_keys(long),
            long_bytes=0 if long is None else long.size_bytes,
            conf=encode_conf(self._conf) if self._conf_moved else None,
            digest=self._digest,
            compact_to=compact_to,
            discard=self._replaced.popleft() if self._replaced else None,
        )
        self._hard_state_moved = False
        self._conf_moved = False
        sequence = self._writer.submit(batch)
        _, queued_bytes = self._writer.depth()
        self._writes.append(
            Write(
                sequence,
                token,
                messages,
                self.applied,
                self._conf,
                queued_bytes,
                long=long is not None,
            )
        )

    def _install(self, ready: Ready, installer: Installer) -> None:
        meta = ready.snapshot
        check(meta is not None and not ready.entries, "a snapshot must come without entries")
        assert meta is not None
        check(
            not self._has_unwritten_effects(),
            "effects of the old state must be written before a snapshot",
        )
        position = Position(meta.index, meta.term)
        sequence = installer.finish(position, encode_conf(meta.conf), as_record(self._hard_state))
        self._digest = installer.digest
        self._cache.clear()
        self._cache_bytes = 0
        self._last = self._boundary = self.applied = position
        self._conf = meta.conf
        self._conf_moved = self._hard_state_moved = False
        self.installing += 1
        self._writes.append(
            Write(
                sequence,
                ready.token,
                ready.messages_after_append,
                position,
                meta.conf,
                generation=installer.generation,
            )
        )

    def _has_unwritten_effects(self) -> bool:
        """Whether there are applied effects that no batch contains yet."""
        newest = self._writes[-1] if self._writes else self._durable
        return self.applied != newest.applied or self._state.unsealed

    def _append(self, entries: list[Entry]) -> None:
        start = entries[0].index
        check(start <= self._last.index + 1, "a write would leave a gap in the log")
        first = self._cache_first()
        if start <= self._last.index:
            replaced = self._cache[max(0, start - first) :]
            self._cache_bytes -= entries_bytes(replaced)
            del self._cache[max(0, start - first) :]
        self._cache += entries
        self._cache_bytes += entries_bytes(entries)
        self._last = Position(entries[-1].index, entries[-1].term)

    def _cache_first(self) -> int:
        """Index of the first cached entry; last index + 1 if the cache is empty."""
        return self._last.index + 1 - len(self._cache)

    def _trim_cache(self) -> None:
        """Drop the older half if the cache is too large.

        Only durably applied entries are dropped: they are on disk and never replaced.
        """
        if self._cache_bytes <= CACHE_BYTES_MAX:
            return
        count = 0
        excess = self._cache_bytes - CACHE_BYTES_MAX // 2
        safe = self._durable.applied.index + 1 - self._cache_first()
        while excess > 0 and count < safe:
            excess -= entry_bytes(self._cache[count])
            count += 1
        self._drop_cached(count)

    def _drop_cached(self, count: int) -> None:
        self._cache_bytes -= entries_bytes(self._cache[:count])
        del self._cache[:count]

    def _check_exists(self, index: int) -> None:
        if index <= self._boundary.index:
            raise Compacted(index)
        if index > self._last.index:
            raise Unavailable(index)


def as_record(hard_state: HardState) -> record.HardState:
    """The hard state in the store's format."""
    return record.HardState(hard_state.term, hard_state.vote, hard_state.commit)
