"""Reads and writes a manifest: the file in which LevelDB lists the tables of a database.

Each record of a manifest is an *edit*, a sequence of fields. A field is a tag and its numbers and
texts. Numbers are varints, and a text follows its length.

Source: LevelDB db/version_edit.cc, db/version_set.cc (Recover).
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from io import BytesIO
from typing import Final, NamedTuple

from conclave.store.errors import Damaged
from conclave.store.log_format import CorruptRecord, file_with, read_records

_LOG_NUMBER, _COMPACT_POINTER, _DELETED_TABLE, _NEW_TABLE = 2, 5, 6, 7
_SHAPES: Final = {
    1: (0, 1),
    2: (1, 0),
    3: (1, 0),
    4: (1, 0),
    5: (1, 1),
    6: (2, 0),
    7: (3, 2),
    9: (1, 0),
}
"""For each tag, how many numbers and then how many texts follow it."""
_KEY_SUFFIX_BYTES: Final = 8
"""LevelDB appends a sequence number to each key."""


class ListedTable(NamedTuple):
    """A table, as a manifest lists it."""

    name: str
    first_key: bytes
    last_key: bytes
    encoded: bytes


@dataclass(slots=True)
class Manifest:
    """The result of all edits."""

    tables: list[ListedTable] = field(default_factory=list)
    first_log: int = 0
    """The number of the oldest write-ahead log whose records are in no table."""
    others: dict[int, bytes] = field(default_factory=dict)
    """The newest encoded field of each tag that is not about tables."""

    def encode(self) -> bytes:
        """The content of a manifest file."""
        return file_with(b"".join([*self.others.values(), *(t.encoded for t in self.tables)]))


def decode_manifest(content: bytes) -> Manifest:
    """Apply the edits of a manifest file. An incomplete last one does not count.

    Raises:
        Damaged: the content is not a valid manifest.
    """
    manifest = Manifest()
    tables: dict[tuple[int, int], ListedTable] = {}
    try:
        for edit, _ in read_records(BytesIO(content)):
            for tag, numbers, texts, encoded in _fields(edit):
                if tag == _NEW_TABLE:
                    level, number, _ = numbers
                    first, last = (key[:-_KEY_SUFFIX_BYTES] for key in texts)
                    tables[level, number] = ListedTable(f"{number:06}.ldb", first, last, encoded)
                elif tag == _DELETED_TABLE:
                    del tables[numbers[0], numbers[1]]
                elif tag != _COMPACT_POINTER:
                    manifest.others[tag] = encoded
                if tag == _LOG_NUMBER:
                    manifest.first_log = numbers[0]
    except (CorruptRecord, LookupError) as error:
        raise Damaged("the manifest is corrupt") from error
    if _LOG_NUMBER not in manifest.others:
        raise Damaged("the manifest is incomplete")
    manifest.tables = list(tables.values())
    return manifest


def _fields(edit: bytes) -> Iterator[tuple[int, list[int], list[bytes], bytes]]:
    """Yield the tag, the numbers, the texts and the encoding of each field."""
    stream = BytesIO(edit)
    while (start := stream.tell()) < len(edit):
        tag = _varint(stream)
        number_count, text_count = _SHAPES[tag]
        numbers = [_varint(stream) for _ in range(number_count)]
        texts = [stream.read(_varint(stream)) for _ in range(text_count)]
        yield tag, numbers, texts, edit[start : stream.tell()]


def _varint(stream: BytesIO) -> int:
    value = shift = 0
    while (byte := stream.read(1)[0]) & 0x80:
        value |= (byte & 0x7F) << shift
        shift += 7
    return value | byte << shift
