"""One text in the forms in which editors save it."""

from __future__ import annotations

import codecs
from collections.abc import Callable

Forms = dict[str, Callable[[str], bytes]]
SAVED: Forms = {
    "utf-8": str.encode,
    "utf-8 with a mark": lambda text: codecs.BOM_UTF8 + text.encode(),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "crlf with a mark": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
}
UTF_16: Forms = {
    "utf-16 little-endian": lambda text: codecs.BOM_UTF16_LE + text.encode("utf-16-le"),
    "utf-16 big-endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "crlf in utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
}
SAVED_YAML: Forms = SAVED | UTF_16
UNREADABLE: Forms = {
    "utf-16 without a mark": lambda text: text.encode("utf-16-le"),
    "utf-32": lambda text: text.encode("utf-32"),
}
"""Forms that are refused in every kind of file."""
