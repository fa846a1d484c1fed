"""RangeStream: reads a range in pages of limited size.

All pages show the revision of the first one. While that is the newest revision, the current keys
are read, and later the history. A compaction above it ends the stream. Pages follow the key order,
because sorting or filtering would need the whole range first.

Source: etcd (3.7) server/etcdserver/v3_server.go, RangeStream.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from conclave.node.machine import history
from conclave.node.machine.errors import Refusal
from conclave.node.machine.history import Version
from conclave.node.machine.interval import interval
from conclave.node.machine.keyspace import Keyspace
from conclave.node.proto import rpc


class Page(msgspec.Struct, frozen=True, gc=False):
    """Consecutive keys of a range."""

    key_values: bytes
    """Field 2 of RangeResponse for each key. Empty if keys are only counted."""
    keys: int


class Paging:
    """The position of a range that is read in pages.

    It keeps no view, so it can continue after a snapshot has replaced the state.
    """

    __slots__ = ("_at", "_hi", "_keys_only", "newest", "revision")

    def __init__(self, request: rpc.RangeRequest, newest: int) -> None:
        """Start at the request's key. `newest` is the store's current revision."""
        lo, self._hi = interval(request.key, request.range_end)
        self._at: bytes | None = lo
        self._keys_only = request.keys_only
        self.newest = newest
        self.revision = request.revision if request.revision > 0 else newest

    @property
    def ended(self) -> bool:
        """Whether no key is left."""
        return self._at is None

    def read(self, keyspace: Keyspace, keys_max: int, bytes_max: int) -> Page | Refusal:
        """Read up to `keys_max` keys. The page ends with the key that reaches `bytes_max`.
        At an old revision it may end earlier, even without any key.

        Refuses with FutureRevision, Compacted.
        """
        refusal = keyspace.check_stored(self.revision)
        if refusal is not None:
            return refusal
        key_values: list[bytes] = []
        size = 0
        at = None
        for key, record in self._versions(keyspace):
            if not record or (key_values and (len(key_values) == keys_max or size >= bytes_max)):
                at = key[1:]
                break
            key_value = (
                history.without_value(key[1:], record)
                if self._keys_only
                else history.key_value(keyspace.view, record)
            )
            key_values.append(key_value)
            size += len(key_value)
        self._at = at
        return Page(b"".join(key_values), len(key_values))

    def count(self, keyspace: Keyspace, keys_max: int) -> Page | Refusal:
        """Count up to `keys_max` keys. Refuses like `read`."""
        refusal = keyspace.check_stored(self.revision)
        if refusal is not None:
            return refusal
        count, at = 0, None
        for key, record in self._versions(keyspace):
            if not record or count == keys_max:
                at = key[1:]
                break
            count += 1
        self._at = at
        return Page(b"", count)

    def _versions(self, keyspace: Keyspace) -> Iterator[Version]:
        if self._at is None:
            return iter(())
        if self.revision == keyspace.revision:
            return history.current(keyspace.view, self._at, self._hi)
        return history.visible(keyspace.view, self._at, self._hi, self.revision)
