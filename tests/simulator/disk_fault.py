"""Faults of a simulated disk, and the kinds of writes that they can hit.

A fault waits for a stage of a write of one kind. It then raises an exception that ends the process.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NoReturn

from conclave.store import record
from conclave.store.engine import Operation
from tests.support.memory.engine import MemoryEngineFailed, MemorySnapshot

STAGES = ("before_write", "before_sync", "before_mark", "in_mark", "before_send")
KINDS = ("chunk", "flip", "sweep", "floor", "conf", "applied", "entries")

CRASH_MARKS = {
    "chunk": "crash_in_snapshot_chunk",
    "flip": "crash_at_flip",
    "sweep": "crash_in_sweep",
    "floor": "crash_at_compaction",
    "conf": "crash_at_conf",
}
"""The coverage mark of a crash in a write of this kind."""


class MachineDied(Exception):
    """The process ends here, in the middle of its work."""


class WriteFailed(MachineDied, MemoryEngineFailed):
    """A write or sync has failed; the process ends itself."""


class ReadFailed(MachineDied, MemoryEngineFailed):
    """A block has a wrong checksum; the process ends itself."""

    def __init__(self) -> None:
        super().__init__("corruption: block checksum mismatch")


@dataclass
class Fault:
    """A fault at one stage of a future write."""

    stage: str
    kind: str = "any"
    """The kind of write that it hits; see `KINDS`."""
    skip: int = 0
    """Number of such writes that succeed before."""
    power: bool = False
    """Whether the machine loses its power too."""
    error: str = ""
    """The error that the process gets. Without it, the process ends at once."""


def kinds_of(batch: Sequence[Operation], values: Mapping[bytes, bytes]) -> tuple[str, ...]:
    """Classify a write: "any" and all matching `KINDS`."""
    keys = {key for key, _ in batch}
    current = record.state_prefix(_generation(values.get(record.GENERATION)))
    beside = [
        value for key, value in batch if key[:1] == record.STATE and not key.startswith(current)
    ]
    floor = values.get(record.FLOOR)
    boundary = record.decode_floor(floor).boundary.index if floor is not None else 0
    swept = (
        value is None and key[:1] == record.ENTRY and record.entry_index(key) <= boundary
        for key, value in batch
    )
    found = {
        "chunk": any(value is not None for value in beside),
        "flip": record.GENERATION in keys and record.META not in keys,
        "sweep": record.HEAD not in keys or None in beside or any(swept),
        "floor": record.FLOOR in keys and record.HEAD in keys and record.META not in keys,
        "conf": record.CONF in keys and record.META not in keys,
        "applied": record.APPLIED in keys,
        "entries": any(key[:1] == record.ENTRY and value is not None for key, value in batch),
    }
    return ("any", *(kind for kind in KINDS if found[kind]))


def _generation(value: bytes | None) -> int:
    return record.decode_generation(value) if value is not None else 0


class DamagedSnapshot(MemorySnapshot):
    """A snapshot with unreadable records. Reading one calls `fail`."""

    def __init__(
        self,
        order: list[bytes],
        values: dict[bytes, bytes],
        unreadable: set[bytes],
        fail: Callable[[], NoReturn],
    ) -> None:
        super().__init__(order, values)
        self._unreadable = unreadable
        self._fail = fail

    def get(self, key: bytes) -> bytes | None:
        if key in self._unreadable:
            self._fail()
        return super().get(key)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        return readable(super().scan(lo, hi, reverse=reverse), self._unreadable, self._fail)


def readable(
    found: Iterator[tuple[bytes, bytes]],
    unreadable: Collection[bytes],
    fail: Callable[[], NoReturn],
) -> Iterator[tuple[bytes, bytes]]:
    """Return the records, and call `fail` at the first unreadable one."""
    for key, value in found:
        if key in unreadable:
            fail()
        yield key, value
