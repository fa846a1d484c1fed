"""Fits the texts of a report to the width of a terminal. Pure."""

from __future__ import annotations

from string import digits
from typing import Final

from conclave.cluster.model.trace import CUT
from conclave.tools.terminal.view.colour import Paint
from conclave.tools.terminal.view.table import GAP, printable, width, wrap

PIPE_COLUMNS: Final = 100
ROOM_MIN: Final = 20
"""Text gets this many columns, even after a long prefix."""
LINES_MAX: Final = 4
TAB: Final = 4


def columns_of(paint: Paint) -> int:
    """Return the longest line. A CI log gets a limit too."""
    return paint.width or PIPE_COLUMNS


def fitted(text: str, columns: int, prefix: str = "", lines_max: int = LINES_MAX) -> list[str]:
    """Return a text as printable lines, each after the prefix. All but the first are indented.

    The last line keeps the end of a text that is too long, because an error ends with its cause.
    """
    whole = printable(text.expandtabs(TAB)).rstrip()
    rest = whole.lstrip(" ")
    prefix += " " * min(len(whole) - len(rest), 2 * TAB)
    lines, start = list[str](), prefix
    while True:
        room = max(columns - width(start), ROOM_MIN)
        if width(rest) <= room or len(lines) + 1 == lines_max:
            lines.append(start + _without_middle(rest, room))
            return list(map(printable, lines))  # a new line may begin with a command for CI
        line = wrap(rest[: room + 1], room)[0]
        lines.append(start + line)
        rest, start = rest[len(line) :].lstrip(" "), f"{prefix}  "


def labelled(label: str, text: str, paint: Paint, *colours: str) -> list[str]:
    """Return a text after a coloured label. Colours are added last, because they have no width."""
    first, *others = fitted(f"{label}{GAP}{text}", columns_of(paint))
    return [paint(label, *colours) + first.removeprefix(label), *others]


def clipped(text: str, columns: int) -> str:
    """Return the beginning of a printable text. A part of a number would look like another one."""
    return text if width(text) <= columns else _beginning(text, columns - 1).rstrip(digits) + CUT


def _without_middle(text: str, columns: int) -> str:
    if width(text) <= columns:
        return text
    beginning = clipped(text, columns // 3)
    return beginning + _beginning(text[::-1], columns - width(beginning))[::-1]


def _beginning(text: str, columns: int) -> str:
    kept = text[: max(0, columns)]
    while kept and width(kept) > columns:
        kept = kept[:-1]
    return kept
