"""Checks that the current keys of a state agree with its history.

A record can change before LevelDB computes its checksum. Members notice that by comparing their
states, but a survivor has no other member left.
"""

from __future__ import annotations

from conclave.chunks import Chunk
from conclave.node.machine.record import (
    CURRENT,
    INLINE_BYTES_MAX,
    LEASE_KEY,
    REFERENCE,
    REVISION,
    as_reference,
    lease_of,
    number,
    summarized,
)


class CrossCheck:
    """Checks the records that pass through it."""

    def __init__(self) -> None:
        self._keys = 0
        self._is_contradicted = False
        self._awaited: set[int] = set()
        """The hashes of the current versions that the history has not shown yet."""
        self._lease_balance = 0
        """The sum of the hashes of the leases' keys that are expected, minus those found."""

    def passing(self, chunk: Chunk) -> Chunk:
        """Check and return the next records of a state, which must be in key order."""
        awaited = self._awaited
        for key, record in chunk:
            table = key[:1]
            if table == REVISION:
                if (hashed := hash(record)) in awaited:
                    awaited.remove(hashed)
                elif len(record) > INLINE_BYTES_MAX:
                    awaited -= {hash(as_reference(record)), hash(summarized(record))}
            elif table == CURRENT:
                self._keys += 1
                awaited.add(hash(record))
                if lease := lease_of(record):
                    self._lease_balance += hash(LEASE_KEY + number(lease) + key[1:])
                if not (key[1:] in record or record[1] & REFERENCE):
                    self._is_contradicted = True
            elif table == LEASE_KEY:
                self._lease_balance -= hash(key)
        return chunk

    def agrees(self, keys: int) -> bool:
        """The result after all records. `keys` is the number of live keys in the history."""
        differs = self._awaited or self._lease_balance or self._is_contradicted
        return self._keys == keys and not differs
