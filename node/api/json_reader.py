"""Reads JSON in short steps, while it arrives.

The reader looks at a *window* of a few KiB. A value that lies inside the window is parsed at once.
Any other object, list or string is reported as `Long`, and the caller then reads its parts. No step
grows with the input, and text that has been read takes no memory.

All methods raise ValueError for invalid JSON.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable
from enum import Enum
from typing import Any, Final

from conclave.node.api.json_message import NUMBER_CHARS_MAX, parse_value
from conclave.node.machine.steps import Steps

WINDOW_BYTES: Final = 4 << 10

_NOT_SPACE = re.compile(r"[^ \t\r\n]")
_END_OF_WORD = re.compile(r"[^-+.0-9a-zA-Z]")
_COMMA = re.compile(r"[ \t\r\n]*,[ \t\r\n]*")
_CHARACTERS = re.compile(r'(?:[^"\\]+|\\u.{4}|\\[^u])+', re.DOTALL)
"""The content of a string, up to its end or to an incomplete escape."""
_ESCAPE_CHARS: Final = len(r"\ud800")
_Utf8Decoder = codecs.getincrementaldecoder("utf-8")


class Long(Enum):
    """A value of which only the first character has been read."""

    OBJECT = "{"
    LIST = "["
    STRING = '"'


class JsonReader:
    """The JSON text of one request body."""

    def __init__(self) -> None:
        self._unread = bytearray()
        self._ended = False
        self._decode = _Utf8Decoder().decode
        self._window = ""
        self._at = 0
        self.bytes_read = 0
        """Bytes that have entered the window so far."""
        self.starved = False
        """Further steps achieve nothing before `add` or `end`."""

    def add(self, data: bytes) -> None:
        """Append bytes to the input."""
        self._unread += data
        self.starved = False

    def end(self) -> None:
        """Note that the input is complete."""
        self._ended = True
        self.starved = False

    def peek(self) -> Steps[str]:
        """Skip whitespace and return the next character; "" = the input has ended."""
        while not (found := _NOT_SPACE.search(self._window, self._at)):
            self._at = len(self._window)
            if not (yield from self._move_window()):
                return ""
        self._at = found.start()
        return found[0]

    def value(self) -> Steps[Any]:
        """Read the next value, or the beginning of a `Long` one."""
        first = yield from self.peek()
        if first not in ("{", "[", '"'):
            return (yield from self._word())
        try:
            value, self._at = parse_value(self._window, self._at)
        except ValueError:  # if it is invalid, reading its parts finds the error again
            self._at += 1
            yield
            return Long(first)
        return value

    def members(self, take: Callable[[str, Any], Steps[None]]) -> Steps[None]:
        """Read a long object. `take` gets each name and value, and has to read a `Long` value."""
        ended = yield from self._accept("}")
        while not ended:
            name = yield from self.value()
            if name is Long.STRING:
                name = yield from self.string()
            if not isinstance(name, str) or not (yield from self._accept(":")):
                raise ValueError("expected a name in quotes and a colon")
            yield from take(name, (yield from self.value()))
            ended = yield from self._ends_with("}")

    def elements(self, take: Callable[[list[Any]], Steps[None]]) -> Steps[None]:
        """Read a long list. `take` gets several short elements, or a single `Long` one to read."""
        ended = yield from self._accept("]")
        while not ended:
            if short := self._short_elements():
                yield from take(short)
            yield from take([(yield from self.value())])
            ended = yield from self._ends_with("]")

    def characters(self, take: Callable[[str], object]) -> Steps[None]:
        """Read a long string, and pass it to `take` in pieces."""
        while True:
            rest = self._window[self._at :]
            escaped = _CHARACTERS.match(rest) if "\\" in rest else None
            raw = escaped[0] if escaped else rest.partition('"')[0].partition("\\")[0]
            piece, _ = parse_value(f'"{raw}"', 0)
            self._at += len(raw)
            if rest.startswith('"', len(raw)):
                self._at += 1
                take(piece)
                return
            if "\ud800" <= piece[-1:] < "\udc00":  # keep a surrogate pair in one piece
                piece, self._at = piece[:-1], self._at - _ESCAPE_CHARS
            take(piece)
            if not (yield from self._move_window()):
                raise ValueError("unterminated string")

    def string(self) -> Steps[str]:
        """Read a long string as a whole."""
        pieces: list[str] = []
        yield from self.characters(pieces.append)
        return "".join(pieces)

    def skip(self, value: Any) -> Steps[None]:
        """Read and drop the rest of a value."""
        if value is Long.OBJECT:
            yield from self.members(lambda _, inner: self.skip(inner))
        elif value is Long.LIST:
            yield from self.elements(lambda inner: self.skip(inner[0]))
        elif value is Long.STRING:
            yield from self.characters(lambda _: None)

    def _word(self) -> Steps[Any]:
        """Read a number, true, false or null."""
        while not _END_OF_WORD.search(self._window, self._at):
            if len(self._window) - self._at > NUMBER_CHARS_MAX:
                raise ValueError("a number is too long")
            if not (yield from self._move_window()):
                break
        value, self._at = parse_value(self._window, self._at)
        return value

    def _short_elements(self) -> list[Any]:
        """Read the elements of a list that lie in the window together with their comma."""
        found: list[Any] = []
        if start := _NOT_SPACE.search(self._window, self._at):
            self._at = start.start()
        while True:
            try:
                value, end = parse_value(self._window, self._at)
            except ValueError:
                return found
            if not (comma := _COMMA.match(self._window, end)):
                return found
            found.append(value)
            self._at = comma.end()

    def _accept(self, character: str) -> Steps[bool]:
        found = (yield from self.peek()) == character
        self._at += found
        return found

    def _ends_with(self, bracket: str) -> Steps[bool]:
        found = yield from self.peek()
        if found not in (",", bracket):
            raise ValueError(f"expected ',' or '{bracket}'")
        self._at += 1
        return found == bracket

    def _move_window(self) -> Steps[bool]:
        """Wait for more text, and append it to the rest of the window. False = there is no more."""
        while not (self._unread or self._ended):
            self.starved = True
            yield
        data = self._unread[:WINDOW_BYTES]
        del self._unread[:WINDOW_BYTES]
        self.bytes_read += len(data)
        self._window, self._at = self._window[self._at :] + self._decode(data, not data), 0
        yield
        return bool(data)
