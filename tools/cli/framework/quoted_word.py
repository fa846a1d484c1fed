"""Finds an invisible or look-alike character in the words that an error message quotes.

A selector, a key or a value may be refused long after its file was read, and by another process.
The message then quotes a word that looks right.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.lookalike import describe, lookalikes, remedy
from conclave.transport.text_file import BadText, read_text

QUOTED: Final = re.compile(r"(?<!\w)(['\"`])(.{1,200}?)\1(?!\w)")
ESCAPE: Final = re.compile(r"\\(?:x([89a-f][0-9a-f])|u([0-9a-f]{4}))")
"""How `repr` writes a character that is not printable."""


def lookalike_in(message: str, files: Iterable[Path]) -> str:
    """Name the first such character, and its line if one of the files has the word; "" = none."""
    for quoted in QUOTED.finditer(message):
        word = ESCAPE.sub(lambda found: chr(int(found[1] or found[2], 16)), quoted[2])
        for at, meant in lookalikes(word):
            if word[at] != "\u2026":  # messages shorten long words with it
                place = _place_of(word, files)
                return f"{place}{quoted[0]} has {describe(word[at])}; {remedy(meant)}"
    return ""


def _place_of(word: str, files: Iterable[Path]) -> str:
    for path in files:
        with suppress(OSError, ValueError, BadText):
            before, found, _ = (read_text(path) if path.is_file() else "").partition(word)
            if found:
                line = before.count("\n") + 1
                return f"{path}:{line}: "
    return ""
