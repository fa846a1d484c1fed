"""Reads LevelDB's list of its tables, and estimates the disk space of a compaction from it.

LevelDB compacts in *steps*. A step merges tables of one level with those that they overlap on the
next level. It deletes them only when all new tables are complete.

Source: LevelDB db/version_set.cc (DebugString, CompactRange, SetupOtherInputs, ShouldStopBefore).
"""

import os
import re
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

_LEVEL: Final = re.compile(rb"^--- level \d+ ---$", re.MULTILINE)
_TABLE: Final = re.compile(rb"^ (\d+):(\d+)\['(.*)' @ \d+ : \d+\]$", re.MULTILINE)
"""A table: its number, its size, its first key, `_BETWEEN`, and its last key."""
_BETWEEN: Final = re.compile(rb"' @ \d+ : \d+ \.\. '")
_ESCAPED: Final = re.compile(rb"\\x([0-9a-f]{2})")
_UPPER_LEVELS: Final = 2
"""One step may merge the write buffer and these levels completely."""
_OVERLAPPED_TABLES: Final = 12
"""LevelDB ends a new table when it overlaps ten tables of the next level. Two more are at its
ends."""
_PART_TABLES: Final = 4
_RANDOM_BYTES: Final = 16


class Table(NamedTuple):
    """One file of the database."""

    level: int
    number: int
    size_bytes: int
    keys: bytes
    """The first and the last key, as LevelDB prints them."""

    def ends(self) -> set[bytes]:
        """The first and the last key, and maybe others. LevelDB does not escape all bytes, so a
        line can be read in several ways."""
        cuts = _BETWEEN.finditer(self.keys)
        ends = {end for cut in cuts for end in (self.keys[: cut.start()], self.keys[cut.end() :])}
        return ends | {_ESCAPED.sub(_unescaped, end) for end in ends}


def parse_tables(listed: bytes) -> list[Table]:
    """Parse the property `leveldb.sstables`."""
    return [
        Table(level, int(number), int(size), keys)
        for level, lines in enumerate(_LEVEL.split(listed)[1:])
        for number, size, keys in _TABLE.findall(lines)
    ]


def step_bytes(
    tables: Sequence[Table], unsettled_bytes: int, table_bytes: int, kept: Callable[[int], int]
) -> int:
    """The most that one step of a compaction writes.

    The upper levels count in full, because their deletions have to be passed down. From the lower
    levels, a step copies only the records that stay, and one table of deletions.

    Args:
        unsettled_bytes: the size of the write buffer.
        table_bytes: the size at which LevelDB begins another table.
        kept: returns the size of all records that stay, but at most its argument.
    """
    upper = sum(table.size_bytes for table in tables if table.level < _UPPER_LEVELS)
    lower = min(sum(table.size_bytes for table in tables) - upper, _OVERLAPPED_TABLES * table_bytes)
    return unsettled_bytes + upper + min(lower, kept(lower) + table_bytes)


def parts_of(tables: Sequence[Table], lo: bytes, hi: bytes) -> list[tuple[bytes, bytes]]:
    """Split a range into parts of a few tables. An empty `hi` means "to the end"."""
    ends = sorted(min(table.ends()) for table in tables)
    inside = [end for end in ends if lo < end and (not hi or end < hi)]
    cuts = inside[_PART_TABLES::_PART_TABLES]
    return list(zip([lo, *cuts], [*cuts, hi], strict=True))


def unused_keys(tables: Sequence[Table], lo: bytes, hi: bytes) -> list[bytes]:
    """Sorted keys that no record has, within each table that overlaps a range. Zeros put them right
    behind the ends of a table, and random bytes make them differ from all keys of users."""
    suffix = bytes(_RANDOM_BYTES) + os.urandom(_RANDOM_BYTES)
    overlapping = [ends for ends in map(Table.ends, tables) if min(ends) < hi and lo <= max(ends)]
    return sorted({max(lo, end) + suffix for ends in overlapping for end in ends if end < hi})


def _unescaped(found: re.Match[bytes]) -> bytes:
    return bytes.fromhex(found[1].decode())
