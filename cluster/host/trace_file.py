"""Writes and reads the trace of a service: `services/NAME/trace.jsonl`, one record on each line.

A record is written when its request has ended, so the file is not ordered by time. A slow request
is written twice: as `pending`, and with its outcome. A full file becomes `trace.1.jsonl`, and
replaces the one before.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from conclave.cluster.host.event import predecessor
from conclave.cluster.model.trace import DROPPED, Record

FILE_BYTES_MAX: Final = 16 << 20
"""About 60,000 records. A trace has at most two files."""
TRACE: Final = "trace.jsonl"
TOO_OLD: Final = f"earlier records: a trace keeps at most {2 * FILE_BYTES_MAX >> 20} MiB"

_encode_lines: Final = msgspec.json.Encoder().encode_lines
_decode: Final = msgspec.json.Decoder(Record).decode


def trace_path(data: Path, service: str) -> Path:
    """Return the path of a service's trace in the data directory of its cluster."""
    return data / "services" / service / TRACE


def append_records(path: Path, records: Iterable[Record], bytes_max: int = FILE_BYTES_MAX) -> None:
    """Add records to a trace. A file that was deleted begins again.

    Raises:
        OSError: not all of them were written.
    """
    with open(path, "a+b", opener=_open_private) as file:
        size = file.tell()
        # A full disk may have cut the last line.
        whole = not size or os.pread(file.fileno(), 1, size - 1) == b"\n"
        file.write((b"" if whole else b"\n") + _encode_lines(records))
        size = file.tell()
    if size > bytes_max:
        _rotate(path)


def dropped(service: str, time_ms: float, what: str) -> Record:
    """Return the record which says that a trace lacks other records."""
    return Record(
        time_ms=time_ms,
        service=service,
        member="",
        verb=DROPPED,
        key="",
        outcome="error",
        response=what,
    )


def read_trace(path: Path) -> list[Record]:
    """Return the records of a trace in the order of time, one for each request."""
    with TraceReader(path) as reader:
        return settled(reader.read())


def settled(records: Iterable[Record]) -> list[Record]:
    """Order records by time, and replace `pending` ones by their later outcome."""
    latest: dict[object, Record] = {}
    for place, each in enumerate(records):
        latest[(each.service, each.time_ms, each.id) if each.id else place] = each
    return sorted(latest.values(), key=lambda each: each.time_ms)


class TraceReader:
    """Reads a trace from its oldest record, also while it grows."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file: BinaryIO | None = None
        self._rest = b""
        """An incomplete line."""

    def __enter__(self) -> TraceReader:
        return self

    def __exit__(self, *_: object) -> None:
        if self._file is not None:
            self._file.close()

    def read(self) -> list[Record]:
        """Return the records since the last call, in the order of the files."""
        found = list[Record]()
        files = [file for path in (self._path, predecessor(self._path)) if (file := _open(path))]
        known = [_is_same(file, self._file) for file in files]
        unread = files[: known.index(True)] if any(known) else files
        if self._file is not None:
            found += self._rest_of(self._file)
        for file in reversed(unread):
            if not _is_same(file, self._file):  # a rotation between the two calls of `_open`
                self._switch_to(file)
                found += self._rest_of(file)
        for file in files:
            if file is not self._file:
                file.close()
        return found

    def _switch_to(self, file: BinaryIO) -> None:
        if self._file is not None:
            self._file.close()
        self._file, self._rest = file, b""

    def _rest_of(self, file: BinaryIO) -> Iterator[Record]:
        *lines, self._rest = (self._rest + file.read()).split(b"\n")
        for line in lines:
            with suppress(ValueError, RecursionError):  # cut by a full disk, or edited
                yield _decode(line)


def _rotate(path: Path) -> None:
    """Begin a new file. If that drops the oldest one, the remaining records say so."""
    earlier = predecessor(path)
    if earlier.exists():
        with open(path, "a+b") as file:
            file.seek(0)
            with suppress(ValueError):
                first = _decode(file.readline())
                file.write(_encode_lines([dropped(first.service, first.time_ms - 0.001, TOO_OLD)]))
    os.replace(path, earlier)


def _open(path: Path) -> BinaryIO | None:
    try:
        return open(path, "rb")
    except OSError:
        return None


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW, 0o600)


def _is_same(file: BinaryIO, other: BinaryIO | None) -> bool:
    return other is not None and os.path.sameopenfile(file.fileno(), other.fileno())
