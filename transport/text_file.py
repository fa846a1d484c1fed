"""Reads the text files of users: UTF-8, with or without a byte-order mark, with any line ends."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

BYTES_MAX: Final = 1 << 20
DEEP_KEY: Final = re.compile(r"(?:\.[ \t]*[^\s.=,\[\]]+[ \t]*){50}")
"""A key of 50 parts in TOML. The time of Python's parser grows with the square of their number."""


class BadText(Exception):
    """A file that cannot be read as text. `hint` is the next step."""

    def __init__(self, message: str, *, hint: str) -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint


def read_text(path: Path | str, bytes_max: int = BYTES_MAX) -> str:
    r"""Return the text of a file, with `\n` as line end.

    Raises:
        OSError: the file cannot be read.
        BadText: it is too large, or not UTF-8.
    """
    return decode_text(read_bytes(path, bytes_max), path)


def read_bytes(path: Path | str, bytes_max: int = BYTES_MAX) -> bytes:
    """Return the content of a file, for a parser that decodes it by itself.

    Raises:
        OSError: the file cannot be read.
        BadText: it is too large.
    """
    with open(path, "rb") as file:
        content = file.read(bytes_max + 1)
    if len(content) > bytes_max:
        raise BadText(
            f"{path} is larger than {bytes_max >> 20} MiB",
            hint=f"check that {path} is the correct file",
        )
    return content


def decode_text(content: bytes, path: Path | str) -> str:
    r"""Return `content` as text, with `\n` as line end; `path` is for messages.

    Raises:
        BadText: it is not UTF-8.
    """
    try:
        text = content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise _not_utf8(error.object, error.start, path) from error
    if "\0" in text:  # UTF-16 without a mark is often valid UTF-8
        raise _not_utf8(content, content.index(0), path)
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _not_utf8(content: bytes, at: int, path: Path | str) -> BadText:
    line = content.count(b"\n", 0, at) + 1
    return BadText(
        f"{path}:{line}: the file is not UTF-8 text (byte 0x{content[at]:02x})",
        hint=f"check that {path} is the correct file, and save it as UTF-8",
    )
