"""Characters that are invisible, or only look like ASCII. Pure.

Text from web pages, chats and word processors has no-break spaces, curly quotes and long dashes.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator
from typing import Final

_BY_CATEGORY: Final = {"Zs": " ", "Zl": " ", "Zp": " ", "Cf": "", "Cc": "", "Pd": "-"}
_SIGNS: Final = {
    **dict.fromkeys("\u2018\u2019\u201a\u201b\u2039\u203a\u2032\u00b4\u02bc", "'"),
    **dict.fromkeys("\u201c\u201d\u201e\u201f\u00ab\u00bb\u2033", '"'),
    **dict.fromkeys("\u2212\u2022\u2043", "-"),  # minus sign, bullets
    **dict.fromkeys("\u034f\u3164\ufe0f", ""),
    **dict.fromkeys("\u2236\ua789", ":"),
    "\u2026": "..",  # the ellipsis that autocorrect makes of a range
}
_LETTERS: Final = dict(
    zip(
        "\u0430\u0435\u043e\u0440\u0441\u0445\u0443\u0456\u0455\u0458\u043a\u03bf\u00b5\u03bc",
        "aeopcxyisjkouu",
        strict=True,
    )
)
"""Cyrillic and Greek letters, and the micro sign."""
_UNUSUAL: Final = re.compile(r"[^\t\n\r -~]")
_LATIN: Final = re.compile(r"[A-Za-z0-9]")
BYTE_ORDER_MARK: Final = "\ufeff"


def lookalikes(text: str) -> Iterator[tuple[int, str]]:
    """Yield the index of each such character, and the ASCII that it stands for; "" = nothing."""
    for found in _UNUSUAL.finditer(text):
        at, sign = found.start(), found[0]
        compatible = unicodedata.normalize("NFKC", sign)  # full-width forms, ligatures
        if sign in _LETTERS:
            if _LATIN.search(text, max(0, at - 1), at + 2):
                yield at, _LETTERS[sign]
        elif sign in _SIGNS:
            yield at, _SIGNS[sign]
        elif (category := unicodedata.category(sign)) in _BY_CATEGORY:
            yield at, _BY_CATEGORY[category]
        elif compatible.isascii():
            yield at, compatible


def plain(text: str) -> str:
    """Return a text with ASCII in the place of such characters."""
    signs = list(text)
    for at, meant in lookalikes(text):
        signs[at] = meant
    return "".join(signs)


def describe(sign: str) -> str:
    """Return words such as `a no-break space (U+00A0)`."""
    name = unicodedata.name(sign, "control character").lower()
    name = "byte-order mark" if sign == BYTE_ORDER_MARK else name
    return f"{'an' if name[0] in 'aeio' else 'a'} {name} (U+{ord(sign):04X})"


def remedy(meant: str) -> str:
    """Return what to do about a character that stands for `meant`."""
    names = {" ": "a space", "'": "a plain quote (')", '"': 'a plain quote (")'}
    return f"type {names.get(meant, repr(meant))} instead" if meant else "delete it"
