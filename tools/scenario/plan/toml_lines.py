"""Finds the line of each value in a valid TOML document, which `tomllib` does not tell. Pure."""

from __future__ import annotations

import re
import tomllib
from collections import Counter, deque
from typing import Final

TOKEN: Final = re.compile(
    r'"""(?:\\.|[^\\])*?"{3,5}|"(?:\\.|[^"\\])*"'
    r"|'''.*?'{3,5}|'[^']*'"
    r"|#[^\n]*|[\w-]+|\S|\n",
    re.DOTALL,
)
"""A string, comment, word, sign or line end. `a = "b c" # d` has four tokens."""
ValuePath = tuple[str | int, ...]
"""Keys, and indexes of arrays."""


def value_lines(text: str) -> dict[ValuePath, int]:
    """Return the line, from 0, in which each key, table and element first occurs."""
    return _Scanner(text).document()


class _Scanner:
    def __init__(self, text: str) -> None:
        self._tokens = deque(it for it in TOKEN.findall(f"{text}\n") if not it.startswith("#"))
        self._line = 0
        self._lines: dict[ValuePath, int] = {(): 0}
        self._lengths = Counter[ValuePath]()
        """The lengths of the arrays of tables so far."""

    def document(self) -> dict[ValuePath, int]:
        table: ValuePath = ()
        while self._tokens:
            if self._skip("["):
                table = self._header()
            elif not self._skip("\n", "]"):
                self._pair(table)
        return self._lines

    def _header(self) -> ValuePath:
        is_array = self._skip("[")
        path = self._key(())
        if is_array:
            self._lengths[path] += 1
            path = self._record((*path, self._lengths[path] - 1))
        return path

    def _pair(self, table: ValuePath) -> None:
        path = self._key(table)
        self._skip("=")
        self._value(path)

    def _key(self, table: ValuePath) -> ValuePath:
        if length := self._lengths[table]:
            table = (*table, length - 1)
        (name,) = tomllib.loads(f"{self._take()} = 0")
        path = self._record((*table, name))
        return self._key(path) if self._skip(".") else path

    def _value(self, path: ValuePath) -> None:
        if self._skip("{"):
            while self._has_item():
                self._pair(path)
        elif self._skip("["):
            index = 0
            while self._has_item():
                self._value(self._record((*path, index)))
                index += 1
        else:
            while self._tokens[0] not in (",", "]", "}", "\n"):
                self._take()

    def _has_item(self) -> bool:
        while self._skip(",", "\n"):
            pass
        return not self._skip("]", "}")

    def _record(self, path: ValuePath) -> ValuePath:
        self._lines.setdefault(path, self._line)
        return path

    def _skip(self, *signs: str) -> bool:
        return self._tokens[0] in signs and bool(self._take())

    def _take(self) -> str:
        token: str = self._tokens.popleft()
        self._line += token.count("\n")
        return token
