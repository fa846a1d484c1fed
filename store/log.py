"""The durable log: the content of a batch, and how the log is read back.

A `Batch` contains everything that must become durable together: entries, hard state, the *effects*
of applied entries (their changes to the state) with the applied index, a new compaction boundary,
an installed snapshot. It is one atomic write, so no crash can separate an applied index from its
effects or a vote from its term. Batches are numbered; `write_seq` is such a number.

The log consists of the entries `first .. last`. `boundary` is the position before `first`: the last
compacted entry or the snapshot, whose term Raft still needs. Entries below `first` may still be on
disk until the writer deletes them. They are not read. `swept` is the first index that may still
exist.

    entries on disk   5  6  7 | 8  9  10  11      swept = 5, boundary = 7, first = 8, last = 11

`store.commit` writes batches. This module only reads.

Source: Raft §5.3 and §7. Log and state in one database: ADR 2.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

from msgspec import Struct

from conclave.store import record
from conclave.store.engine import Operation, Reader
from conclave.store.errors import Damaged, check
from conclave.store.record import HardState, LogEntry, Meta, Position

__all__ = [
    "Batch",
    "DurableLog",
    "HardState",
    "Install",
    "LogEntry",
    "LogImage",
    "Meta",
    "Position",
    "StoredEntry",
]


class StoredEntry(Protocol):
    """The fields of an entry that the log uses. `kind` fits in a byte, `data` is opaque."""

    @property
    def term(self) -> int: ...
    @property
    def index(self) -> int: ...
    @property
    def kind(self) -> int: ...
    @property
    def data(self) -> bytes: ...


class Install(Struct, frozen=True):
    """The last step of a snapshot install: makes the new set of state records, its generation,
    current."""

    generation: int
    position: Position
    conf: bytes
    digest: bytes = b""


class Batch(Struct, frozen=True):
    """Changes that become durable together, each of them optional. An empty batch is a barrier."""

    entries: Sequence[StoredEntry] = ()
    """Contiguous. They may replace the tail of the log: all entries from their first index on are
    deleted in the same write."""
    hard_state: HardState | None = None
    applied: Position | None = None
    effects: Sequence[Operation] = ()
    """Operations from `StateView.seal`. They require `applied`."""
    conf: bytes | None = None
    """The membership at `applied`, opaque to the store."""
    digest: bytes = b""
    """A running hash of the applied entries, stored with `applied` and opaque to the store."""
    compact_to: Position | None = None
    """Delete all entries up to and including this one."""
    install: Install | None = None
    """Replace log and state by a snapshot. Only a hard state may accompany it."""
    discard: int | None = None
    """A generation to delete, not the current one."""
    long_effects: Iterable[Operation] = ()
    """More effects, too many to be copied. Only the writer's thread iterates over them, once."""
    long_bytes: int = 0
    """The size of `long_effects` in bytes; 0 = there are none."""


class LogImage(Struct, frozen=True):
    """The verified content of the disk at start."""

    meta: Meta
    write_seq: int
    hard_state: HardState
    boundary: Position
    swept: int
    last: Position
    applied: Position
    digest: bytes
    conf_index: int
    conf: bytes
    generation: int
    tail: Sequence[LogEntry]
    """The newest entries, contiguous up to `last`, as many as fit in `tail_bytes_max`."""

    @property
    def first_index(self) -> int:
        """Index of the first entry in the log, or of the next one if the log is empty."""
        return self.boundary.index + 1


class DurableLog:
    """Reads the durable log of an engine. The loop caches entries that are not durable yet."""

    def __init__(self, engine: Reader) -> None:
        self._engine = engine

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[LogEntry]:
        """Entries `[lo, hi)`, up to `bytes_max` of data, but at least one.

        Raises:
            Damaged: an entry is missing or has a wrong checksum.
        """
        check(lo < hi, "an empty range of entries was requested", lo, hi)
        found: list[LogEntry] = []
        room = bytes_max
        for entry in self.read(lo, hi):
            room -= len(entry.data)
            if found and room < 0:
                return found
            found.append(entry)
        if len(found) != hi - lo:
            raise Damaged(f"entry {lo + len(found)} is missing from the log")
        return found

    def term(self, index: int) -> int:
        """Term of a durable entry.

        Raises:
            Damaged: the entry is missing or has a wrong checksum.
        """
        value = self._engine.get(record.entry_key(index))
        if value is None:
            raise Damaged(f"entry {index} is missing from the log")
        return record.decode_entry(index, value).term

    def read(self, lo: int, hi: int) -> Iterator[LogEntry]:
        """Entries from `lo` up to `hi` or the end of the log. A gap raises `Damaged`."""
        found = self._engine.scan(record.entry_key(lo), record.entry_key(hi))
        for index, (key, value) in enumerate(found, lo):
            if key != record.entry_key(index):
                raise Damaged(f"entry {index} is missing from the log")
            yield record.decode_entry(index, value)

    def load(self, tail_bytes_max: int) -> LogImage:
        """Read and verify the data that a start needs.

        Raises:
            Damaged: a record is missing, has a wrong checksum, or contradicts another one.
            FormatTooNew: a newer release wrote the data.
        """
        meta = record.decode_meta(self.require_record(record.META))
        head = record.decode_head(self.require_record(record.HEAD))
        floor = record.decode_floor(self.require_record(record.FLOOR))
        applied, digest = record.decode_applied(self.require_record(record.APPLIED))
        conf_index, conf = record.decode_conf(self.require_record(record.CONF))
        tail = self._verified_tail(floor.boundary, head.last, tail_bytes_max)
        image = LogImage(
            meta=meta,
            write_seq=head.write_seq,
            hard_state=head.hard_state,
            boundary=floor.boundary,
            swept=floor.swept,
            last=head.last,
            applied=applied,
            digest=digest,
            conf_index=conf_index,
            conf=conf,
            generation=record.decode_generation(self.require_record(record.GENERATION)),
            tail=tail,
        )
        _verify_relations(image)
        self.verify_marker(head.write_seq)
        return image

    def require_record(self, key: bytes) -> bytes:
        """The value of one of the store's own records. Raises `Damaged`."""
        value = self._engine.get(key)
        if value is None:
            raise Damaged(f"record {key!r} is missing")
        return value

    def verify_marker(self, write_seq: int) -> None:
        """Check that only the newest group has a marker; see `store.commit`.

        Databases written before markers existed have none.
        """
        for key, _ in self._engine.scan(
            record.GROUP_MARKER, record.after_prefix(record.GROUP_MARKER)
        ):
            held = record.entry_index(key)
            if held != write_seq:
                raise Damaged(f"the data after batch {held} is missing")

    def _verified_tail(
        self, boundary: Position, last: Position, bytes_max: int
    ) -> Sequence[LogEntry]:
        tail: deque[LogEntry] = deque()
        previous = boundary
        room = bytes_max
        if boundary.index == record.INDEX_MAX:
            raise Damaged("the log is compacted up to the highest possible index")
        for entry in self.read(boundary.index + 1, record.INDEX_MAX):
            if entry.term < previous.term:
                raise Damaged(f"entry {entry.index} has term {entry.term} after {previous.term}")
            previous = Position(entry.index, entry.term)
            tail.append(entry)
            room -= len(entry.data)
            while room < 0:
                room += len(tail.popleft().data)
        if previous != last:
            raise Damaged(f"the log ends at {previous} and not at {last}")
        return list(tail)


def _verify_relations(image: LogImage) -> None:
    """Check the order of the indices, which every write preserves."""
    commit = image.hard_state.commit
    if not image.boundary.index <= image.applied.index <= commit <= image.last.index:
        raise Damaged(
            f"boundary {image.boundary.index}, applied {image.applied.index}, commit {commit} and "
            f"last {image.last.index} are out of order"
        )
    if image.conf_index > image.applied.index:
        raise Damaged(f"membership of {image.conf_index} is ahead of applied {image.applied.index}")
    if image.hard_state.term < image.last.term:
        raise Damaged(f"term {image.hard_state.term} is behind the log's {image.last.term}")
