"""Reads the logs of services for a report, without secrets."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.cluster.host.log_file import plain_line, plain_lines
from conclave.cluster.host.stack_trace import log_excerpt
from conclave.cluster.process.service_log import LineTimes
from conclave.tools.drill.judge.excerpt import LogLine, unusual

LINES_BEFORE: Final = 6
LINES_AFTER: Final = 6
LINE_MAX: Final = 400
LOG_BYTES: Final = 64 << 10
"""Read before and after the position in the log."""
TIMED_BYTES: Final = 8 << 20
"""The end of a log that is searched for unusual lines."""
TIMED_LINES_MAX: Final = 5_000


def timed_lines(
    paths: Mapping[str, str], began_at_ms: float, hide: Callable[[str], str]
) -> tuple[LogLine, ...]:
    """Return the unusual lines that replicas have written during a run, ordered by time.

    Args:
        paths: the log of each replica. With several, its name precedes each line.
        began_at_ms: when the load began, in milliseconds since the epoch.
    """
    lines = [
        (at_ms, (f"{name} | " if len(paths) > 1 else "") + hide(text)[:LINE_MAX])
        for name, path in paths.items()
        for at_ms, text in unusual(_timed(Path(path), began_at_ms))
        if at_ms >= 0
    ]
    return tuple(sorted(lines, key=lambda line: line[0])[:TIMED_LINES_MAX])


def _timed(path: Path, began_at_ms: float) -> Iterator[LogLine]:
    times = LineTimes(path)
    with suppress(OSError), open(path, "rb") as file:
        offset = file.seek(max(0, os.fstat(file.fileno()).st_size - TIMED_BYTES))
        lines = file.read(TIMED_BYTES).split(b"\n")
        for place, line in enumerate(lines):
            if place or not offset:  # the first line may be cut, perhaps within a secret
                yield (
                    1e3 * times.at(offset) - began_at_ms,
                    plain_line(line.decode(errors="replace")),
                )
            offset += len(line) + 1


def lines_around(path: Path, offset: int, hide: Callable[[str], str] = str) -> tuple[str, ...]:
    """Return the lines of a log before and after an offset in bytes, without secrets."""
    try:
        with open(path, "rb") as file:
            # A log that was begun again is shorter.
            offset = min(offset, os.fstat(file.fileno()).st_size)
            file.seek(max(0, offset - LOG_BYTES))
            before, after = file.read(min(offset, LOG_BYTES)), file.read(LOG_BYTES)
    except OSError:
        return ()
    whole = before.rfind(b"\n") + 1  # the last line may go on after the offset
    earlier = log_excerpt(plain_lines(before[:whole].decode(errors="replace")), LINES_BEFORE)
    later = plain_lines((before[whole:] + after).decode(errors="replace"))[:LINES_AFTER]
    return tuple(hide(line)[:LINE_MAX] for line in [*earlier, *later])
