"""Colours of the output.

`--color always|never` takes precedence, then `NO_COLOR`, `FORCE_COLOR`, `TERM=dumb`, then whether
the stream is a terminal. Colours only repeat what the text says. `rich` is not used, because its
import would slow `conclave status` by a quarter.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Literal, TextIO

from conclave.tools.terminal.view.table import printable

Choice = Literal["auto", "always", "never"]
CODES: Mapping[str, str] = {
    "bold": "1",
    "dim": "2",
    "red": "31",
    "green": "32",
    "yellow": "33",
    "cyan": "36",
}
TEXT_ALONE = ("", "dumb", "unknown")
"""Values of TERM for terminals that show no colours and cannot move their cursor, as in Emacs."""
LAYOUT = re.compile(r"([\n\t])")
LAYOUT_AND_COLOURS = re.compile(r"([\n\t]|\x1b\[(?:(?:[0-2]|3[1-6]);?)+m)")


def wants_colour(choice: Choice, environment: Mapping[str, str], terminal: bool) -> bool:
    """Whether to colour a stream. Empty variables count as unset, see no-color.org."""
    if choice != "auto":
        return choice == "always"
    if environment.get("NO_COLOR"):
        return False
    if environment.get("FORCE_COLOR"):
        return True
    return terminal and environment.get("TERM") not in TEXT_ALONE


def terminal_width(stream: TextIO) -> int | None:
    """The columns of a stream's terminal, or those of COLUMNS; None = a pipe, a file, or a terminal
    without a size."""
    if not stream.isatty():
        return None
    chosen = os.environ.get("COLUMNS", "")
    if chosen.isdecimal() and int(chosen) > 0:
        return int(chosen)
    try:
        return os.get_terminal_size(stream.fileno()).columns or None
    except OSError:
        return None


class Paint:
    """Colours text for a stream, if the stream wants colours, and knows the stream's width."""

    def __init__(self, on: bool, width: int | None = None) -> None:
        self.on = on
        self.width = width
        """Columns of the terminal; None = no limit."""

    @classmethod
    def for_stream(cls, stream: TextIO, choice: Choice) -> Paint:
        """The paint for a stream of this process."""
        return cls(wants_colour(choice, os.environ, stream.isatty()), terminal_width(stream))

    def __call__(self, text: str, *colours: str) -> str:
        """Colour `text`. Text without colours, and empty text, is returned unchanged."""
        named = [CODES[colour] for colour in colours if colour]
        if not self.on or not named or not text:
            return text
        return f"\x1b[{';'.join(named)}m{text}\x1b[0m"

    def clean(self, text: str) -> str:
        """Remove control characters from `text`, except line ends, tabs and our own colours.

        Texts of servers, files and keys can contain anything.
        """
        if text.isascii() and text.isprintable():
            return text
        parts = (LAYOUT_AND_COLOURS if self.on else LAYOUT).split(text)
        return "".join(part if at % 2 else printable(part) for at, part in enumerate(parts))


PLAIN = Paint(on=False)
