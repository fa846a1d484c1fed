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
from conclave.node.machine.interval import contains, interval
from conclave.node.machine.keyspace import Keyspace
from conclave.node.machine.record import CURRENT, DEAD
from conclave.node.machine.steps import Pace
from conclave.node.machine.view import View
from conclave.node.proto import rpc


class Page(msgspec.Struct, frozen=True, gc=False):
    """Consecutive keys of a range."""

    key_values: bytes
    """Field 2 of RangeResponse for each key."""
    keys: int
    more: bool
    """A further key was seen. At an old revision, one may follow without that."""


class Paging:
    """The position of a range that is read in pages.

    It keeps no view, so it can continue after a snapshot has replaced the state.
    """

    __slots__ = ("_at", "_hi", "_keys_only", "_next", "_next_revision", "newest", "revision")

    def __init__(self, request: rpc.RangeRequest, newest: int) -> None:
        """Start at the request's key. `newest` is the store's current revision."""
        lo, self._hi = interval(request.key, request.range_end)
        self._at: bytes | None = lo
        self._keys_only = request.keys_only
        self._next: dict[bytes, bytes | None] = {CURRENT: lo, DEAD: lo}
        """Each table has no key from `_at` up to this one; None = up to the range's end. A scan
        passes over all recently deleted records before its first result. Without this, each page
        would do so again."""
        self._next_revision = newest
        """The revision at which `_next` is true."""
        self.newest = newest
        self.revision = request.revision if request.revision > 0 else newest

    @property
    def next_key(self) -> bytes | None:
        """The start of the next page; None = no key is left."""
        return self._at

    def read(self, keyspace: Keyspace, keys_max: int, bytes_max: int) -> Page | Refusal:
        """Read up to `keys_max` keys. The page ends with the key that reaches `bytes_max`.
        At an old revision it may end earlier, even without any key. A page of 0 keys only looks for
        the next one.

        Refuses with FutureRevision, Compacted.
        """
        refusal = keyspace.check_stored(self.revision)
        if refusal is not None:
            return refusal
        key_values: list[bytes] = []
        size = 0
        at, more = None, False
        for key, record in self._versions(keyspace):
            if not record or len(key_values) == keys_max or size >= bytes_max:
                at, more = key[1:], bool(record)
                break
            key_value = (
                history.without_value(key[1:], record)
                if self._keys_only
                else history.key_value(keyspace.view, record)
            )
            key_values.append(key_value)
            size += len(key_value)
        self._at = at
        return Page(b"".join(key_values), len(key_values), more)

    def _versions(self, keyspace: Keyspace) -> Iterator[Version]:
        if self._at is None:
            return iter(())
        view = keyspace.view
        self._follow_changes(keyspace, self._at)
        live = self._records(view, CURRENT, self._at)
        if self.revision == keyspace.revision:
            return live
        return history.visible_of(view, live, self._records(view, DEAD, self._at), self.revision)

    def _records(self, view: View, table: bytes, at: bytes) -> Iterator[Version]:
        if (start := self._next[table]) is None:
            return
        for version in history.of_table(view, table, max(at, start), self._hi):
            self._next[table] = version[0][1:]
            yield version
        self._next[table] = None

    def _follow_changes(self, keyspace: Keyspace, at: bytes) -> None:
        """Update `_next` for the keys that have moved between the tables since the last page."""
        since, self._next_revision = self._next_revision, keyspace.revision
        if since == keyspace.revision:
            return
        if keyspace.compact_revision <= since < keyspace.revision:
            pace = Pace()
            for event in history.events(keyspace.view, since + 1, keyspace.revision + 1):
                if pace.due(len(event.record)):
                    break
                if contains(at, self._hi, event.key):
                    table = DEAD if event.deleted else CURRENT
                    start = self._next[table]
                    self._next[table] = event.key if start is None else min(start, event.key)
            else:
                return
        self._next = {CURRENT: at, DEAD: at}
