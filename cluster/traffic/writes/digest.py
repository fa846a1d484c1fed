"""Computes the digest of a write (`Record.content`), which is the same in each run.

    {"job": "job-x7", "at": "2031-01-31T10:00:00Z", "v": 1}  →  {"at":"TIME","job":"NAME","v":1}

All bytes are hashed. Only the search for values that differ between runs has a limit.
"""

from __future__ import annotations

import re
import time
from contextlib import suppress
from datetime import UTC, date, datetime
from hashlib import blake2b
from typing import Any, Final

import msgspec

from conclave.cluster.host.digest_key import digest_key
from conclave.cluster.kubernetes.document import Budget, TooComplex
from conclave.cluster.model.digest import GROUP_BYTES, GROUPS, SEPARATOR, WHOLE_BYTES

STEP_BYTES: Final = 32
"""A search through this much text is one step."""
PARSED_BYTES_MAX: Final = 4 << 20
END_BYTES: Final = 128 << 10
"""Of a long text, only this much is searched at each end."""
NAME_BYTES_MAX: Final = 512
EPOCH_WITHIN_S: Final = 366 * 86_400
"""A number is a timestamp if it is this close to the present time."""
UUID: Final = re.compile(rb"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
RFC_3339: Final = re.compile(
    rb"\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d:\d\d(?:\.\d+)?(?:[Zz]|[+-]\d\d:\d\d)?"
)
EPOCH: Final = re.compile(rb"(?<!\d)(\d{10})(?:\d{3}){0,3}(?:\.\d+)?(?!\d)")
"""Seconds, milliseconds, microseconds or nanoseconds since 1970."""
HEX_AS_ZERO: Final = bytes.maketrans(b"123456789abcdefABCDEF", b"0" * 21)
WORDS_ONLY: Final = re.sub(rb"[^\w+/.-]", b" ", bytes(range(256)))
"""Turns all other bytes into blanks. A number or a random token stays one word."""
NEAR_DAYS: Final = 2

_decode_json: Final = msgspec.json.Decoder(float_hook=msgspec.Raw).decode
_encode_sorted: Final = msgspec.json.Encoder(order="sorted").encode


def digest(*parts: object) -> str:
    """Return the digest (`cluster.model.digest`) of numbers, strings, bytes and lists of them."""
    wire = msgspec.msgpack.encode(parts)
    words, key = wire[:END_BYTES].translate(WORDS_ONLY).split(), digest_key()
    groups = (b" ".join(words[first::GROUPS]) for first in range(min(len(words), GROUPS)))
    hashes = [blake2b(each, key=key, digest_size=GROUP_BYTES).hexdigest() for each in groups]
    return SEPARATOR.join([blake2b(wire, key=key, digest_size=WHOLE_BYTES).hexdigest(), *hashes])


def is_recent(seconds: int) -> bool:
    """Whether a number is probably a time in seconds since 1970."""
    return abs(seconds - time.time()) < EPOCH_WITHIN_S


class Normalizer(Budget):
    """Replaces UUIDs, timestamps and `names` in one write. Each method may raise `TooComplex`.

    Args:
        server_adds_ids: False = UUIDs and times on other days are the program's data, and stay.
    """

    def __init__(self, *names: bytes, server_adds_ids: bool = True) -> None:
        super().__init__()
        self._server_adds_ids = server_adds_ids
        self._names = names

    def parse_json(self, text: bytes) -> Any:
        """Return a document. Its fractions keep all their digits.

        Raises:
            ValueError: the text is not JSON.
        """
        if len(text) > PARSED_BYTES_MAX:
            raise TooComplex
        self.spend(text.count(b",") + text.count(b"{") + text.count(b"["))
        try:
            return _decode_json(text)
        except RecursionError:
            raise TooComplex from None

    def document(self, document: object, *more_names: bytes) -> bytes:
        """Return a document as normalized JSON with sorted keys."""
        try:
            return self.text(_encode_sorted(document), *more_names)
        except RecursionError:
            raise TooComplex from None

    def text(self, text: bytes, *more_names: bytes) -> bytes:
        """Return a text with a placeholder for each value that differs between runs."""
        if len(text) > 2 * END_BYTES:
            head, tail = (
                self.text(it, *more_names) for it in (text[:END_BYTES], text[-END_BYTES:])
            )
            return head + text[END_BYTES:-END_BYTES] + tail
        self.spend(len(text) // STEP_BYTES)
        normal = self._without_generated(text)
        for number, name in enumerate((*self._names, *more_names)):
            if 0 < len(name) <= NAME_BYTES_MAX and name in text:
                normal = self._replace_word(
                    normal, self._without_generated(name), b"\0NAME%d" % number
                )
        return normal

    def _replace_word(self, text: bytes, word: bytes, placeholder: bytes) -> bytes:
        """Replace a word unless it is part of a longer one."""
        self.spend(text.count(word) // 8)
        first, *others = text.split(word)
        parts = [first]
        for after in others:
            is_inside = parts[-1][-1:].isalnum() or after[:1].isalnum()
            parts += word if is_inside else placeholder, after
        return b"".join(parts)

    def _without_generated(self, text: bytes) -> bytes:
        shape = text.translate(HEX_AS_ZERO)  # much faster than the expressions
        if b"0000-00" in shape and self._server_adds_ids:
            text = RFC_3339.sub(b"\0TIME\0", UUID.sub(b"\0UUID\0", text))
        elif b"0000-00" in shape:
            text = RFC_3339.sub(_without_near_time, text)
        return EPOCH.sub(_without_epoch, text) if b"0000000000" in shape else text


def _without_near_time(found: re.Match[bytes]) -> bytes:
    with suppress(ValueError):
        day = date.fromisoformat(found[0][:10].decode())
        if abs((day - datetime.now(UTC).date()).days) <= NEAR_DAYS:
            return b"\0TIME\0"
    return found[0]


def _without_epoch(number: re.Match[bytes]) -> bytes:
    return b"\0TIME\0" if is_recent(int(number[1])) else number[0]
