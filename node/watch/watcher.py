"""A watcher, and the index that finds the watchers of a key."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

from conclave.node.machine.answer import Event
from conclave.node.machine.interval import Interval, interval
from conclave.node.proto import rpc
from conclave.node.watch.interval_map import Group, IntervalMap

_NOPUT = rpc.WatchCreateRequest.NOPUT
_NODELETE = rpc.WatchCreateRequest.NODELETE
_FIRST_KEY = b"\x00"
TREE_INTERVALS_MAX = 10_000
"""Intervals in one tree, which is rebuilt in one step."""


class Watcher:
    """A client's watch on one interval, and its progress.

    A synced watcher has seen everything up to the hub's revision. Otherwise it is behind and reads
    history from `next_revision` on.
    """

    __slots__ = (
        "deletes",
        "fragment",
        "id",
        "idle",
        "interval",
        "next_revision",
        "prev_kv",
        "progress_notify",
        "puts",
        "start_revision",
        "stream_id",
        "synced",
    )

    def __init__(self, stream_id: int, watcher_id: int, request: rpc.WatchCreateRequest) -> None:
        """Create a watcher from a request. The hub sets its next revision."""
        self.stream_id = stream_id
        self.id = watcher_id
        self.interval: Interval = watched_interval(request)
        self.start_revision = request.start_revision
        """The requested start, or 0 for the next revision. No progress is sent before the store
        reaches it."""
        self.next_revision = 0
        """Earlier events are not sent. It may be too low while the watcher is synced."""
        self.prev_kv = request.prev_kv
        self.progress_notify = request.progress_notify
        self.fragment = request.fragment
        self.puts = _NOPUT not in request.filters
        self.deletes = _NODELETE not in request.filters
        self.synced = False
        self.idle = True
        """Whether no event was sent in this interval of progress notifications."""

    def wants(self, event: Event) -> bool:
        """Whether to send an event of the watcher's interval."""
        if event.revision < self.next_revision:
            return False
        return self.deletes if event.deleted else self.puts


class WatcherIndex:
    """Watchers by interval: single keys in a dict, longer intervals in trees."""

    __slots__ = ("_keys", "_size", "_tree_of", "_trees")

    def __init__(self) -> None:
        """Start empty."""
        self._keys: dict[bytes, Group[Watcher]] = {}
        self._trees: list[IntervalMap[Watcher]] = []
        self._tree_of: dict[Watcher, IntervalMap[Watcher]] = {}
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def add(self, watcher: Watcher) -> None:
        """Add a watcher, which must not be present."""
        self._size += 1
        lo, hi = watcher.interval
        if hi == lo + b"\x00":
            self._keys.setdefault(lo, {})[watcher] = None
            return
        tree = next((tree for tree in self._trees if len(tree) < TREE_INTERVALS_MAX), None)
        if tree is None:
            self._trees.append(tree := IntervalMap())
        tree.add(watcher.interval, watcher)
        self._tree_of[watcher] = tree

    def discard(self, watcher: Watcher) -> None:
        """Remove a watcher, which must be present."""
        self._size -= 1
        lo, hi = watcher.interval
        if hi == lo + b"\x00":
            group = self._keys[lo]
            del group[watcher]
            if not group:
                del self._keys[lo]
        else:
            tree = self._tree_of.pop(watcher)
            tree.discard(watcher.interval, watcher)
            if not tree:
                self._trees.remove(tree)

    def at(self, key: bytes) -> Iterator[Watcher]:
        """All watchers whose interval contains `key`."""
        found = iter(self._keys.get(key, ()))
        for tree in self._trees:
            found = chain(found, tree.at(key))
        return found


def watched_interval(request: rpc.WatchCreateRequest) -> Interval:
    """The interval of a create request. An empty key means the first possible key."""
    return interval(request.key or _FIRST_KEY, request.range_end)
