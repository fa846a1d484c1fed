"""One client's watch stream: its watchers, their IDs, and the size of its pending output."""

from __future__ import annotations

from conclave.node.proto import rpc
from conclave.node.watch import response
from conclave.node.watch.watcher import Watcher, watched_interval

TURN_BYTES_MAX = 4 << 20
"""Pending output above which the stream's watchers have to catch up later."""
FRAGMENT_BYTES_MAX = 1_572_864 + 512 * 1024
"""The default size at which etcd splits responses: its maximum message size."""


class Stream:
    """The watchers of one client."""

    __slots__ = (
        "behind",
        "closed",
        "fragment_bytes_max",
        "future",
        "id",
        "next_id",
        "notifying",
        "paused",
        "progress_wanted",
        "queued",
        "synced_at",
        "watchers",
    )

    def __init__(self, stream_id: int, fragment_bytes_max: int) -> None:
        """Start without watchers."""
        self.id = stream_id
        self.fragment_bytes_max = fragment_bytes_max
        self.watchers: dict[int, Watcher] = {}
        self.next_id = 0
        self.paused = False
        self.queued = 0
        """Bytes of this stream in the output list."""
        self.closed = False
        """A closed stream gets no output. Its watchers are removed in steps."""
        self.behind: dict[Watcher, None] = {}
        """The watchers that are not synced."""
        self.future: dict[Watcher, None] = {}
        """Watchers whose start revision may not exist yet."""
        self.synced_at = 0
        """The hub's revision when a watcher last became synced. The client may know it."""
        self.progress_wanted: int | None = None
        """The hub's revision at the last progress request; None = no request waits."""
        self.notifying = False
        """A job for its periodic progress notifications is unfinished."""

    @property
    def lagging(self) -> bool:
        """Whether events must wait, because the stream is paused or has too much output."""
        return self.paused or self.queued > TURN_BYTES_MAX

    def is_current(self, revision: int) -> bool:
        """Whether the stream has watchers, and all are synced and have started by `revision`."""
        if self.lagging or self.behind or not self.watchers:
            return False
        while self.future:
            watcher, _ = self.future.popitem()
            if watcher.start_revision > revision:
                self.future[watcher] = None
                return False
        return True

    def refusal(self, request: rpc.WatchCreateRequest) -> str:
        """Return why a create request must be refused, or "". The checks have etcd's order."""
        if request.start_revision < 0:
            return response.COMPACTED
        lo, hi = watched_interval(request)
        if hi is not None and hi <= lo:
            return response.EMPTY_INTERVAL
        if request.watch_id and request.watch_id in self.watchers:
            return response.DUPLICATE_ID
        return ""

    def free_id(self) -> int:
        """Return the next ID that is not in use, counting from 0."""
        while self.next_id in self.watchers:
            self.next_id += 1
        self.next_id += 1
        return self.next_id - 1
