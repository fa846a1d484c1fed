"""Reads text files of users in any encoding that can be detected from their first bytes.

Used for settings, drills, configuration files and certificates. Editors may save text with a
byte-order mark, in UTF-16 or with CRLF. These are accepted. A legacy encoding such as Windows-1252
cannot be detected, so it is refused with the line and the command that converts the file.
"""

from __future__ import annotations

import codecs
import os
import re
import shlex
from pathlib import Path
from typing import Final

BYTES_MAX: Final = 1 << 20
DEEP_KEY: Final = re.compile(r"(?:\.[ \t]*[^\s.=,\[\]]+[ \t]*){50}")
"""A key of 50 parts in TOML. The time of Python's parser grows with the square of their number."""
_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),  # begins with the mark of UTF-16, so it is compared first
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)
_ZEROS: Final[dict[tuple[bool, ...], str]] = {
    (False, True, True, True): "utf-32-le",
    (True, True, True, False): "utf-32-be",
    (False, True, False, True): "utf-16-le",
    (True, False, True, False): "utf-16-be",
}
"""Which of the first four bytes are zero in text without a mark that begins with two ASCII
characters. Source: YAML 1.2.2, section 5.2."""

_BINARY: Final = (
    (16, b"\xed\xda\x0c\xed", "an etcd snapshot", "conclave up --from-snapshot {}"),
    (0, b"\x1f\x8b", "a gzip archive", "gunzip {}"),
    (0, b"PK\x03\x04", "a ZIP archive or an office document", "save it as plain text"),
    (0, b"%PDF", "a PDF document", "save it as plain text"),
)
"""Files that are not text: the position and the bytes that mark them, their name, and a hint."""


class BadText(Exception):
    """A file that cannot be read as text. `hint` is the next command."""

    def __init__(self, message: str, *, hint: str = "", line: int = 0) -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint
        self.line = line
        """0 = the whole file."""


def read_text(path: Path | str, bytes_max: int = BYTES_MAX) -> str:
    r"""Return the text of a file, with `\n` as line end.

    Raises:
        OSError: the file cannot be read.
        BadText: it is too large, or its encoding is unknown.
    """
    with open(path, "rb") as file:
        content = file.read(bytes_max + 1)
    if len(content) > bytes_max:
        raise BadText(
            f"{path} is larger than {bytes_max >> 20} MiB",
            hint=f"check that {path} is the correct file",
        )
    return decode_text(content, path)


def decode_text(content: bytes, path: Path | str) -> str:
    """Decode `content`; `path` is for messages.

    Raises:
        BadText: the encoding is unknown.
    """
    try:
        text = to_utf8(content).decode()
    except UnicodeDecodeError as error:
        raise _bad_encoding(error, path) from error
    return text.replace("\r\n", "\n").replace("\r", "\n")


def to_utf8(content: bytes) -> bytes:
    """Convert text to UTF-8 without a mark. Content without a mark is returned unchanged.

    Raises:
        UnicodeDecodeError: the content does not match its mark.
    """
    encoding = _encoding_of(content)
    return content.decode(encoding).encode() if encoding else content


def _encoding_of(content: bytes) -> str:
    """Return the encoding that the first bytes show; "" = none, so the text should be UTF-8."""
    for mark, encoding in _MARKS:
        if content.startswith(mark):
            return encoding
    return _ZEROS.get(tuple(byte == 0 for byte in content[:4]), "")


def _bad_encoding(error: UnicodeDecodeError, path: Path | str) -> BadText:
    if error.encoding != "utf-8":
        return BadText(
            f"{path} looks like {error.encoding.upper()}, but is not valid in that encoding",
            hint=f"save {path} again, as UTF-8",
        )
    content = error.object
    line = content.count(b"\n", 0, error.start) + 1
    word = shlex.quote(os.fspath(path))
    for at, mark, name, hint in _BINARY:
        if content.startswith(mark, at):
            return BadText(f"{path} is {name}, not a text file", hint=hint.format(word))
    if b"\0" in content:
        return BadText(f"{path} is not a text file", hint=f"check that {path} is the correct file")
    return BadText(
        f"{path}:{line}: invalid UTF-8 (byte 0x{content[error.start]:02x}); "
        "the file may use a legacy encoding such as Windows-1252 (Latin-1)",
        hint="save the file as UTF-8 in an editor, or convert it: "
        f"iconv -f WINDOWS-1252 -t UTF-8 {word} > {word}.utf8",
        line=line,
    )
