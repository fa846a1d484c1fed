"""Draws the requests of the clients from a seed. Each value is written once.

Writes: 70 % puts, 10 % transactions over two keys, 10 % compare-and-swaps, 10 % deletions. Reads:
80 % of one key, 15 % of several neighbours, 5 % counts.
"""

from __future__ import annotations

from random import Random
from typing import Final

from conclave.tools.check import Operation
from conclave.tools.check.history import (
    Compare,
    DeleteRange,
    Put,
    PutResponse,
    Range,
    RangeResponse,
    Request,
    Txn,
    TxnResponse,
)
from conclave.tools.scenario.plan.drill import Workload

NEIGHBOURS: Final = 4


class RequestGenerator:
    """Draws requests. All clients share it, so that no value is written twice."""

    def __init__(self, workload: Workload, prefix: bytes, seed: int) -> None:
        self._random = Random(seed)  # noqa: S311 -- load, no secret
        self.prefix = prefix
        self._keys = [b"%sk%04d" % (prefix, number) for number in range(workload.keys)]
        self._value_bytes = workload.value_bytes
        self._mixed = workload.mix
        self._values = 0
        self._modified: dict[bytes, int] = {}
        """Key → the last known mod_revision, for compare-and-swaps."""

    def write(self) -> Request:
        """Draw a write."""
        draw = self._random.random() if self._mixed else 0.0
        key = self._random.choice(self._keys)
        if draw < 0.7:
            return Put(key, self.value())
        if draw < 0.8:
            return self._pair(key)
        if draw < 0.9:
            compare = Compare(key, "mod", "=", self._modified.get(key, 0))
            return Txn((compare,), (Put(key, self.value()),), (Range(key),))
        return DeleteRange(key)

    def read(self, *, serializable: bool = False) -> Request:
        """Draw a read."""
        draw = self._random.random() if self._mixed else 0.0
        index = self._random.randrange(len(self._keys))
        key = self._keys[index]
        if draw < 0.8:
            return Range(key, serializable=serializable)
        if draw < 0.95:
            return Range(key, self._end(index + NEIGHBOURS), serializable=serializable)
        return Range(self.prefix + b"k", self._end(), serializable=serializable, count_only=True)

    def value(self) -> bytes:
        """Return a new value."""
        self._values += 1
        return (b"%d." % self._values).ljust(self._value_bytes, b".")

    def learn(self, operation: Operation) -> None:
        """Remember the mod_revision of keys for the next compare-and-swap."""
        match operation.request, operation.response:
            case Put(key=key), PutResponse(revision=revision):
                self._modified[key] = revision
            case Txn(success=(Put(key=key), *_)), TxnResponse(revision=revision, succeeded=True):
                self._modified[key] = revision
            case Txn(), TxnResponse(responses=(RangeResponse(kvs=(kv,)),)):
                self._modified[kv.key] = kv.mod_revision
            case (Txn(failure=(Range(key=key),)), TxnResponse()) | (DeleteRange(key=key), _):
                self._modified.pop(key, None)
            case _:
                pass

    def _pair(self, key: bytes) -> Txn:
        other = self._random.choice(self._keys)
        puts = [Put(each, self.value()) for each in sorted({key, other})]
        return Txn((), (*puts, Range(key)))

    def _end(self, index: int | None = None) -> bytes:
        """Return the end of the range before `index`, or of all keys."""
        if index is None or index >= len(self._keys):
            return self.prefix + b"l"
        return self._keys[index]
