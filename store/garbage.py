"""Finds the parts of a database in which a rewrite would free space.

LevelDB does not count its *garbage*: deleted and overwritten records. It is the difference between
a part's size in tables and the size of its live records. Reading these takes a fifth of the time of
a rewrite, and writes nothing.

Source: LevelDB doc/table_format.md, table/block_builder.cc, table/filter_block.cc.
"""

import time
from collections.abc import Iterable, Iterator
from os.path import commonprefix
from typing import Final

from conclave.store.engine import Engine, Ranges

GARBAGE_FRACTION_MAX: Final = 0.05
"""A part may keep this much garbage. The estimate is at most 2 % too low."""
_PART_BYTES_MIN: Final = 8 << 20
"""A smaller part may have as much garbage as one of this size. Its rewrite would cost as much."""
_SAMPLE_RECORDS: Final = 64
"""One pair of keys in this many records shows how much of a key is stored."""
_RECORD_OVERHEAD_BYTES: Final = 13
"""A record's lengths, its sequence number, and its part of the filter."""
_BLOCK_OVERHEAD_BYTES: Final = 40
"""A block's trailer, and its entries in the index and the filter, without their key."""
_REWRITE_BYTES_PER_SECOND: Final = 50 << 20
_GRACE_SECONDS: Final = 0.25


def worth_rewriting(engine: Engine, parts: Ranges, block_bytes: int) -> Ranges:
    """Return the parts that have garbage, with neighbours joined. Recent writes must be in tables.

    Reading needs the interpreter lock, so it is slow in a busy member. It ends when it has taken as
    long as a rewrite, and the remaining parts are returned unread.
    """
    deadline = time.monotonic() + _GRACE_SECONDS
    chosen: list[tuple[bytes, bytes]] = []
    is_late = False
    for lo, hi in parts:
        size = engine.size_of(lo, hi)
        deadline += size / _REWRITE_BYTES_PER_SECOND
        garbage = float(size)
        for live in () if is_late else table_bytes(engine.scan(lo, hi), block_bytes):
            garbage -= live
            if is_late := time.monotonic() > deadline:
                break
        if garbage > GARBAGE_FRACTION_MAX * max(size, _PART_BYTES_MIN):
            continues = chosen and chosen[-1][1] == lo
            chosen.append((chosen.pop()[0] if continues else lo, hi))
    return chosen


def table_bytes(records: Iterable[tuple[bytes, bytes]], block_bytes: int) -> Iterator[float]:
    """Estimate the size of sorted records in a table. Yields the sizes of small groups of them."""
    count = size = shared = 0
    previous = b""
    for key, value in records:
        count += 1
        size += len(key) + len(value)
        if count == _SAMPLE_RECORDS:
            shared = len(commonprefix((previous, key)))  # noqa: RUF071  keys are not paths
            yield _group_bytes(count, size, shared, block_bytes)
            count = size = 0
        previous = key
    if count:
        yield _group_bytes(count, size, shared, block_bytes)


def _group_bytes(count: int, size: int, shared: int, block_bytes: int) -> float:
    """A key lacks the bytes that it shares with the key before it, except the first of a block. The
    index has these bytes too. A block ends with the record that fills it."""
    stored = max(count, size + count * (_RECORD_OVERHEAD_BYTES - shared))
    blocks = count / (block_bytes * count // stored + 1)
    return stored + blocks * (_BLOCK_OVERHEAD_BYTES + 2 * shared)
