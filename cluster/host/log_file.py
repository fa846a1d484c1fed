"""Reads log files of nodes and services. Each writes its own file.

Programs often print for a terminal. `plain_lines` takes the colours out, and keeps only the last
state of a progress bar.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from conclave.cluster.host.log_errors import excerpt_with_errors
from conclave.cluster.host.stack_trace import log_excerpt

TAIL_BYTES_MAX = 64 << 10
SEARCHED_BYTES_MAX = 16 << 20
TO_FIRST_COLUMN = re.compile(r"\x1b\[[01]?G")
COMMAND = re.compile(
    r"\x1b\[[0-?]*[ -/]*[@-~]"  # colours, cursor movements
    r"|\x1b[\]PX^_][^\x07\x1b]*(?:\x07|\x1b\\)"  # window titles, links
    r"|\x1b[ -/]*[0-~]"  # character sets, saved cursors
    r"|[\x07\x0e\x0f]"  # bell, shift out and in
)
"""Control sequences of terminals. Source: ECMA-48 and console_codes(4)."""


def last_lines(path: Path, count: int, after: int = 0) -> list[str]:
    """The last lines as plain text, at most 64 KiB; [] if the file cannot be read.

    Args:
        after: an offset in bytes. Text before it is left out, unless the file was begun again.
    """
    lines = _tail(path, after, TAIL_BYTES_MAX)
    return lines[max(0, len(lines) - count) :]


def failure_lines(
    path: Path, count: int, after: int = 0, searched_bytes: int = SEARCHED_BYTES_MAX
) -> list[str]:
    """As `last_lines`, with the panics and exceptions in the last `searched_bytes`."""
    return [it[:TAIL_BYTES_MAX] for it in log_excerpt(_tail(path, after, searched_bytes), count)]


def error_lines(path: Path, count: int) -> list[str]:
    """As `failure_lines`, with the last different errors."""
    lines = excerpt_with_errors(_tail(path, 0, SEARCHED_BYTES_MAX), count)
    return [it[:TAIL_BYTES_MAX] for it in lines]


def all_lines(path: Path) -> tuple[list[str], bool]:
    """The whole lines in the last `SEARCHED_BYTES_MAX`, and whether there are earlier ones."""
    lines, is_cut = _tail(path, 0, SEARCHED_BYTES_MAX), size_of(path) > SEARCHED_BYTES_MAX
    return lines[1:] if is_cut else lines, is_cut


def lines_before(path: Path, end: int, count: int) -> list[str]:
    """As `failure_lines`, for the text before an offset in bytes."""
    begin = max(0, end - TAIL_BYTES_MAX)
    return log_excerpt(plain_lines(text_after(path, begin, end - begin)), count)


def _tail(path: Path, after: int, bytes_max: int) -> list[str]:
    size = size_of(path)
    begin = after if after <= size else 0
    return plain_lines(text_after(path, max(begin, size - bytes_max)))


def text_after(path: Path, offset: int, bytes_max: int = -1) -> str:
    """The text after an offset in bytes; "" if the file cannot be read."""
    try:
        with open(path, "rb") as file:
            file.seek(max(0, offset))
            return file.read(bytes_max).decode(errors="replace")
    except OSError:
        return ""


def size_of(path: Path) -> int:
    """Size of a file in bytes; 0 if it does not exist."""
    try:
        return os.stat(path).st_size
    except OSError:
        return 0


def plain_lines(printed: str) -> list[str]:
    """The lines of a program's output, as a terminal finally shows them."""
    return [plain_line(line) for line in printed.removesuffix("\n").split("\n")] if printed else []


def plain_line(printed: str) -> str:
    """A line without its end and without commands for a terminal.

    Of a line that was drawn several times, the last drawing that is not blank remains.
    """
    if printed.isprintable():
        return printed
    text = COMMAND.sub("", TO_FIRST_COLUMN.sub("\r", printed.removesuffix("\n")))
    last = next((each for each in reversed(text.split("\r")) if each.strip()), "")
    return _overwritten(last) if "\b" in last else last


def _overwritten(text: str) -> str:
    """Apply backspaces, which move the cursor and erase nothing."""
    cells: list[str] = []
    column = 0
    for character in text:
        if character == "\b":
            column = max(0, column - 1)
        else:
            cells[column : column + 1] = character
            column += 1
    return "".join(cells)
