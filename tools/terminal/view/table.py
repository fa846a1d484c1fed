"""Tables of plain text without boxes. In a pipe, a row is one line, so that `cut`, `grep` and
`diff` work on it. On a terminal, a table is fitted to the width.

Cells may be coloured. East Asian characters count as two columns.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence
from itertools import zip_longest

ESCAPE = re.compile(r"\x1b\[[0-9;]*m")
UNSEEN = (
    "["
    "\x00-\x1f\x7f-\x9f"  # control characters
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # change the direction of text
    "\u2028\u2029"  # separate lines
    "\xad\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b\u2060-\u2065\u206a-\u206f\u3164\ufeff"
    "\uffa0\ufff0-\ufffb\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0000-\U000e0fff"
    "]"
    # Joiners and variation selectors are seen in Arabic and Indic scripts and in emoji only.
    "|(?<![\u0600-\u06ff\u0900-\u0dff\u203c\u2049\u2122\u2139\u2190-\u2bff\ufe0f"
    "\U0001f000-\U0001faff])"
    "[\u200c\u200d\ufe00-\ufe0f]"
)
"""Characters that control a terminal, or are invisible and make different texts look the same.
Source: Unicode, DerivedCoreProperties.txt (Default_Ignorable_Code_Point)."""
CI_COMMAND = re.compile(
    r"^(?P<start>\s*):(?=:[a-z][\w-]*(\s[^\n]*?)?::)"  # GitHub, Gitea: ::error file=a::text
    r"|#(?=#(vso|teamcity)?\[)"  # Azure, TeamCity, GitHub: ##vso[task.complete], ##[group]
    r"|(?<=section)_(?=(start|end):\d)",  # GitLab: section_start:1700000000:name
    re.IGNORECASE | re.MULTILINE,
)
"""The signs in printed lines that CI systems take for commands. Source: their documentation of
"workflow commands", "logging commands", "service messages" and "custom collapsible sections"."""
GAP = "  "
WHITE_SPACE = {ord("\n"): r"\n", ord("\r"): r"\r", ord("\t"): r"\t"}


def width(text: str) -> int:
    """Terminal columns that `text` takes."""
    bare = ESCAPE.sub("", text)
    if bare.isascii():
        return len(bare)
    return sum(2 if unicodedata.east_asian_width(c) in "WF" else 1 for c in bare)


def inert(text: str) -> str:
    """`text` with a space inserted into each command for a CI system, so that none is executed. A
    CI job may print a program's log, which can contain anything."""
    return CI_COMMAND.sub(r"\g<0> ", text)


def printable(text: str) -> str:
    """`text` with escapes for line breaks and tabs, U+FFFD for each other control character and
    invisible character, and no commands for CI systems."""
    if not (text.isascii() and text.isprintable()):  # most commands never compile the pattern
        text = re.sub(UNSEEN, "\N{REPLACEMENT CHARACTER}", text.translate(WHITE_SPACE))
    return inert(text)


def columns(rows: Sequence[Sequence[str]], limit: int | None = None) -> list[str]:
    """Rows as lines with aligned columns. Rows may differ in length.

    Args:
        limit: the longest line. The cells of the widest columns are wrapped to keep it.
    """
    return [line for lines in row_lines(rows, limit) for line in lines]


def row_lines(rows: Sequence[Sequence[str]], limit: int | None = None) -> list[list[str]]:
    """As `columns`, with the lines of each row apart."""
    widths = column_widths(rows)
    while limit is not None and line_width(widths) > limit and max(widths) > 1:
        widths[widths.index(max(widths))] -= 1
    found = []
    for row in rows:
        cells = [wrap(cell, size) for cell, size in zip(row, widths, strict=False)]
        lines = [_aligned(line, widths) for line in zip_longest(*cells, fillvalue="")]
        found.append(lines or [""])
    return found


def flowing(parts: Sequence[str], limit: int | None) -> list[str]:
    """Parts on one line, or on as many as a limit requires."""
    lines = [parts[0]]
    for part in parts[1:]:
        if limit is None or width(lines[-1] + GAP + part) <= limit:
            lines[-1] += GAP + part
        else:
            lines.append(GAP + part)
    return lines


def wrap(text: str, limit: int | None) -> list[str]:
    """A text on as many lines as a limit requires. Each line has the text's indentation, and the
    colour with which the text begins."""
    if limit is None or width(text) <= limit:
        return [text]
    rest = ESCAPE.sub("", text)
    indent = " " * min(len(rest) - len(rest.lstrip(" ")), limit // 2)
    lines = []
    while rest := rest.lstrip(" "):
        end = _line_end(rest, limit - len(indent))
        lines.append(indent + rest[:end].rstrip(" "))
        rest = rest[end:]
    colour = ESCAPE.match(text)
    return [f"{colour[0]}{line}\x1b[0m" for line in lines] if colour else lines


def _line_end(text: str, limit: int) -> int:
    """Where the first line of a text ends: at a space, else within a list or path, else at the
    limit."""
    end = min(len(text), limit)
    while end > 1 and width(text[:end]) > limit:
        end -= 1
    if end == len(text) or text[end] == " ":
        return end
    for sign in " ,/":
        if (at := text.rfind(sign, 1, end)) > 0:
            return at + 1
    return end


def column_widths(rows: Sequence[Sequence[str]]) -> list[int]:
    """The width of the longest cell of each column."""
    return [max(map(width, column)) for column in zip_longest(*rows, fillvalue="")]


def line_width(widths: Sequence[int]) -> int:
    """The width of a line with such columns."""
    return sum(widths) + len(GAP) * (len(widths) - 1)


def _aligned(cells: Sequence[str], widths: Sequence[int]) -> str:
    padded = (cell + " " * (size - width(cell)) for cell, size in zip(cells, widths, strict=False))
    return GAP.join(padded).rstrip()
