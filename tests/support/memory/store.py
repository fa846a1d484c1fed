"""A store in memory, without threads. Tests and the simulator decide when it writes."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass

from conclave.store.boot import BEGINNING, FirstContent, StoreParts, open_verified
from conclave.store.commit import BatchValidator, Committer, QueuedBatch
from conclave.store.config import StoreConfig
from conclave.store.donor import Donor
from conclave.store.engine import Engine, Ranges
from conclave.store.errors import check
from conclave.store.log import Batch
from conclave.store.overlay import StateView
from conclave.store.record import Position
from conclave.store.rewrite import Shortage, rewrite
from conclave.store.writer import BatchWriter
from tests.support.memory.engine import MemoryEngine


class SteppedWriter(BatchWriter):
    """A writer whose caller decides when, and how many, batches become durable.

    `step` runs the three steps of the writer thread: `take`, `write`, `acknowledge`. Between them,
    the caller may run the loop, or simulate a crash.
    """

    def __init__(self, committer: Committer, validator: BatchValidator) -> None:
        super().__init__(committer, validator)
        self._queue: deque[QueuedBatch] = deque()
        self._group: list[QueuedBatch] = []
        self._written = False

    def submit(self, batch: Batch) -> int:
        admitted = self._validator.admit(batch)
        self._queue.append(admitted)
        return admitted.head.write_seq

    @property
    def busy(self) -> bool:
        """Whether a group was taken and not yet acknowledged."""
        return bool(self._group)

    @property
    def written(self) -> bool:
        """Whether a group is on disk but not yet acknowledged."""
        return self._written

    def step(self, batches_max: int | None = None) -> bool:
        """Make up to `batches_max` queued batches durable as one group; False if nothing was
        queued.

        If a group was already taken, this completes that group only.
        """
        if not self._group and not self.take(batches_max):
            return False
        if not self._written:
            self.write()
        self.acknowledge()
        return True

    def take(self, batches_max: int | None = None) -> bool:
        """Choose the batches of the next group; False if nothing was queued."""
        check(not self._group, "took a group before the last one was acknowledged")
        count = len(self._queue) if batches_max is None else min(batches_max, len(self._queue))
        self._group = [self._queue.popleft() for _ in range(count)]
        return bool(self._group)

    def write(self) -> None:
        """Write the taken group. After an exception, the caller must simulate a crash."""
        self._committer.write(self._group)
        self._written = True

    def acknowledge(self) -> None:
        """Report the written group to the loop."""
        check(self._written, "acknowledged a group that was not written")
        self._validator.durable_bytes = self._group[-1].bytes_total
        self._validator.durable_seq = self._group[-1].head.write_seq
        self._group = []
        self._written = False

    def tidy(self) -> bool:
        """Run one step of the idle thread's work; False if there is none or a group is being
        written."""
        if self._group:
            return False
        if self._committer.tidy():
            return True
        deleted = self._committer.take_compaction_range()
        if deleted is not None:
            self._committer.compact(*deleted)
        return deleted is not None

    def take_durable(self) -> int:
        return self._validator.durable_seq


class ImmediateRewriter:
    """Runs a rewrite within `begin`, for tests and the simulator."""

    busy = False

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    def begin(self, ranges: Ranges = (), clean: Ranges = (), *, thorough: bool = True) -> Shortage:
        return rewrite(self._engine, ranges, clean, thorough=thorough)


@dataclass(frozen=True, slots=True)
class MemoryStore(StoreParts):
    """The parts of a store in memory, for tests and the simulator. The caller steps the writer."""

    engine: MemoryEngine
    writer: SteppedWriter
    rewriter: ImmediateRewriter


def open_memory_store(
    engine: MemoryEngine,
    cluster_id: int,
    member_id: int,
    config: StoreConfig,
    *,
    first_conf: bytes = b"",
    first_position: Position = BEGINNING,
    donor: Donor[MemoryEngine] | None = None,
) -> MemoryStore:
    """Open the content of `engine`, or create it. Opening it again simulates a restart.

    Raises:
        Quarantined: the data cannot be trusted, by the rules for a data directory.
    """
    first = FirstContent(first_conf, first_position, None, donor)
    trusted = open_verified(engine, cluster_id, member_id, config, first)
    image = trusted.image
    writer = SteppedWriter(trusted.committer(), BatchValidator(image, config))
    view = StateView(engine, image.generation)
    rewriter = ImmediateRewriter(engine)
    return MemoryStore(engine, trusted.mark, trusted.log, image, view, writer, rewriter)
