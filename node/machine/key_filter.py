"""A filter that shows that a key does not exist, which saves the search before most puts of new
keys.

In LevelDB, the search for a missing key costs more than the rest of a put. So every key sets a bit
at the position of its hash. If the bit is not set, the key does not exist. If it is set, the key
may exist: another key or a deleted one may have set the bit.

The filter is usable once all existing keys were added. That is true at once for an empty keyspace.
After a restart, it becomes true when the comparison of the members' states
(`node.machine.state_hash`) has read all keys. The filter affects the time of a put, not the result.
"""

from __future__ import annotations

from mmap import MAP_PRIVATE, mmap

PLACES: int = 1 << 23
"""Number of bits: 1 MiB. With a million keys, one new key in nine still needs the search."""


class KeyFilter:
    """The filter of one keyspace. Keys are record keys, with the byte of their table."""

    __slots__ = ("_bits", "complete")

    def __init__(self, *, complete: bool) -> None:
        """Start empty. `complete` means that the keyspace is empty too."""
        # Unlike a bytearray, it uses memory only for pages with a set bit.
        self._bits = mmap(-1, PLACES >> 3, flags=MAP_PRIVATE)
        self.complete = complete
        """Whether all existing keys were added."""

    def definitely_absent(self, name: bytes) -> bool:
        """Whether the key certainly does not exist."""
        place = hash(name) & (PLACES - 1)
        return self.complete and not self._bits[place >> 3] >> (place & 7) & 1

    def add(self, name: bytes) -> bool:
        """Add a key. Returns True if it certainly did not exist before."""
        place = hash(name) & (PLACES - 1)
        at, bit = place >> 3, 1 << (place & 7)
        byte = self._bits[at]
        if byte & bit:
            return False
        self._bits[at] = byte | bit
        return self.complete

    def add_all(self, names: list[bytes]) -> list[bytes]:
        """Add keys. Returns those that may have existed before."""
        bits, mask = self._bits, PLACES - 1
        known = []
        for name in names:
            place = hash(name) & mask
            at, bit = place >> 3, 1 << (place & 7)
            byte = bits[at]
            if byte & bit:
                known.append(name)
            else:
                bits[at] = byte | bit
        return known if self.complete else names
