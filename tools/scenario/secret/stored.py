"""Hides the values of a cluster's keys in what programs print. Pure.

    connecting with Zq7vK2pXw9Lm4Rt8    ──►    connecting with (hidden)

A cluster has far more values than `hiding` can index, because that remembers each part of each
secret. Here, a value is found from its beginning, and from that of its lines, words and fields.
"""

from __future__ import annotations

import re
from base64 import b64encode
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from typing import Final

from conclave.prefix import common_length
from conclave.tools.scenario.secret.fields import Named, fields_of
from conclave.tools.scenario.secret.hiding import (
    CHARACTERS_MIN,
    HIDDEN,
    PART_MIN,
    USUAL_WORD,
    WORD,
    WORD_START,
    forms_of,
)
from conclave.tools.scenario.secret.keys import is_password, is_public

BEGINNING_MIN: Final = 16
"""A program may cut a value. This many of its first characters are hidden without the rest."""
STEP: Final = 64
"""A longer text is remembered in overlapping pieces that begin this far apart."""
PARSED_BYTES_MAX: Final = 256 << 10
"""The parsers are slow. After this much, only values that mention a secret are parsed."""
MAY_HAVE_SECRET: Final = re.compile(r"(?i)pass|pwd|secret|token|credential|://[^/\s]*@")
TEXT_RUN: Final = re.compile(rf"[ -~]{{{PART_MIN},}}")
"""A string within a binary value."""
BINARY: Final = re.compile("[\0-\x08\udc80-\udcff]")


class StoredValues:
    """The values that are known so far."""

    def __init__(self) -> None:
        self._names = set[str]()
        self._known = set[Named]()
        self._parsed_bytes = 0
        self._forms = set[str]()
        self._sorted = list[str]()
        self._heads = set[str]()
        """The first `CHARACTERS_MIN` characters of each form."""

    def add(self, stored: Iterable[Named], names: Iterable[str] = ()) -> None:
        """Remember keys and their values.

        Args:
            names: texts that stay readable, such as the names of services. So do the parts of keys.
        """
        self._names.update(names)
        for key, value in stored:
            self._names.update(key.split("/"))
            if (named := (key.rpartition("/")[2], value)) not in self._known:
                self._known.add(named)
                self._forms.update(it for form in self._forms_in(*named) for it in _cut(form))
        if len(self._forms) > len(self._sorted):
            self._sorted = sorted(self._forms)
            self._heads = {form[:CHARACTERS_MIN] for form in self._forms}

    def hide(self, text: str) -> str:
        """Return a text without the values."""
        pieces, done = list[str](), 0
        for at in range(len(text) if self._heads else 0):
            if text[at : at + CHARACTERS_MIN] not in self._heads:
                continue
            if (end := at + self._length_at(text, at)) > max(at, done):
                pieces += () if at < done else (text[done:at], HIDDEN)
                done = end
        return "".join([*pieces, text[done:]])

    def _forms_in(self, name: str, value: str) -> Iterator[str]:
        """Yield the forms in which a program may print a value, or a part of it."""
        words = (it for it in WORD.findall(value) if len(it) >= PART_MIN and not _is_usual(it))
        parts = {("", each) for each in words}
        if BINARY.search(value):
            yield b64encode(value.encode(errors="surrogateescape")).decode()
            # The length before a string may be a printable byte.
            parts |= {("", it) for run in TEXT_RUN.findall(value) for it in (run, run[1:])}
        else:
            parts |= {(name, value), *(("", line.strip()) for line in value.splitlines())}
            self._parsed_bytes += len(value)
            if self._parsed_bytes <= PARSED_BYTES_MAX or MAY_HAVE_SECRET.search(f"{name} {value}"):
                parts |= {each for each in fields_of(name, value) if not is_public(each[0])}
        for text in {text for key, text in parts if _is_hidden(key, text)}:
            yield from forms_of(text)

    def _length_at(self, text: str, at: int) -> int:
        """Return the length of the value at a position; 0 = there is none."""
        rest = text[at : at + STEP + BEGINNING_MIN]
        place = bisect_left(self._sorted, rest)
        neighbours = self._sorted[max(0, place - 1) : place + 1]
        longest = max(common_length([rest, each]) for each in neighbours)
        for length in range(longest, CHARACTERS_MIN - 1, -1):
            found = rest[:length]
            if found in self._names:
                return 0
            if length >= BEGINNING_MIN:
                return length
            is_word = WORD_START.match(text, at) and not rest[length : length + 1].isalnum()
            if found in self._forms and (is_word or (length >= PART_MIN and not found.isalpha())):
                return length
        return 0


def _is_hidden(name: str, text: str) -> bool:
    """Short words and small numbers, such as `true` and `8080`, occur everywhere by chance."""
    return len(text) >= PART_MIN or is_password(name, text) or not _is_usual(text)


def _is_usual(text: str) -> bool:
    return all(USUAL_WORD.fullmatch(each) for each in WORD.findall(text))


def _cut(form: str) -> Iterator[str]:
    for at in range(0, max(1, len(form) - BEGINNING_MIN), STEP):
        yield form[at : at + STEP + BEGINNING_MIN]
