"""Reads and writes histories as JSON lines: a schema line, then one record on each line.

Byte strings are in base64. A run may be killed, so the reader accepts a last line that was cut off.
All other errors are reported with their line number.
"""

from __future__ import annotations

import gzip
import zlib
from codecs import BOM_UTF8
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Final

import msgspec

from conclave.tools.check.errors import HistoryInvalid
from conclave.tools.check.history import (
    Baseline,
    HashReport,
    History,
    Operation,
    Record,
    WatchRecord,
)

SCHEMA: Final = "conclave/history.v1"


class _Header(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    schema: str


GZIP: Final = b"\x1f\x8b"
"""The first bytes of a compressed file."""
_ENCODER: Final = msgspec.json.Encoder()
_HEADER_DECODER: Final = msgspec.json.Decoder(_Header)
_DECODER: Final[msgspec.json.Decoder[Record]] = msgspec.json.Decoder(Record)


class HistoryWriter:
    """Appends records to a binary file. The caller closes the file."""

    def __init__(self, file: IO[bytes], *, new: bool = True) -> None:
        """Start a history, or continue an existing one if `new` is false."""
        self._file = file
        if new:
            self._file.write(_ENCODER.encode(_Header(SCHEMA)) + b"\n")

    def write(self, record: Record) -> None:
        """Append one record."""
        self._file.write(_ENCODER.encode(record) + b"\n")


def write_history(history: History, file: IO[bytes]) -> None:
    """Write a history to a binary file."""
    writer = HistoryWriter(file)
    for record in (history.baseline, *history.operations, *history.watches, *history.hashes):
        writer.write(record)
    file.flush()


def load_history(path: Path | str) -> History:
    """Read a history from a file, which may be compressed with gzip.

    Raises:
        OSError: the file cannot be read.
        HistoryInvalid: see `read_history`.
    """
    with open(path, "rb") as file:
        if file.peek(len(GZIP))[: len(GZIP)] != GZIP:
            return read_history(file)
        try:
            with gzip.open(file) as lines:
                return read_history(lines)
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise HistoryInvalid(f"the compressed file is corrupt: {error}") from error


def read_history(lines: Iterable[bytes]) -> History:
    """Read a history from lines with their line ends.

    Raises:
        HistoryInvalid: the lines are no history, or have an unknown version.
    """
    return collect(_records(iter(lines)))


def collect(records: Iterable[Record]) -> History:
    """Sort records by kind.

    Raises:
        HistoryInvalid: two operations have the same ID, or an outcome does not fit its response.
    """
    operations: dict[int, Operation] = {}
    watches: list[WatchRecord] = []
    hashes: list[HashReport] = []
    baseline = Baseline()
    for record in records:
        match record:
            case Operation():
                _validate(record, operations)
                operations[record.id] = record
            case HashReport():
                hashes.append(record)
            case Baseline():
                baseline = record
            case _:
                watches.append(record)
    return History(tuple(operations.values()), tuple(watches), tuple(hashes), baseline)


def _validate(operation: Operation, known: dict[int, Operation]) -> None:
    if operation.id in known:
        raise HistoryInvalid(f"duplicate operation ID {operation.id}")
    answered = operation.response is not None
    if answered != (operation.outcome == "ok") or (answered and operation.end_ns is None):
        raise HistoryInvalid(f"operation {operation.id}: outcome and response do not match")
    if operation.end_ns is not None and operation.end_ns < operation.start_ns:
        raise HistoryInvalid(f"operation {operation.id} ends before it starts")


def _records(lines: Iterator[bytes]) -> Iterator[Record]:
    try:
        header = _HEADER_DECODER.decode(next(lines, b"").removeprefix(BOM_UTF8))
    except msgspec.MsgspecError as error:
        raise HistoryInvalid(f"invalid history file: {error}", 1) from None
    if header.schema != SCHEMA:
        raise HistoryInvalid(f"unsupported schema {header.schema!r}, expected {SCHEMA!r}", 1)
    for number, line in enumerate(lines, start=2):
        if not line.endswith(b"\n"):
            return  # the writer was killed in its last line
        try:
            yield _DECODER.decode(line)
        except msgspec.MsgspecError as error:
            raise HistoryInvalid(str(error), number) from None
