"""The state machine's view of its records: those on disk, overlaid by changes not yet durable.

These changes, the puts and deletes of applied entries, are called *effects*. They pass three steps:

    stage(operations)      visible to the next get or scan
    seal(write_seq)        returns the operations for the batch with this number
    retire(durable_seq)    batches up to this number are on disk, so their effects are dropped here

A read looks in a dict of the newest values first, then in the engine. A key leaves the dict only
after its newest value is durable, so the dict hides older values in the engine.

Records that were read are cached: a key is read before it changes, and most keys that change do so
often.

Scans need the staged keys in order. They are sorted only when a scan comes, and then only the new
ones are inserted. Retired keys stay in that order until they outnumber the others.

State records have the prefix `s` and a generation byte, which users of the view do not see. A
snapshot install builds the next generation beside the current one (see `store.installer`).

Used only by the loop's thread.
"""

from bisect import bisect_left, insort
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence, Set
from operator import gt, lt
from typing import Self

from conclave.chunks import Chunk, chunks
from conclave.failpoint import armed, failpoint
from conclave.store import record
from conclave.store.engine import ChunkReader, Engine, EngineSnapshot, Operation
from conclave.store.errors import check
from conclave.store.record import Position

_NOT_STAGED = bytes(bytearray(b"not staged"))
"""Compared by identity, so that no stored value can equal it."""

_DEAD_NAMES_MAX = 1024
"""Retired keys that `_order` may hold, in addition to one for each key of `_latest`."""
SCAN_KEYS = 16
"""Fewer keys are looked up faster than a scan begins."""
READ_RECORDS_MAX = 16_384
READ_BYTES_MAX = 1024
"""Limits of the read cache: number of records, and size of one record. 16 MiB in total."""


class StateView:
    """A `store.engine.Reader` over the current generation and all staged effects."""

    def __init__(self, engine: Engine, generation: int) -> None:
        self._engine = engine
        self._latest: dict[bytes, bytes | None] = {}
        """The newest value of each key with an effect that is not durable; None = deleted."""
        self._read: dict[bytes, bytes | None] = {}
        """Cache of the engine's records; None = absent."""
        self._staged: dict[bytes, bytes | None] = {}
        """The effects since the last `seal`."""
        self._sealed: deque[tuple[int, dict[bytes, bytes | None]]] = deque()
        """The effects of each batch that is not retired, with its number, oldest first."""
        # Invariant: every key of _latest is in _order or in _arrived; _names is the set of _order.
        self._order: list[bytes] = []
        self._names: set[bytes] = set()
        self._arrived: list[Operation] = []
        self._records: ChunkReader
        self._frozen: KeptState | None
        self._use_generation(generation)

    @property
    def generation(self) -> int:
        """The generation of reads and sealed operations."""
        return self._generation

    @property
    def staged_records(self) -> int:
        """Number of records that differ from the engine's; 0 if all effects are durable."""
        return len(self._latest)

    @property
    def unsealed(self) -> bool:
        """Whether effects were staged since the last `seal`."""
        return bool(self._staged)

    def get(self, key: bytes) -> bytes | None:
        """The newest value of `key`, durable or not."""
        value = self._latest.get(key, _NOT_STAGED)
        if value is _NOT_STAGED:
            value = self._read.get(key, _NOT_STAGED)
            if value is _NOT_STAGED:
                value = self._records.get(key)
                self._cache_record(key, value)
        return value

    def get_all(self, keys: list[bytes]) -> Iterator[bytes | None]:
        """Yield `get` of each key. Nothing may be staged or retired meanwhile.

        Neighbours come from one scan, which costs a fraction of their lookups. Both ends must
        exist, because a scan passes over any number of deleted records.
        """
        if len(keys) < SCAN_KEYS:
            yield from map(self.get, keys)
            return
        records, latest, done = self._records, self._latest, 0
        if keys == sorted(keys) and records.get(keys[0]) and records.get(keys[-1]):
            scanned = records.scan(keys[0], keys[-1] + b"\0")
            for key, (found, value) in zip(keys, scanned, strict=False):
                if found != key:
                    break
                yield latest.get(key, value)
                done += 1
        stored = iter(records.get_all([key for key in keys[done:] if key not in latest]))
        for key in keys[done:]:
            yield latest[key] if key in latest else next(stored)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Records in `[lo, hi)` as of this call. Effects staged later are not included."""
        records = self._records.scan(lo, hi, reverse=reverse)
        if not self._latest:
            return records
        return _patched(records, self._patch(lo, hi), reverse)

    def chunks(self, lo: bytes, hi: bytes) -> Iterator[Chunk]:
        """The records of `scan`, in chunks."""
        if self._latest and self._patch(lo, hi):
            return chunks(self.scan(lo, hi))
        return self._records.chunks(lo, hi)

    def stage(self, operations: Sequence[Operation]) -> None:
        """Make effects visible. For equal keys, the later operation wins."""
        effects = dict(operations)
        self._latest.update(effects)
        if self._staged:
            self._staged.update(effects)
        else:
            self._staged = effects
        self._arrived.extend(operations)

    def seal(self, write_seq: int) -> list[Operation]:
        """Return all staged effects as operations with full keys, for the batch `write_seq`.

        Take `write_seq` from `Writer.next_seq` and submit the batch before any other.
        """
        if armed:
            failpoint("apply.before-effects")
        staged = self._staged
        if not staged:
            return []
        check(not self._sealed or self._sealed[-1][0] < write_seq, "sealed out of order", write_seq)
        self._sealed.append((write_seq, staged))
        self._staged = {}
        prefix = self._prefix
        return [(prefix + key, value) for key, value in staged.items()]

    def freeze(self) -> None:
        """Show the records of this moment until `adopt`, whatever is written meanwhile. Nothing may
        be staged until then."""
        self._records = self._frozen = self.kept()

    def with_full_keys(self, operations: Iterable[Operation]) -> Iterator[Operation]:
        """Return effects that were not staged as operations for a batch."""
        prefix = self._prefix
        return ((prefix + key, value) for key, value in operations)

    def retire(self, durable_seq: int) -> None:
        """Drop the effects of batches up to `durable_seq`. Reads find them in the engine now."""
        sealed = self._sealed
        while sealed and sealed[0][0] <= durable_seq:
            _, effects = sealed.popleft()
            if sealed or self._staged:
                gone = effects.keys() - self._staged.keys()
                for _, newer in sealed:
                    gone -= newer.keys()
                self._refresh_cache(gone)
                for key in gone:
                    del self._latest[key]
            else:  # all effects, possibly a hundred thousand
                self._refresh_cache(self._latest.keys())
                self._latest.clear()
        self._drop_dead_names()

    def adopt(self, generation: int) -> None:
        """Show an installed snapshot or `Batch.long_effects`, once their batch is durable."""
        check(not self._latest, "effects of the replaced state are not durable yet")
        self._use_generation(generation)

    def kept(self) -> "KeptState":
        """The records of this moment, durable or not. They use disk space until the last reference
        to them is gone."""
        if self._frozen is not None:
            return self._frozen
        if self._arrived:
            self._sort_arrived()
        snapshot = self._engine.snapshot()
        return KeptState(snapshot, self._prefix, dict(self._latest), list(self._order))

    def read_snapshot(self) -> "StateSnapshot":
        """The *durable* state at one instant, for sending it to another member."""
        return StateSnapshot(self._engine.snapshot())

    def _refresh_cache(self, durable: Set[bytes]) -> None:
        """Update cached records whose newest value has become durable."""
        for key in durable & self._read.keys():
            del self._read[key]
            self._cache_record(key, self._latest[key])

    def _cache_record(self, key: bytes, value: bytes | None) -> None:
        """Cache a record of the engine. A full cache is emptied, because counting uses would cost
        more than reading the frequent records again."""
        if len(key) + len(value or b"") > READ_BYTES_MAX:
            return
        if len(self._read) >= READ_RECORDS_MAX:
            self._read.clear()
        self._read[key] = value

    def _use_generation(self, generation: int) -> None:
        self._read.clear()
        self._generation = generation
        self._prefix = record.state_prefix(generation)
        self._records = self._engine.prefixed(self._prefix)
        self._frozen = None

    def _patch(self, lo: bytes, hi: bytes) -> list[Operation]:
        """Staged operations in `[lo, hi)` in key order, including deletions."""
        if self._arrived:
            self._sort_arrived()
        return _between(self._order, self._latest, lo, hi)

    def _sort_arrived(self) -> None:
        fresh = {key for key, _ in self._arrived}.difference(self._names)
        self._arrived.clear()
        self._names |= fresh
        if len(fresh) * 8 < len(self._order):
            for key in fresh:
                insort(self._order, key)
        else:
            self._order.extend(fresh)
            self._order.sort()

    def _drop_dead_names(self) -> None:
        latest = self._latest
        if len(self._order) + len(self._arrived) > 2 * len(latest) + _DEAD_NAMES_MAX or not latest:
            self._order.clear()
            self._names.clear()
            self._arrived = list(latest.items())


class KeptState:
    """The state records of one moment: an engine snapshot, and what was not durable then."""

    def __init__(
        self,
        snapshot: EngineSnapshot,
        prefix: bytes,
        latest: dict[bytes, bytes | None],
        order: list[bytes],
    ) -> None:
        """`latest` replaces records of the snapshot; `order` has all of its keys, sorted."""
        self._snapshot = snapshot
        self._prefix = prefix
        self._latest = latest
        self._order = order

    def get(self, key: bytes) -> bytes | None:
        value = self._latest.get(key, _NOT_STAGED)
        return self._snapshot.get(self._prefix + key) if value is _NOT_STAGED else value

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        prefix = self._prefix
        skip = len(prefix)
        stop = prefix + hi if hi else record.after_prefix(prefix)
        found = self._snapshot.scan(prefix + lo, stop, reverse=reverse)
        records = ((key[skip:], value) for key, value in found)
        return _patched(records, _between(self._order, self._latest, lo, hi), reverse)

    def get_all(self, keys: list[bytes]) -> list[bytes | None]:
        return list(map(self.get, keys))

    def chunks(self, lo: bytes, hi: bytes) -> Iterator[Chunk]:
        return chunks(self.scan(lo, hi))


def _between(
    order: list[bytes], latest: dict[bytes, bytes | None], lo: bytes, hi: bytes
) -> list[Operation]:
    """The operations in `[lo, hi)` in key order."""
    start = bisect_left(order, lo)
    stop = bisect_left(order, hi, start) if hi else len(order)
    return [(key, latest[key]) for key in order[start:stop] if key in latest]


def _patched(
    records: Iterator[tuple[bytes, bytes]], patch: list[Operation], reverse: bool
) -> Iterator[tuple[bytes, bytes]]:
    """The records after the operations of `patch`."""
    if not patch:
        return records
    if reverse:
        patch.reverse()
    return _merge(records, patch, gt if reverse else lt)


def _merge(
    records: Iterator[tuple[bytes, bytes]],
    patch: list[Operation],
    before: Callable[[bytes, bytes], bool],
) -> Iterator[tuple[bytes, bytes]]:
    """Merge two inputs in the order of `before`. For equal keys, the patch wins."""
    record = next(records, None)
    for key, value in patch:
        while record is not None and before(record[0], key):
            yield record
            record = next(records, None)
        if record is not None and record[0] == key:
            record = next(records, None)
        if value is not None:
            yield key, value
    if record is not None:
        yield record
        yield from records


class StateSnapshot:
    """The state records of one generation and their position in the log.

    Both come from one engine snapshot and were written by one atomic batch, so they always match.
    Uses disk space until it is closed.
    """

    def __init__(self, snapshot: EngineSnapshot) -> None:
        self._snapshot = snapshot
        # Not the view's generation: an install may be durable before the view has adopted it.
        generation = record.decode_generation(self._require_record(record.GENERATION))
        self._prefix = record.state_prefix(generation)
        self.position, self.digest = record.decode_applied(self._require_record(record.APPLIED))
        self.conf_index, self.conf = record.decode_conf(self._require_record(record.CONF))

    position: Position
    digest: bytes
    conf_index: int
    conf: bytes

    def _require_record(self, key: bytes) -> bytes:
        value = self._snapshot.get(key)
        check(value is not None, "a database without its own records", key)
        return value or b""

    def get(self, key: bytes) -> bytes | None:
        return self._snapshot.get(self._prefix + key)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        prefix = self._prefix
        skip = len(prefix)
        stop = prefix + hi if hi else record.after_prefix(prefix)
        records = self._snapshot.scan(prefix + lo, stop, reverse=reverse)
        return ((key[skip:], value) for key, value in records)

    def chunk(self, lo: bytes, bytes_max: int) -> tuple[list[tuple[bytes, bytes]], bytes | None]:
        """Records from `lo` on, about `bytes_max` of them but at least one, and the key to continue
        at.

        The key is None if nothing is left. Continuing from any returned key is allowed.
        """
        records: list[tuple[bytes, bytes]] = []
        room, prefix, skip = bytes_max, self._prefix, len(self._prefix)
        for full_key, value in self._snapshot.scan(prefix + lo, record.after_prefix(prefix)):
            key = full_key[skip:]
            if room <= 0:
                return records, key
            records.append((key, value))
            room -= len(key) + len(value)
        return records, None

    def close(self) -> None:
        """Release the engine snapshot. Idempotent."""
        self._snapshot.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
