"""A simulated disk under the product's own store, with crashes, power loss and damage.

The process can be made to end at each stage of a group of writes:

    before_write   nothing is written
    before_sync    the writes are in the page cache: a kill keeps them, a power loss may not
    before_mark    the writes are synced, but the mark is not updated
    in_mark        the mark is half written
    before_send    the mark is updated, but nothing was acknowledged

A kill keeps everything that was written. A power loss keeps all synced writes, and a prefix of each
write-ahead log: LevelDB may start a new log before the old one is synced, so newer writes can
survive older ones. The mark is synced only when it is created, so an older version may return.
Damage is what an intact disk never does: synced writes are lost, or a record is unreadable.

Otherwise, LevelDB's files are not simulated: tables are always complete, and writes are atomic.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import NoReturn, Self

from conclave.store import record
from conclave.store.config import StoreConfig
from conclave.store.engine import Operation
from conclave.store.errors import Damaged, DiskFailed
from conclave.store.mark import Mark, MarkFigures
from tests.simulator.disk_fault import (
    CRASH_MARKS,
    KINDS,
    DamagedSnapshot,
    Fault,
    MachineDied,
    ReadFailed,
    WriteFailed,
    kinds_of,
    readable,
)
from tests.support.memory.engine import MemoryEngine, MemoryEngineFailed, MemoryMark, MemorySnapshot

WRITES_REMEMBERED = 32
"""Number of writes that can be undone."""
MARKS_REMEMBERED = 16
WRITES_PER_LOG = 8
"""Number of writes per write-ahead log."""


@dataclass
class Written:
    """A write, with the data to undo it."""

    number: int
    log: int
    operations: Sequence[Operation]
    before: list[Operation]
    """The replaced records, in the order of writing."""

    @property
    def write_seq(self) -> int:
        """The newest batch in the write, or 0."""
        heads = [value for key, value in self.operations if key == record.HEAD and value]
        return record.decode_head(heads[-1]).write_seq if heads else 0


class SimulatedDisk(MemoryEngine):
    """The disk of one member, over all its restarts."""

    failures = (MemoryEngineFailed,)

    def __init__(
        self,
        rng: Random,
        hit: Callable[[str], None] = lambda mark: None,
        *,
        syncs: bool = True,
    ) -> None:
        """`hit` counts what happened. With `syncs=False`, the disk ignores syncs."""
        super().__init__()
        self.rng = rng
        self.faults: list[Fault] = []
        """Faults that wait for a write, the oldest first."""
        self.full = False
        """Writing and opening the database fail."""
        self.stalled = False
        """Writes are accepted but never complete."""
        self.latency = (0.0, 0.0)
        """Range of the seconds that a group of writes takes."""
        self.acknowledged = 0
        """The newest batch that may have been acknowledged."""
        self.must_refuse = ""
        """Damage that the next start must detect."""
        self.damaged = ""
        """Damage that a reader will detect."""
        self.found = False
        """Whether a reader has detected it."""
        self._hit = hit
        self._syncs = syncs
        self.failed = False
        """The process has ended in a write, so no other write may follow."""
        self._kinds: tuple[str, ...] = ("any",)
        """Kinds of the last write. Updated only while a fault waits."""
        self._number = 0
        self._synced_number = 0
        self._writes: deque[Written] = deque()
        self._unreadable: set[bytes] = set()
        self._mark_past: deque[bytes] = deque(maxlen=MARKS_REMEMBERED)
        self._identity = rng.randbytes(16)

    # The files.

    def open_mark(self) -> Mark:
        """Open the mark, as a new process does first."""
        self.failed = False
        self._kinds = ("any",)
        if self.mark_slots is None:
            raise FileNotFoundError
        return _SimulatedMark(self, self.mark_slots)

    def create_mark(self, member_id: int) -> Mark:
        self.mark_slots = MemoryMark.blank(self._identity, member_id)
        self.mark_synced()
        return _SimulatedMark(self, self.mark_slots)

    def open_engine(self, config: StoreConfig) -> Self:
        if self.full:
            raise DiskFailed("no space left on device")
        self._synced_number = self._number  # LevelDB converts its log to a synced table
        return super().open_engine(config)

    def create_engine(self, config: StoreConfig, records: Sequence[Operation]) -> Self:
        self._writes.clear()
        self._unreadable.clear()
        self.must_refuse = self.damaged = ""
        return super().create_engine(config, records)

    @contextmanager
    def copy_of(self, donor: SimulatedDisk, config: StoreConfig) -> Iterator[Self]:
        """Like `store.live_copy.copied`. The copy has the donor's writes that are not synced and
        its damage, and only a part of its log."""
        records = [
            (key, value)
            for key, value in sorted(donor._values.items())
            if key[:1] != record.ENTRY or self.rng.random() < 0.5
        ]
        cut = self.rng.randrange(len(records))
        self.create_engine(config, records[:cut])
        self.write(records[cut:])
        self._unreadable.update(donor._unreadable)
        try:
            yield self
        except ReadFailed as error:
            self.found = False
            raise Damaged(str(error)) from error
        self._writes.clear()  # `lose` must not split the copy

    # The engine.

    def get(self, key: bytes) -> bytes | None:
        if self._unreadable and key in self._unreadable:
            self._fail_read()
        return super().get(key)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        found = super().scan(lo, hi, reverse=reverse)
        return readable(found, self._unreadable, self._fail_read) if self._unreadable else found

    def snapshot(self) -> MemorySnapshot:
        if self._unreadable:
            values, unreadable = self._values.copy(), self._unreadable.copy()
            return DamagedSnapshot(self._order.copy(), values, unreadable, self._fail_read)
        return super().snapshot()

    def write(self, operations: Iterable[Operation]) -> None:
        assert not self.failed, "a write after one that failed"
        batch = list(operations)
        if self.faults:
            self._kinds = kinds_of(batch, self._values)
            self._pass("before_write")
        if self.full:
            self._refuse("no space left on device")
        self._number += 1
        written = Written(self._number, self._number // WRITES_PER_LOG, batch, [])
        self._redo(written)
        self._writes.append(written)
        self._pass("before_sync")
        if self._syncs:
            self._synced_number = self._number
        if len(self._writes) > WRITES_REMEMBERED and self._writes[0].number <= self._synced_number:
            self._writes.popleft()

    @property
    def synced(self) -> bool:
        """Whether a power loss would lose nothing."""
        return self._synced_number == self._number

    @property
    def known(self) -> int:
        """The newest batch that the mark knows, or 0."""
        if self.mark_slots is None:
            return 0
        return MemoryMark(bytearray(self.mark_slots)).figures.write_seq

    # Power loss and damage.

    def power_loss(self) -> None:
        """Lose all writes that are not synced, except for a prefix of each write-ahead log."""
        unsynced = [written for written in self._writes if written.number > self._synced_number]
        by_log: dict[int, list[Written]] = {}
        for written in reversed(unsynced):
            self._undo(self._writes.pop())
            by_log.setdefault(written.log, []).insert(0, written)
        kept: list[Written] = []
        for log in sorted(by_log):
            kept += by_log[log][: self.rng.randint(0, len(by_log[log]))]
        self._restore(kept)
        if unsynced:
            self._hit("power_loss_kept_prefix" if kept else "power_loss_lost_all")
        self._synced_number = self._number
        self._set_back_mark()

    def lose(self, writes: int, kept: int = 0) -> bool:
        """Lose synced writes, but keep the `kept` newest of them. Returns False if nothing changed.

        Without kept writes, it is as if LevelDB's log was truncated, else as if one of two logs was
        lost. Nothing changes if the loss would be undetectable, because a power loss has reset the
        mark.
        """
        taken = [self._writes.pop() for _ in range(min(writes, len(self._writes)))]
        for written in taken:
            self._undo(written)
        taken.reverse()
        lost = taken[: max(0, len(taken) - kept)]
        self._restore(taken[len(lost) :])
        left, known = self._write_seq(), self.known
        gap = any(left > written.write_seq > 0 for written in lost)
        if not lost or not (gap or left < known or left >= self.acknowledged):
            for _ in taken[len(lost) :]:
                self._undo(self._writes.pop())
            self._restore(taken)
            return False
        self._mark_past.clear()  # no power loss may reset the mark now
        if gap or left < known:
            self.must_refuse = self.damaged = f"writes are lost: {left} is left of {known}"
        return True

    def damage(self, *, served: bool = False) -> str:
        """Damage one record and return its description, or "" if there is none. With `served`, it
        is a state record.

        A damaged state record fails LevelDB's checksum when it is read. Other records get a flipped
        bit, which their own checksum must reveal at the next start.
        """
        keys = [k for k in self._order if k[:1] == record.STATE] if served else self._order
        if not keys:
            return ""
        key = self.rng.choice(keys)
        what = f"record {key!r} is damaged"
        if key[:1] == record.STATE:
            self._unreadable.add(key)
        else:
            self._values[key] = self._flipped(self._values[key])
            if len(key) == 1 or self._is_live(key):
                self.must_refuse = what
        self.damaged = what
        self._writes.clear()  # no power loss may undo it
        self._synced_number = self._number
        return what

    def damage_mark(self) -> None:
        """Flip a bit of the mark. A start needs only the other slot."""
        if self.mark_slots is not None:
            self.mark_slots[:] = self._flipped(bytes(self.mark_slots))
            self.damaged = "a bit of the mark is flipped"

    def mend(self) -> None:
        """End all faults. Damage stays."""
        self.faults.clear()
        self.full = self.stalled = False
        self.latency = (0.0, 0.0)

    # The mark.

    def mark_written(self, figures: MarkFigures, write: Callable[[], None]) -> None:
        """Update the mark by `write`, with faults before, in and after it."""
        assert self.mark_slots is not None
        past = bytes(self.mark_slots)
        self._pass("before_mark")
        write()
        self._mark_past.append(past)
        if fault := self._due("in_mark"):
            cut = self.rng.randrange(len(past))
            self.mark_slots[:] = self.mark_slots[:cut] + past[cut:]
            self._strike(fault)
        self.acknowledged = figures.write_seq
        self._pass("before_send")

    def mark_synced(self) -> None:
        """The mark is synced, so no power loss can reset it to an older version."""
        self._mark_past.clear()

    def _set_back_mark(self) -> None:
        if self.mark_slots is not None and self._mark_past:
            newest = bytes(self.mark_slots)
            self.mark_slots[:] = self.rng.choice([*self._mark_past, newest])
            self._mark_past.clear()

    # Faults.

    def reach(self, stage: str) -> None:
        """Apply faults of a stage outside of writes."""
        self._kinds = ("any",)
        self._pass(stage)

    def _pass(self, stage: str) -> None:
        if self.faults and (fault := self._due(stage)):
            self._strike(fault)

    def _due(self, stage: str) -> Fault | None:
        for fault in self.faults:
            if fault.stage == stage and fault.kind in self._kinds:
                fault.skip -= 1
                if fault.skip < 0:
                    return fault
        return None

    def _strike(self, fault: Fault) -> None:
        self.faults.remove(fault)
        stage = fault.stage
        if fault.error:
            if stage == "before_sync" and self.rng.random() < 0.5:  # the kernel drops the pages
                self._undo(self._writes.pop())
            self._refuse(fault.error)
        self._hit(f"crash_{stage}")
        for kind in KINDS:
            if kind in self._kinds and kind in CRASH_MARKS:
                self._hit(CRASH_MARKS[kind])
        if fault.power:
            self.power_loss()
        self.failed = True
        raise MachineDied(f"{stage} of {' '.join(self._kinds)}{' by power' * fault.power}")

    def _fail_read(self) -> NoReturn:
        self._hit("damage_read")
        self.found = True
        raise ReadFailed

    def _refuse(self, error: str) -> NoReturn:
        self.failed = True
        self._hit("disk_error")
        raise WriteFailed(error)

    # Records.

    def _redo(self, written: Written) -> None:
        """Apply a write and remember the replaced records."""
        order, values = self._order, self._values
        before = written.before
        before.clear()
        for key, value in written.operations:
            old = values.get(key)
            before.append((key, old))
            if value is not None:
                if old is None:
                    insort(order, key)
                values[key] = value
            elif old is not None:
                del values[key]
                del order[bisect_left(order, key)]
        if self._unreadable:
            self._unreadable.difference_update([key for key, _ in written.operations])

    def _restore(self, writes: Iterable[Written]) -> None:
        for written in writes:
            self._redo(written)
            self._writes.append(written)

    def _undo(self, written: Written) -> None:
        before, written.before = written.before, []
        self._redo(Written(0, 0, before[::-1], []))

    def _flipped(self, content: bytes) -> bytes:
        flipped = bytearray(content)
        flipped[self.rng.randrange(len(content))] ^= 1 << self.rng.randrange(8)
        return bytes(flipped)

    def _write_seq(self) -> int:
        head = self._values.get(record.HEAD)
        return record.decode_head(head).write_seq if head is not None else 0

    def _is_live(self, key: bytes) -> bool:
        """Whether the log still has this entry."""
        floor = self._values.get(record.FLOOR)
        boundary = record.decode_floor(floor).boundary.index if floor is not None else 0
        return key[:1] == record.ENTRY and record.entry_index(key) > boundary


class _SimulatedMark(MemoryMark):
    """The product's mark on a disk with faults."""

    def __init__(self, disk: SimulatedDisk, slots: bytearray) -> None:
        super().__init__(slots)
        self._disk = disk

    def update(self, figures: MarkFigures) -> None:
        self._disk.mark_written(figures, partial(super().update, figures))

    def sync(self) -> None:
        self._disk.mark_synced()
