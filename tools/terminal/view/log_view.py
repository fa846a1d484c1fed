"""Reads the log files of nodes, merges them by time, and follows them.

The supervisor is not involved, so logs can be read while a cluster is stopped or hangs. A line
without a time, such as a line of a traceback, stays with the line before it.
"""

from __future__ import annotations

import heapq
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from conclave.cluster.host.log_file import plain_line
from conclave.cluster.process.service_log import LineTimes, growth_of, parts_of
from conclave.tools.terminal.view.event_view import parse_time
from conclave.tools.terminal.view.table import printable

TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z|[+-]\d\d:?\d\d)?")
TIME_WITHIN = 64
"""The time is among this many first characters. In JSON lines, other fields can precede it."""
TAIL_BYTES_MAX = 64 << 20
BEGINNING = datetime.min.replace(tzinfo=UTC)


@dataclass(frozen=True, slots=True, order=True)
class LogLine:
    """A line of a node's log. Lines are ordered by time, then node, then position in the file."""

    moment: datetime
    node: str
    number: int
    text: str = field(compare=False)


def log_text(line: str) -> str:
    """A line of a log as it may be printed. Stack traces are indented with tabs."""
    return printable(line.replace("\t", "    "))


def time_of(text: str) -> datetime | None:
    """The time at the start of a line; None = it has none."""
    found = TIME.search(text, 0, TIME_WITHIN)
    return parse_time(found[0].replace(",", ".")) if found else None


def read_log(node: str, path: Path) -> Iterator[LogLine]:
    """The lines in the last 64 MiB of a file. A missing file is empty."""
    try:
        with open(path, "rb") as file:
            size, offset = os.fstat(file.fileno()).st_size, 0
            if size > TAIL_BYTES_MAX:
                file.seek(size - TAIL_BYTES_MAX)
                file.readline()
                offset = file.tell()
            yield from dated(node, file, times=LineTimes(path), offset=offset)
    except FileNotFoundError:
        return


def dated(
    node: str,
    lines: Iterable[bytes],
    moment: datetime = BEGINNING,
    times: LineTimes | None = None,
    offset: int = 0,
) -> Iterator[LogLine]:
    """Add to each line its time, or the time of the line before it.

    Args:
        times: when each line was written. If given, it replaces the times in the text, because
            services print times of any zone, or none.
        offset: the position of the first line in the file, in bytes.
    """
    for number, raw in enumerate(lines):
        text = plain_line(raw.decode(errors="replace"))
        if times:
            moment = datetime.fromtimestamp(times.at(offset), UTC)
            offset += len(raw)
        else:
            moment = time_of(text) or moment
        yield LogLine(moment, node, number, text)


def merged(paths: Mapping[str, Path]) -> Iterator[LogLine]:
    """The lines of all nodes, ordered by time."""
    return heapq.merge(*(read_parts(node, path) for node, path in paths.items()))


def read_parts(node: str, path: Path) -> Iterator[LogLine]:
    """The lines of all files of a log."""
    for part in parts_of(path):
        yield from read_log(node, part)


class Tail:
    """Follows a growing file. Each poll returns the complete lines that are new.

    A file that became shorter or was replaced is read from its start.
    """

    def __init__(self, node: str, path: Path, *, from_end: bool) -> None:
        self._node = node
        self._path = path
        self._rest = b""
        self._inode, size = self._inode_and_size()
        self._offset = size if from_end else 0

    def poll(self) -> list[LogLine]:
        """The new lines; empty if there are none, or no file."""
        lines = self.raw_lines()
        now = datetime.now(UTC)
        if lines and growth_of(self._path):
            return [
                LogLine(now, each.node, each.number, each.text) for each in dated(self._node, lines)
            ]
        return list(dated(self._node, lines, now))

    def raw_lines(self) -> list[bytes]:
        """The new lines as they are in the file."""
        inode, size = self._inode_and_size()
        if inode != self._inode or size < self._offset:
            self._inode, self._offset, self._rest = inode, 0, b""
        if size <= self._offset:
            return []
        with open(self._path, "rb") as file:
            file.seek(self._offset)
            content = file.read(size - self._offset)
        self._offset += len(content)
        *lines, self._rest = (self._rest + content).split(b"\n")
        return lines

    def _inode_and_size(self) -> tuple[int, int]:
        try:
            found = os.stat(self._path)
        except FileNotFoundError:
            return 0, 0
        return found.st_ino, found.st_size
