"""Converts the events of a watch response to JSON once for all watchers that get the same ones.

The responses of such watchers differ only in their *head*, the fields before the events.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from conclave.node.api.json_message import encode
from conclave.node.api.json_stream import json_pieces
from conclave.node.machine.wire import read_varint
from conclave.node.proto import rpc

KEPT_BYTES_MAX: Final = 8 << 20
"""Encoded events whose JSON is kept. It is a few times as large."""
KEPT_MAX: Final = 256

_EVENTS_KEY: Final = 11 << 3 | 2
_LENGTH: Final = 2
"""A wire type of protobuf. All other fields of a head are numbers."""


class _Conversion:
    """Pieces of JSON that several readers share. The reader that is ahead converts the next one."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._rest = pieces
        self._done: list[bytes] = []

    def __iter__(self) -> Iterator[bytes]:
        place = 0
        while True:
            if place == len(self._done):
                piece = next(self._rest, None)
                if piece is None:
                    return
                self._done.append(piece)
            yield self._done[place]
            place += 1


class JsonEvents:
    """The latest conversions of one member."""

    def __init__(self) -> None:
        self._kept: dict[bytes, _Conversion] = {}
        """By encoded events, oldest first."""
        self._kept_bytes = 0

    def pieces(self, response: bytes) -> Iterator[bytes]:
        """Return the JSON of an encoded WatchResponse, as `json_pieces` does."""
        start = _events_start(memoryview(response))
        if not 0 < start < len(response) <= KEPT_BYTES_MAX:
            return json_pieces(rpc.WatchResponse.DESCRIPTOR, [response])
        head = encode(rpc.WatchResponse.FromString(response[:start]))
        return _merged(head, iter(self._conversion(response[start:])))

    def _conversion(self, events: bytes) -> _Conversion:
        conversion = self._kept.get(events)
        if conversion is None:
            conversion = _Conversion(json_pieces(rpc.WatchResponse.DESCRIPTOR, [events]))
            self._kept[events] = conversion
            self._kept_bytes += len(events)
            while self._kept_bytes > KEPT_BYTES_MAX or len(self._kept) > KEPT_MAX:
                oldest = next(iter(self._kept))
                del self._kept[oldest]
                self._kept_bytes -= len(oldest)
        return conversion


def _events_start(response: memoryview) -> int:
    """The offset of the first event, or the length if there is none."""
    at = 0
    while at < len(response) and response[at] != _EVENTS_KEY:
        key, at = read_varint(response, at)
        number, at = read_varint(response, at)
        if key & 7 == _LENGTH:
            at += number
    return at


def _merged(first: bytes, second: Iterator[bytes]) -> Iterator[bytes]:
    """One JSON object with the members of two others, which are not empty."""
    yield b"%b,%b" % (first[:-1], next(second)[1:])
    yield from second
