"""The writer thread: takes all waiting batches, syncs them as one group, and wakes the loop.

    loop thread                             writer thread
    submit(batch) ──► queue ──────────────► take all queued batches (group commit)
                                            one atomic, synced write
                                            note the batch number in `store.mark`
    take_durable() ◄── eventfd readable ◄── durable_seq, eventfd

A sync takes as long for one batch as for a hundred. Batches that arrive during one sync share the
next, so the disk determines the size of the groups.

Any exception on this thread ends the process at once (`store.fatal`). After a failed write or sync,
the content of the disk is unknown. A retry may "succeed" because the kernel has dropped the dirty
pages, and LevelDB would accept further writes that no restart finds. No batch of the failed group
is acknowledged.

When no batch waits, the thread deletes obsolete records in small steps (`store.sweep`). After a
longer pause, another thread compacts the deleted ranges, which can take seconds. LevelDB's own
stalls block only the writer thread; `depth` shows them.
"""

import contextlib
import os
import threading
from abc import ABC, abstractmethod
from bisect import bisect_left
from collections import deque
from collections.abc import Callable
from queue import Empty, SimpleQueue
from time import monotonic_ns

from msgspec import Struct as Record

from conclave import syscalls
from conclave.percentile import percentile
from conclave.store.commit import BatchValidator, Committer, QueuedBatch
from conclave.store.config import StoreConfig
from conclave.store.errors import check
from conclave.store.log import Batch

SYNC_BOUNDS_SECONDS = tuple(0.001 * 2**step for step in range(14))
"""Upper bounds of the histogram of write times, as in etcd's own metric."""


class SyncFigures(Record, frozen=True, gc=False):
    """Durations of the last few hundred group writes, including the sync, in microseconds."""

    count: int
    """Number of writes since the start, not only the recent ones."""
    p50_us: int
    p99_us: int
    buckets: tuple[int, ...] = (0,) * (len(SYNC_BOUNDS_SECONDS) + 1)
    """Histogram of all writes since the start. `buckets[i]` counts writes that took at most
    `SYNC_BOUNDS_SECONDS[i]` and more than the bound before. The last bucket has no upper bound."""
    sum_seconds: float = 0.0


class BatchWriter(ABC):
    """Takes batches from the loop and makes them durable in order."""

    def __init__(self, committer: Committer, validator: BatchValidator) -> None:
        self._committer = committer
        self._validator = validator
        self._syncs = _SyncTimes()
        self.has_room = validator.has_room
        """Whether `submit` accepts a batch now. Stays true until the next `submit`."""

    @abstractmethod
    def submit(self, batch: Batch) -> int:
        """Queue a batch and return its number. Batches become durable in this order.

        Raises:
            QueueFull: nothing was queued.
            InvariantViolated: the batch does not continue the log.
        """

    @abstractmethod
    def take_durable(self) -> int:
        """The highest batch number on disk."""

    @property
    def next_seq(self) -> int:
        """The number of the next submitted batch."""
        return self._validator.next_seq

    def depth(self) -> tuple[int, int]:
        """Number and bytes of the batches that are not durable yet."""
        return self._validator.depth()

    def sync_figures(self) -> SyncFigures:
        """Durations of recent writes."""
        return self._syncs.figures()

    @property
    def generation(self) -> int:
        """The generation of state records that is current once all submitted batches are
        written."""
        return self._validator.generation

    @property
    def state_bytes(self) -> int:
        """The bytes of state in all submitted batches."""
        return self._validator.state_bytes

    @property
    def state_share(self) -> float:
        """The share of state in all submitted bytes, from 0.0 to 1.0. The rest is log."""
        return self._validator.state_share

    def claim_generation(self) -> int:
        """Another generation, for an install. No queued batch writes to it."""
        return self._validator.claim_generation()


class Writer(BatchWriter):
    """Writes on a thread of its own. Call `close` on the submitting thread."""

    def __init__(
        self,
        committer: Committer,
        validator: BatchValidator,
        config: StoreConfig,
        die: Callable[[BaseException], None],
    ) -> None:
        """`die` ends the process. It is called on the writer thread with the exception.

        If it returns, the thread ends and no further batch becomes durable.
        """
        super().__init__(committer, validator)
        self._config = config
        self._die = die
        self._queue: SimpleQueue[QueuedBatch | None] = SimpleQueue()
        self._wake = syscalls.eventfd(0, syscalls.EFD_NONBLOCK | syscalls.EFD_CLOEXEC)
        self._groups_reported = 0
        """Number of groups that the writer thread has reported or is about to report."""
        self._groups_seen = 0
        """Number of reported groups that the loop has seen."""
        self._closed = False
        self._compactor: threading.Thread | None = None
        self._thread = threading.Thread(target=self._run, name="store-writer", daemon=True)
        self._thread.start()

    def submit(self, batch: Batch) -> int:
        check(not self._closed, "a batch for a closed writer")
        admitted = self._validator.admit(batch)
        self._queue.put(admitted)
        return admitted.head.write_seq

    def fileno(self) -> int:
        """An eventfd, readable if a batch became durable since the last `take_durable`."""
        return self._wake

    def take_durable(self) -> int:
        # This check costs less than an exception in each turn. The writer thread counts a group
        # before it writes the eventfd, so no signal is missed.
        if self._groups_seen != self._groups_reported:
            try:  # noqa: SIM105  `suppress` costs three calls in each write
                self._groups_seen += syscalls.eventfd_read(self._wake)
            except BlockingIOError:
                pass
        return self._validator.durable_seq

    @property
    def compacting(self) -> bool:
        """Whether a compaction runs on a thread of this writer. Do not close the engine
        meanwhile."""
        return self._compactor is not None and self._compactor.is_alive()

    def close(self) -> None:
        """Write the queued batches and end the thread. Idempotent. The engine stays open."""
        if self._closed:
            return
        self._closed = True
        self._queue.put(None)
        self._thread.join()
        os.close(self._wake)

    def _run(self) -> None:
        try:
            while (first := self._wait_for_batch()) is not None:
                if not self._write(first):
                    return
        except BaseException as error:
            self._die(error)

    def _wait_for_batch(self) -> QueuedBatch | None:
        """Wait for a batch, and sweep or compact meanwhile. None if the writer was closed."""
        while self._queue.empty() and self._committer.tidy():
            pass
        while True:
            try:
                return self._queue.get(timeout=self._config.compact_idle_seconds)
            except Empty:
                if not self._start_compaction():
                    return self._queue.get()

    def _start_compaction(self) -> bool:
        """Start the next compaction, unless one is running. False = nothing is left to compact."""
        if self.compacting:
            return True
        deleted = self._committer.take_compaction_range()
        if deleted is not None:
            self._compactor = threading.Thread(
                target=self._compact, args=deleted, name="store-compactor", daemon=True
            )
            with contextlib.suppress(RuntimeError):  # no thread available: skip this compaction
                self._compactor.start()
        return deleted is not None

    def _compact(self, lo: bytes, hi: bytes) -> None:
        try:
            self._committer.compact(lo, hi)
        except BaseException as error:
            self._die(error)

    def _write(self, first: QueuedBatch) -> bool:
        """Write `first` and further queued batches as one group; False if the writer was closed."""
        group, more = self._collect_group(first)
        started = monotonic_ns()
        self._committer.write(group)
        self._syncs.add(monotonic_ns() - started)
        last = group[-1]
        self._validator.durable_bytes = last.bytes_total
        self._validator.durable_seq = last.head.write_seq
        self._groups_reported += 1
        syscalls.eventfd_write(self._wake, 1)
        return more

    def _collect_group(self, first: QueuedBatch) -> tuple[list[QueuedBatch], bool]:
        group = [first]
        bytes_stop = first.bytes_total + self._config.group_bytes_max
        while group[-1].bytes_total < bytes_stop and not self._queue.empty():
            admitted = self._queue.get_nowait()  # only this thread takes from the queue
            if admitted is None:
                return group, False
            group.append(admitted)
        return group, True


class _SyncTimes:
    """A ring of recent write times. One thread adds, another one reads."""

    def __init__(self) -> None:
        self._ring: deque[int] = deque(maxlen=512)
        self._count = 0
        self._buckets = [0] * (len(SYNC_BOUNDS_SECONDS) + 1)
        self._sum_seconds = 0.0
        self._figures = SyncFigures(0, 0, 0)

    def add(self, nanoseconds: int) -> None:
        self._ring.append(nanoseconds)
        seconds = nanoseconds / 1e9
        self._sum_seconds += seconds
        self._buckets[bisect_left(SYNC_BOUNDS_SECONDS, seconds)] += 1
        self._count += 1  # last, so that `figures` sees the others when it sees this

    def figures(self) -> SyncFigures:
        count = self._count
        if count == self._figures.count:
            return self._figures
        times = sorted(self._ring.copy())  # one C call, so the other thread cannot append meanwhile
        p50, p99 = percentile(times, 0.5), percentile(times, 0.99)
        buckets = tuple(self._buckets)
        self._figures = SyncFigures(count, p50 // 1000, p99 // 1000, buckets, self._sum_seconds)
        return self._figures
