"""Turns batches into disk operations: checks them on submission, writes each group atomically.

A *batch* holds changes that become durable together (`store.log.Batch`). A *group* is the batches
that share one synced write. A *generation* is one complete set of state records: each snapshot
install writes a new one.

- `BatchValidator` runs on the loop's thread. It numbers a batch, checks that it continues the log,
  and refuses it if too much is waiting.
- `Committer` runs on the writer's thread. It encodes a group in order, adds a share of the pending
  deletions (`store.sweep`), writes, and records the last batch number in `store.mark`.

They share only the queued batches and two integers that the writer increases.

A batch that contradicts the log (a gap, an entry below the commit index, an applied index that goes
back) is a bug of the caller. It raises in `admit`, so the caller is in the stack trace.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import chain
from zlib import crc32

from msgspec import Struct as Record

from conclave.failpoint import armed, failpoint
from conclave.store import record
from conclave.store.config import StoreConfig
from conclave.store.engine import Engine, Operation
from conclave.store.errors import QueueFull, check
from conclave.store.log import Batch, Install, LogImage, StoredEntry
from conclave.store.mark import Mark, MarkFigures
from conclave.store.record import HardState, Head, Meta, Position
from conclave.store.room import NoRoom
from conclave.store.sweep import Sweep

_MARKER = record.encode_marker()


class QueuedBatch(Record, frozen=True):
    """A batch and what the validator has computed for it."""

    batch: Batch
    head: Head
    replaced_last: int
    """Last index before this batch. Entries after the new last index, up to this one, are
    deleted."""
    bytes_total: int
    """Bytes of all batches admitted so far, including this one."""


class BatchValidator:
    """Numbers batches and checks that they continue the log. Used by the loop's thread."""

    def __init__(self, image: LogImage, config: StoreConfig) -> None:
        self._config = config
        self._write_seq = image.write_seq
        self._hard_state = image.hard_state
        self._boundary = image.boundary
        self._last = image.last
        self._applied = image.applied
        self._generation = self._claimed = image.generation
        self._bytes_total = 0
        self._state_bytes = 0
        # Written by the writer thread. Each is one word and only increases.
        self.durable_seq = image.write_seq
        self.durable_bytes = 0

    @property
    def next_seq(self) -> int:
        """The number of the next batch."""
        return self._write_seq + 1

    @property
    def generation(self) -> int:
        """The generation that is current once all admitted batches are written."""
        return self._generation

    @property
    def state_share(self) -> float:
        """The share of state in all admitted bytes, from 0.0 to 1.0. The rest is log."""
        return self._state_bytes / self._bytes_total if self._bytes_total else 1.0

    @property
    def state_bytes(self) -> int:
        """The bytes of state in all admitted batches."""
        return self._state_bytes

    def claim_generation(self) -> int:
        """A generation that the last 254 installs did not use. It may still hold old records."""
        self._claimed = (self._claimed + 1) % record.GENERATIONS
        if self._claimed == self._generation:
            return self.claim_generation()
        return self._claimed

    def depth(self) -> tuple[int, int]:
        """Number and bytes of the batches that are not durable yet."""
        return self._write_seq - self.durable_seq, self._bytes_total - self.durable_bytes

    def has_room(self) -> bool:
        """Whether `admit` accepts a batch now."""
        return (
            self._write_seq - self.durable_seq < self._config.queue_batches_max
            and self._bytes_total - self.durable_bytes < self._config.queue_bytes_max
        )

    def admit(self, batch: Batch) -> QueuedBatch:
        """Number a batch.

        Raises:
            QueueFull: nothing was changed. Try again after a batch has become durable.
            InvariantViolated: the batch does not continue the log.
        """
        if not self.has_room():
            raise QueueFull(*self.depth())
        replaced_last = self._last.index
        if batch.hard_state is not None:
            self._take_hard_state(batch.hard_state)
        if batch.entries:
            self._take_entries(batch.entries)
        if batch.install is not None:
            self._take_install(batch, batch.install)
        if batch.applied is not None:
            self._take_applied(batch.applied)
        if batch.compact_to is not None:
            self._take_boundary(batch.compact_to)
        if batch.applied is None:
            self._check_without_applied(batch)
        hard, last = self._hard_state, self._last
        check(hard.commit <= last.index, "commit index beyond the log", hard, last)
        self._write_seq += 1
        size = _effects_size(batch) + batch.long_bytes
        self._state_bytes += size
        for entry in batch.entries:
            size += len(entry.data)
        self._bytes_total += size
        head = Head(self._write_seq, self._hard_state, self._last)
        return QueuedBatch(batch, head, replaced_last, self._bytes_total)

    def _take_hard_state(self, new: HardState) -> None:
        old = self._hard_state
        check(new.term >= old.term and new.commit >= old.commit, "hard state regressed", old, new)
        check(new.term > old.term or old.vote in (0, new.vote), "two votes in one term", old, new)
        self._hard_state = new

    def _take_entries(self, entries: Sequence[StoredEntry]) -> None:
        first, last = entries[0], entries[-1]
        check(
            self._applied.index < first.index <= self._last.index + 1,
            "entries leave a gap or replace applied ones",
            first.index,
            self._last,
        )
        check(last.index - first.index + 1 == len(entries), "entries are not contiguous")
        self._last = Position(last.index, last.term)

    def _take_applied(self, new: Position) -> None:
        check(
            self._applied.index <= new.index <= min(self._hard_state.commit, self._last.index),
            "applied index decreased or exceeds commit",
            new,
            self._applied,
            self._hard_state,
        )
        self._applied = new

    def _check_without_applied(self, batch: Batch) -> None:
        """State changes and the applied index must be in the same batch."""
        check(batch.conf is None, "membership without applied index")
        if batch.effects:
            prefix = record.state_prefix(self._generation)
            check(not batch.effects[0][0].startswith(prefix), "effects without applied index")

    def _take_boundary(self, new: Position) -> None:
        check(
            self._boundary.index <= new.index <= self._applied.index,
            "compaction index decreased or exceeds applied",
            new,
            self._applied,
        )
        self._boundary = new

    def _take_install(self, batch: Batch, install: Install) -> None:
        check(
            not batch.entries and batch.applied is None and not batch.effects,
            "an install must be alone in its batch",
        )
        position = install.position
        check(position.index > self._applied.index, "an outdated snapshot", position)
        check(install.generation != self._generation, "installed over the current generation")
        self._boundary = self._last = self._applied = position
        self._generation = install.generation
        hard = self._hard_state
        check(hard.term >= position.term, "a snapshot of a later term", position, hard)
        check(hard.commit >= position.index, "a snapshot ahead of the commit index", hard)


class Committer:
    """Writes groups of batches to disk. Used by one thread."""

    def __init__(self, engine: Engine, mark: Mark, image: LogImage, sweep: Sweep) -> None:
        self._engine = engine
        self._mark = mark
        self._meta = image.meta
        self._generation = image.generation
        self._sweep = sweep
        self._marker_seq = image.write_seq

    def write(self, group: Sequence[QueuedBatch]) -> None:
        """Make a non-empty group durable, atomically and in order, then update the mark.

        After any exception the content of the disk is unknown, and the process must end.
        """
        if armed:
            failpoint("store.before-write")
        # Sweep first: it reads the engine, which does not contain this group yet.
        operations = self._sweep.operations(_sweep_share(group)) if self._sweep.due else []
        earlier: list[Iterable[Operation]] = []
        for admitted in group:
            self._encode(admitted, operations)
            if admitted.batch.long_bytes:
                earlier += operations, admitted.batch.long_effects
                operations = []
        head = group[-1].head
        operations.append((record.HEAD, record.encode_head(head)))
        operations += self._replace_marker(head.write_seq)
        self._engine.write(chain(*earlier, operations) if earlier else operations)
        self._mark.update(figures_of(self._meta, head))
        if armed:
            failpoint("store.after-write")

    def tidy(self) -> bool:
        """Delete a bounded number of obsolete records; False if there are none."""
        if armed:
            failpoint("store.before-sweep")
        operations = self._sweep.operations(self._sweep.records_max)
        if operations:
            self._engine.write(operations)
        return bool(operations)

    def take_compaction_range(self) -> tuple[bytes, bytes] | None:
        """A range of deleted records that is worth a compaction; None if there is none. Returns
        each range once."""
        if armed:
            failpoint("store.before-compaction")
        return self._sweep.take_compaction_range()

    def compact(self, lo: bytes, hi: bytes) -> None:
        """Compact a range from `take_compaction_range`. Slow. Other threads may use the engine
        meanwhile. On a low disk, the range is left to LevelDB's own compactions."""
        with suppress(NoRoom):
            self._engine.compact(lo, hi)

    def _replace_marker(self, write_seq: int) -> list[Operation]:
        """Delete the marker of the previous group and write one for this group.

        The head record is overwritten by each group, so it does not show that an earlier group was
        lost. The marker that this group should have deleted shows it.
        """
        before, self._marker_seq = self._marker_seq, write_seq
        return [(record.marker_key(before), None), (record.marker_key(write_seq), _MARKER)]

    def _encode(self, admitted: QueuedBatch, operations: list[Operation]) -> None:
        batch = admitted.batch
        if batch.entries:
            operations += encode_entries(batch.entries)
        if admitted.replaced_last > admitted.head.last.index:
            operations += _deleted(admitted.head.last.index + 1, admitted.replaced_last + 1)
        operations += batch.effects
        if batch.applied is not None:
            self._encode_applied(batch.applied, batch.digest, batch.conf, operations)
        if batch.compact_to is not None:
            operations.append(self._sweep.raise_floor(batch.compact_to))
        if batch.install is not None:
            self._encode_install(batch.install, operations)
        if batch.discard is not None:
            check(batch.discard != self._generation, "the current generation was discarded")
            self._sweep.add_generation(batch.discard)

    def _encode_applied(
        self, applied: Position, digest: bytes, conf: bytes | None, operations: list[Operation]
    ) -> None:
        operations.append((record.APPLIED, record.encode_applied(applied, digest)))
        if conf is not None:
            operations.append((record.CONF, record.encode_conf(applied.index, conf)))

    def _encode_install(self, install: Install, operations: list[Operation]) -> None:
        """Make the installed snapshot current.

        Entries up to the snapshot are swept later, and entries after it were just deleted. The
        replaced state stays for now, because readers may still use it.
        """
        self._encode_applied(install.position, install.digest, install.conf, operations)
        operations.append(self._sweep.raise_floor(install.position))
        operations.append((record.GENERATION, record.encode_generation(install.generation)))
        self._generation = install.generation


def figures_of(meta: Meta, head: Head) -> MarkFigures:
    """The content of the mark once `head` is on disk."""
    hard, last = head.hard_state, head.last
    return MarkFigures(
        meta.uuid, meta.member_id, head.write_seq, hard.term, hard.vote, last.index, last.term
    )


def _effects_size(batch: Batch) -> int:
    """Approximate payload bytes, for the queue's limit. Keys and headers are not counted, to save
    time."""
    size = 0
    for _, value in batch.effects:
        if value:
            size += len(value)
    return size


def encode_entries(entries: Sequence[StoredEntry]) -> list[Operation]:
    """The records that `record.decode_entry` reads. The loop calls no Python function, because the
    writer thread spends most of its Python time here."""
    key, body_of, crc_of = record.ENTRY_KEY.pack, record.ENTRY_HEADER.pack, record.CRC.pack
    prefix = record.ENTRY
    operations: list[Operation] = []
    for entry in entries:
        index = entry.index
        body = body_of(entry.term, entry.kind) + entry.data
        operations.append((key(prefix, index), crc_of(crc32(body, index & 0xFFFFFFFF)) + body))
    return operations


def _deleted(lo: int, hi: int) -> list[Operation]:
    return [(record.entry_key(index), None) for index in range(lo, hi)]


def _sweep_share(group: Sequence[QueuedBatch]) -> int:
    """More deletions than new entries, so that sweeping keeps up with a constant load."""
    return 64 + 2 * sum([len(admitted.batch.entries) for admitted in group])
