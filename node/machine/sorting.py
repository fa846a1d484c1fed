"""Sorts the keys of a range by another property than their key, in steps.

    versions ──add──► runs of a few hundred, each sorted ──write──► merged into the answer

A run is one piece of memory without Python objects for each key, which would be larger than the
answer. A run does not copy a large value. It keeps a *reference*, the header of the version record
(`node.machine.record`), and the value is read from the state (`View`) when it is needed.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterator, Sequence
from heapq import heapify, heappop, heapreplace
from typing import Final

from conclave.node.machine import history
from conclave.node.machine.body import Body
from conclave.node.machine.history import Version
from conclave.node.machine.record import (
    INLINE_BYTES_MAX,
    REFERENCE,
    as_reference,
    create_of,
    main_of,
    version_of,
)
from conclave.node.machine.steps import STEP_BYTES, STEP_KEYS, Steps
from conclave.node.machine.view import View
from conclave.node.proto import kv, rpc

_NUMBERS: Final[dict[int, Callable[[bytes], int]]] = {
    rpc.RangeRequest.VERSION: version_of,
    rpc.RangeRequest.CREATE: create_of,
    rpc.RangeRequest.MOD: main_of,  # the main part of a version's position is its mod revision
}
"""Sort targets that are numbers, each with the function that reads it from a version record."""
_FIELD = 0x12
"""First byte of an encoded KeyValue. The record of a large value begins with its length instead."""


class Last:
    """Wraps a value so that it sorts in descending order."""

    __slots__ = ("value",)

    def __init__(self, value: bytes) -> None:
        self.value = value

    def __lt__(self, other: Last) -> bool:
        return other.value < self.value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Last) and other.value == self.value

    def __hash__(self) -> int:
        return hash(self.value)


Rank = int | bytes | Last
"""The sort key of one key of the range."""


class Run:
    """Sorted keys: encoded KeyValues, or records of large values, one after the other."""

    __slots__ = ("_entries", "_lengths", "_ranks")

    def __init__(self, ranks: array[int], entries: Sequence[bytes]) -> None:
        self._ranks = ranks
        """Empty if the value is the rank."""
        self._lengths = array("I", map(len, entries))
        self._entries = b"".join(entries)

    def walk(self, rank_of: Callable[[bytes], Rank]) -> Iterator[tuple[Rank, bytes]]:
        """The entries with their ranks."""
        at = 0
        for place, length in enumerate(self._lengths):
            entry = self._entries[at : at + length]
            at += length
            yield (self._ranks[place] if self._ranks else rank_of(entry)), entry


class Sorting:
    """The keys of one range. Keys of equal rank stay in the order in which they were added."""

    def __init__(self, view: View, request: rpc.RangeRequest, limit: int) -> None:
        """Only the first `limit` keys are needed."""
        self.count = 0
        """Keys that were added."""
        self._view = view
        self._limit = limit
        self._keys_only = request.keys_only
        self._descending = request.sort_order == rpc.RangeRequest.DESCEND
        self._number = _NUMBERS.get(request.sort_target)
        self._by_key = request.sort_target == rpc.RangeRequest.KEY
        """This always means descending. Scans are in ascending order, so `node.machine.range`
        sorts by key only to reverse the keys of an old revision."""
        self._runs: list[Run] = []

    def add(self, versions: Sequence[Version]) -> Steps[int]:
        """Add versions as a run. Returns the size of what was read."""
        if not versions:
            return 0
        ranks: list[Rank] = []
        entries = [self._entry(*version) for version in versions]
        size = done = sum(map(len, entries))
        if self._by_key:
            ranks += [-place for place in range(self.count, self.count + len(versions))]
        elif self._number is not None:
            sign, number = -1 if self._descending else 1, self._number
            ranks += [sign * number(record) for _, record in versions]
        else:
            for entry in entries:
                ranks.append(self._value(entry))
                if entry[0] != _FIELD:
                    size += self._size(ranks[-1])
                if size - done >= STEP_BYTES:
                    done = size
                    yield
        self.count += len(versions)
        order = sorted(range(len(versions)), key=ranks.__getitem__)[: self._limit]
        numbers = [rank for rank in map(ranks.__getitem__, order) if isinstance(rank, int)]
        self._runs.append(Run(array("q", numbers), [entries[place] for place in order]))
        return size

    def write(self, body: Body) -> Steps[None]:
        """Merge the runs into the answer."""
        heap: list[tuple[Rank, int, bytes, Iterator[tuple[Rank, bytes]]]] = []
        size = 0
        for place, run in enumerate(self._runs):
            entries = run.walk(self._value)
            rank, entry = next(entries)
            heap.append((rank, place, entry, entries))
            size += self._size(rank)
            if size >= STEP_BYTES:
                size = 0
                yield
        self._runs = []
        heapify(heap)
        left, since = min(self._limit, self.count), 0
        while left:
            _, place, entry, entries = heap[0]
            left -= 1
            since += 1
            size += body.add([self._encoded(entry)])
            following = next(entries, None)
            if following is None:
                heappop(heap)
            else:
                heapreplace(heap, (following[0], place, following[1], entries))
            if size >= STEP_BYTES or since >= STEP_KEYS:
                size = since = 0
                yield

    def _entry(self, name: bytes, record: bytes) -> bytes:
        """Return the bytes that a run keeps of a version: its KeyValue, or a reference to it."""
        if self._keeps_no_value:
            return history.without_value(name[1:], record)
        # Byte 0 of a record is the length of its header, and byte 1 has its flags.
        if record[1] & REFERENCE:  # it is a reference already
            return record
        if len(record) > 2 * INLINE_BYTES_MAX:  # an old version comes with its large value
            return as_reference(record)
        return record[record[0] :]  # the KeyValue after the header

    @property
    def _keeps_no_value(self) -> bool:
        return self._keys_only and (self._by_key or self._number is not None)

    def _value(self, entry: bytes) -> Rank:
        """The rank of an entry by its value."""
        found = bytes(kv.Event.FromString(self._key_value_of(entry)).kv.value)
        return Last(found) if self._descending else found

    def _key_value_of(self, entry: bytes) -> bytes:
        return entry if entry[0] == _FIELD else history.key_value(self._view, entry)

    def _encoded(self, entry: bytes) -> bytes:
        """The entry as it is sent."""
        whole = self._key_value_of(entry)
        if not self._keys_only or self._keeps_no_value:
            return whole
        found = kv.Event.FromString(whole)
        found.kv.ClearField("value")
        return found.SerializeToString()

    @staticmethod
    def _size(rank: Rank) -> int:
        """The bytes that were read for a rank."""
        if isinstance(rank, int):
            return 0
        return len(rank.value if isinstance(rank, Last) else rank)
