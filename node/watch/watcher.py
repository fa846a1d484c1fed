"""A watcher, and the index that finds the watchers of a key."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import isqrt
from typing import NamedTuple

from conclave.node.machine.interval import Interval, interval
from conclave.node.proto import rpc
from conclave.node.watch.cost import WATCHER_COST
from conclave.node.watch.interval_map import Group, IntervalMap

_NOPUT = rpc.WatchCreateRequest.NOPUT
_NODELETE = rpc.WatchCreateRequest.NODELETE
_FIRST_KEY = b"\x00"
TREE_INTERVALS_MAX = 10_000
"""Intervals in one tree, which is rebuilt in one step."""


class Selection(NamedTuple):
    """The options of a watcher that determine its events and their encoding."""

    interval: Interval
    puts: bool
    deletes: bool
    prev_kv: bool


class Watcher:
    """A client's watch on one interval, and its progress.

    A synced watcher gets new events together with all other synced watchers. Otherwise it is behind
    and reads history from `next_revision` on.
    """

    __slots__ = (
        "fragment",
        "id",
        "idle",
        "next_revision",
        "progress_notify",
        "selection",
        "start_revision",
        "stream_id",
        "synced",
    )

    def __init__(self, stream_id: int, watcher_id: int, request: rpc.WatchCreateRequest) -> None:
        """Create a watcher from a request. The hub sets its next revision."""
        self.stream_id = stream_id
        self.id = watcher_id
        self.selection = Selection(
            watched_interval(request),
            puts=_NOPUT not in request.filters,
            deletes=_NODELETE not in request.filters,
            prev_kv=request.prev_kv,
        )
        self.start_revision = request.start_revision
        """The requested start, or 0 for the next revision. No progress is sent before the store
        reaches it."""
        self.next_revision = 0
        """Earlier events are not sent. It may be too low while the watcher is synced."""
        self.progress_notify = request.progress_notify
        self.fragment = request.fragment
        self.synced = False
        self.idle = True
        """Whether no event was sent in this interval of progress notifications."""

    def is_at(self, revision: int) -> bool:
        """Whether it may be told the revision that the synced watchers have reached: it is synced,
        has started by then, and has got no later events."""
        return self.synced and max(self.start_revision, self.next_revision - 1) <= revision


class Audience:
    """The watchers with the same selection. An event is matched once for all of them."""

    __slots__ = ("selection", "watchers")

    def __init__(self, selection: Selection) -> None:
        self.selection = selection
        self.watchers: Group[Watcher] = {}


class WatcherIndex:
    """Audiences by interval: single keys in a dict, longer intervals in trees."""

    __slots__ = ("_keys", "_tree_of", "_trees", "audiences")

    def __init__(self) -> None:
        """Start empty."""
        self.audiences: dict[Selection, Audience] = {}
        """None of them is empty. Read-only for callers."""
        self._keys: dict[bytes, tuple[Audience, ...]] = {}
        self._trees: list[IntervalMap[Audience]] = []
        self._tree_of: dict[Audience, IntervalMap[Audience]] = {}

    def add(self, watcher: Watcher) -> int:
        """Add a watcher, which must not be present. Returns the cost."""
        cost = WATCHER_COST
        audience = self.audiences.get(watcher.selection)
        if audience is None:
            audience = self.audiences[watcher.selection] = Audience(watcher.selection)
            cost += self._add_audience(audience)
        audience.watchers[watcher] = None
        return cost

    def discard(self, watcher: Watcher) -> int:
        """Remove a watcher, which must be present. Returns the cost."""
        audience = self.audiences[watcher.selection]
        del audience.watchers[watcher]
        if audience.watchers:
            return WATCHER_COST
        del self.audiences[watcher.selection]
        return WATCHER_COST + self._remove_audience(audience)

    def at(self, key: bytes) -> Iterator[Sequence[Audience]]:
        """The audiences whose interval contains `key`, in portions of limited size. The index may
        change between two portions."""
        if key in self._keys:
            yield self._keys[key]
        for tree in tuple(self._trees):
            yield list(tree.at(key))

    def _add_audience(self, audience: Audience) -> int:
        lo, hi = keys = audience.selection.interval
        if hi == lo + b"\x00":
            self._keys[lo] = (*self._keys.get(lo, ()), audience)
            return WATCHER_COST
        tree = next((tree for tree in self._trees if len(tree) < TREE_INTERVALS_MAX), None)
        if tree is None:
            self._trees.append(tree := IntervalMap())
        tree.add(keys, audience)
        self._tree_of[audience] = tree
        return WATCHER_COST * isqrt(len(tree))  # its share of the next rebuild

    def _remove_audience(self, audience: Audience) -> int:
        lo, hi = keys = audience.selection.interval
        if hi == lo + b"\x00":
            if others := tuple(each for each in self._keys.pop(lo) if each is not audience):
                self._keys[lo] = others
            return WATCHER_COST
        tree = self._tree_of.pop(audience)
        tree.discard(keys, audience)
        if not tree:
            self._trees.remove(tree)
        return WATCHER_COST * 8  # a tree is rebuilt when an eighth of it is removed


def watched_interval(request: rpc.WatchCreateRequest) -> Interval:
    """The interval of a create request. An empty key means the first possible key."""
    return interval(request.key or _FIRST_KEY, request.range_end)
