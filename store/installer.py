"""Replaces the whole state by a snapshot from another member, safe against a crash at every step.

A *generation* is one complete set of state records, below a key prefix of its own.

    add(records) …     written as a new generation, beside the current state
    finish(…)          one batch makes this generation current, begins the log after the
                       snapshot, and sets hard state and membership
    afterwards         the caller changes to the new state and discards the replaced generation
                       (`Batch.discard`), which is deleted in the background

A crash before `finish` is durable leaves the old state and log unchanged, and the next start
deletes the incomplete generation. A crash after it leaves the new state, and the next start deletes
the old one. The vote is part of the same batch, so an install never restores an old vote.

The caller adds chunks of at most a few hundred KiB, so that they do not delay other batches, and
pauses while `BatchWriter.has_room` is false.

Source: etcd's order for snapshots (save the state, then the marker, then drop the old log); Raft
§7.
"""

from collections.abc import Sequence

from conclave.failpoint import armed, failpoint
from conclave.store import record
from conclave.store.engine import Engine, Operation
from conclave.store.errors import InvariantViolated, check
from conclave.store.log import Batch, HardState, Install, Position
from conclave.store.writer import BatchWriter


class Installer:
    """One install. It ends with `finish` or `abandon`."""

    def __init__(self, engine: Engine, writer: BatchWriter) -> None:
        """Choose a generation without records that no queued batch writes to."""
        self._writer = writer
        self.generation = _empty_generation(engine, writer)
        self._prefix = record.state_prefix(self.generation)
        self._open = True
        self.digest = b""
        """Running hash of the entries that the new state covers. The caller sets it before
        `finish`."""

    def add(self, records: Sequence[Operation]) -> int:
        """Queue state records, with keys as in `StateSnapshot.scan`. Returns the batch number.

        Raises:
            QueueFull: nothing was queued. Add the same records again later.
        """
        if armed:
            failpoint("snapshot.before-save")
        check(self._open, "records for an install that has ended")
        prefix = self._prefix
        effects = [(prefix + key, value) for key, value in records]
        return self._writer.submit(Batch(effects=effects))

    def finish(self, position: Position, conf: bytes, hard_state: HardState) -> int:
        """Queue the change to the new state. Returns the number of its batch.

        Once that batch is durable, `StateView.adopt(self.generation)` shows the new state.
        `hard_state.commit` is at least `position.index`.

        Raises:
            QueueFull: nothing was queued. Try again later.
        """
        if armed:
            failpoint("snapshot.before-install")
        check(self._open, "an install was finished twice")
        install = Install(self.generation, position, conf, self.digest)
        number = self._writer.submit(Batch(hard_state=hard_state, install=install))
        self._open = False
        return number

    def abandon(self) -> None:
        """Give up the install and delete its records. No effect after `finish`.

        Raises:
            QueueFull: try again later. Otherwise the next start deletes the records.
        """
        if self._open:
            self._writer.submit(Batch(discard=self.generation))
            self._open = False


def _empty_generation(engine: Engine, writer: BatchWriter) -> int:
    for _ in range(record.GENERATIONS):
        generation = writer.claim_generation()
        prefix = record.state_prefix(generation)
        if next(engine.scan(prefix, record.after_prefix(prefix)), None) is None:
            return generation
    raise InvariantViolated("all generations of state records are in use")
