"""Cuts a scan into chunks, the unit of all work on a whole store.

A Python call for each record costs several times as much as reading the record. A chunk is handled
by a comprehension or `map`, one `join` and one checksum. It is limited in records and in bytes,
because large values may follow small ones.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from operator import itemgetter
from typing import Final

CHUNK_RECORDS: Final = 512
CHUNK_BYTES: Final = 256 << 10
"""Reading a chunk takes about 0.3 ms unless the disk is slow."""

Chunk = list[tuple[bytes, bytes]]
"""Keys with their values."""

key_of: Final = itemgetter(0)
value_of: Final = itemgetter(1)


def take_chunk(
    records: Iterator[tuple[bytes, bytes]],
    records_max: int = CHUNK_RECORDS,
    bytes_max: int = CHUNK_BYTES,
) -> Chunk:
    """Read the next records. The last one is that whose value fills the chunk. [] = the end."""
    chunk = []
    for record in islice(records, records_max):
        chunk.append(record)
        bytes_max -= len(record[1])
        if bytes_max <= 0:
            break
    return chunk


def is_full(chunk: Chunk, records_max: int = CHUNK_RECORDS) -> bool:
    """Whether a limit has ended the chunk. If not, its scan has no further records."""
    return len(chunk) == records_max or sum(map(len, map(value_of, chunk))) >= CHUNK_BYTES


def chunks(
    records: Iterable[tuple[bytes, bytes]],
    records_max: int = CHUNK_RECORDS,
    bytes_max: int = CHUNK_BYTES,
) -> Iterator[Chunk]:
    """Yield all records in chunks, none of them empty."""
    rest = iter(records)
    while chunk := take_chunk(rest, records_max, bytes_max):
        yield chunk
