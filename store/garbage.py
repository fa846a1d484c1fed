"""Finds the parts of a database in which a rewrite would free space.

LevelDB does not count its *garbage*: deleted and overwritten records. It is the difference between
a part's size in tables and the size of its live records. Reading these takes a fifth of the time of
a rewrite, and writes nothing.

Source: LevelDB doc/table_format.md, table/block_builder.cc, table/filter_block.cc.
"""

import time
from itertools import chain
from typing import Final

from conclave.chunks import Chunk, chunks
from conclave.prefix import common_length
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

    A part is read until it has shown enough garbage. Reading needs the interpreter lock, so it is
    slow in a busy member. It ends when it has taken as long as a rewrite, and the remaining parts
    are returned unread.
    """
    deadline = time.monotonic() + _GRACE_SECONDS
    chosen: list[tuple[bytes, bytes]] = []
    is_late = False
    for lo, hi in parts:
        size = engine.size_of(lo, hi)
        deadline += size / _REWRITE_BYTES_PER_SECOND
        garbage_max = GARBAGE_FRACTION_MAX * max(size, _PART_BYTES_MIN)
        live = 0.0
        for chunk in () if is_late else chunks(engine.scan(lo, hi)):
            live += table_bytes(chunk, block_bytes)
            is_late = time.monotonic() > deadline
            if is_late or engine.size_of(lo, chunk[-1][0]) - live > garbage_max:
                break
        if size - live > garbage_max:
            continues = chosen and chosen[-1][1] == lo
            chosen.append((chosen.pop()[0] if continues else lo, hi))
    return chosen


def table_bytes(chunk: Chunk, block_bytes: int) -> float:
    """Estimate the size of sorted records in a table.

    A key lacks the bytes that it shares with the key before it, except the first of a block. The
    index has these bytes too. A block ends with the record that fills it.
    """
    count, size = len(chunk), sum(map(len, chain.from_iterable(chunk)))
    pairs = list(zip(chunk[::_SAMPLE_RECORDS], chunk[1::_SAMPLE_RECORDS], strict=False))
    lengths = (common_length((one[0], other[0])) for one, other in pairs)
    shared = sum(lengths) // max(1, len(pairs))
    stored = max(count, size + count * (_RECORD_OVERHEAD_BYTES - shared))
    blocks = count / (block_bytes * count // stored + 1)
    return stored + blocks * (_BLOCK_OVERHEAD_BYTES + 2 * shared)
