"""The watch hub: sends events to all watchers of a member, live or from history.

A watcher is in one of two states:

    synced ──► behind   its stream is paused, or a revision has too many events to send at once
    behind ──► synced   it has read the history up to the present
    behind ──► canceled its next revision is compacted

A new watcher is behind if its start revision exists already, else synced.

A *synced* watcher gets each event when it is published. A watcher that is *behind* reads history in
bounded steps (`catch_up`). Both write to the same output list, so the responses of a stream keep
their order. This makes progress notifications correct: all earlier events are sent before them.

The owner pauses a stream if its client does not read. A stream also counts as paused while it has
more than a few MiB in the output list. Its watchers then fall behind and read the events from
history later. So the memory per stream is limited, and no event is lost.

Source: etcd server/storage/mvcc/watchable_store.go, server/etcdserver/api/v3rpc/watch.go.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence
from itertools import islice

from conclave.failpoint import armed, failpoint
from conclave.node.machine.answer import Event
from conclave.node.machine.machine import Machine
from conclave.node.machine.puts import Puts
from conclave.node.proto import rpc
from conclave.node.watch import replay, response
from conclave.node.watch.replay import Found, Replay
from conclave.node.watch.response import Encoder
from conclave.node.watch.stream import FRAGMENT_BYTES_MAX, Stream
from conclave.node.watch.watcher import Watcher, WatcherIndex

CATCH_UP_WATCHERS_MAX = 1024
PUBLISH_BYTES_MAX = 16 << 20
"""With more pending output on all streams, watchers fall behind instead of getting new events."""
PUBLISH_EVENTS_MAX = 50_000
"""With more events in one revision, counted once per watcher, all watchers fall behind."""
REMOVED_WATCHERS_MAX = 1024
"""Watchers of a closed stream that are removed at once, and with each tick."""
PROGRESS_NOTIFY_TICKS = 60_000


class WatchHub:
    """All watch streams of one member."""

    def __init__(
        self,
        history: Machine,
        header: Callable[[int], bytes],
        *,
        progress_notify_ticks: int = PROGRESS_NOTIFY_TICKS,
        fragment_bytes_max: int = FRAGMENT_BYTES_MAX,
    ) -> None:
        """`header(revision)` returns the encoded header of a response; revision 0 means none.

        `fragment_bytes_max` is the size at which responses are split, for watchers that allow it.
        """
        self._fragment_bytes_max = fragment_bytes_max
        self._history = history
        self._header = header
        self._progress_notify_ticks = progress_notify_ticks
        self._ticks = 0
        self._notify_at: OrderedDict[int, int] = OrderedDict()
        """Stream → tick of its next progress notifications, in this order."""
        self._opened: set[int] = set()
        """Streams that were opened since the last tick."""
        self._streams: dict[int, Stream] = {}
        self._closing: dict[int, Stream] = {}
        """Those of them that are closed, but still have watchers. They get no output."""
        self._last_stream_id = 0
        self._synced = WatcherIndex()
        self._behind: dict[Watcher, None] = {}
        """Queue of the watchers that are behind. Those of paused streams are in `Stream.parked`."""
        self._replay: Replay | None = None
        self._output: list[tuple[int, bytes]] = []
        self._queued = 0
        """Bytes of all responses in the output list."""
        self.revision = history.revision
        """The last published revision. Synced watchers have seen everything up to it."""
        self.events_sent = 0
        """Number of events sent, counted once per watcher."""

    # Streams.

    def open_stream(self, fragment_bytes_max: int = 0) -> int:
        """Open a stream and return its ID, which is never reused. A size of 0 means the hub's
        default."""
        self._last_stream_id += 1
        bytes_max = fragment_bytes_max or self._fragment_bytes_max
        self._streams[self._last_stream_id] = Stream(self._last_stream_id, bytes_max)
        self._opened.add(self._last_stream_id)
        return self._last_stream_id

    def close_stream(self, stream_id: int) -> None:
        """Close a stream and its watchers. Output that was not taken is dropped."""
        stream = self._closing[stream_id] = self._streams[stream_id]
        stream.paused = True
        self._opened.discard(stream_id)
        self._notify_at.pop(stream_id, None)
        self._remove_watchers(stream)
        if stream.queued:
            self._output = [entry for entry in self._output if entry[0] != stream_id]

    def _remove_watchers(self, closed: Stream) -> None:
        for watcher_id in list(islice(closed.watchers, REMOVED_WATCHERS_MAX)):
            self._unregister(closed, closed.watchers.pop(watcher_id))
        if not closed.watchers:
            del self._streams[closed.id], self._closing[closed.id]

    def pause(self, stream_id: int) -> None:
        """Send nothing to a stream except answers to its own requests."""
        stream = self._streams[stream_id]
        stream.paused = True
        for watcher in stream.watchers.values():
            if not watcher.synced:
                self._behind.pop(watcher, None)
                stream.parked[watcher] = None

    def resume(self, stream_id: int) -> None:
        """Let the watchers of a paused stream catch up."""
        stream = self._streams[stream_id]
        stream.paused = False
        self._behind |= stream.parked
        stream.parked.clear()

    @property
    def watchers(self) -> int:
        """Number of watchers."""
        return sum(len(stream.watchers) for stream in self._streams.values())

    @property
    def streams(self) -> int:
        """Number of open streams."""
        return len(self._streams) - len(self._closing)

    @property
    def watchers_unsynced(self) -> int:
        """Number of watchers that are behind, including those of paused streams."""
        return len(self._behind) + sum(len(stream.parked) for stream in self._streams.values())

    @property
    def watchers_behind(self) -> int:
        """Number of watchers that wait for a step of catching up."""
        return len(self._behind)

    @property
    def replaying(self) -> bool:
        """Whether watchers are in the middle of a revision that takes several steps to read."""
        return self._replay is not None

    # Requests.

    def handle(self, stream_id: int, request: rpc.WatchRequest) -> None:
        """Handle a client's request. Like etcd, it ignores unknown requests."""
        stream = self._streams[stream_id]
        match request.WhichOneof("request_union"):
            case "create_request":
                self._create(stream, request.create_request)
            case "cancel_request":
                self._cancel(stream, request.cancel_request.watch_id)
            case "progress_request":
                self._send_progress(stream)
            case _:
                pass

    def reject(self, stream_id: int, reason: str) -> None:
        """Refuse a create request that the client has no permission for. The stream stays open."""
        header = self._header(self.revision)
        self._emit(self._streams[stream_id], response.rejected(header, reason))

    def _create(self, stream: Stream, request: rpc.WatchCreateRequest) -> None:
        header = self._header(self.revision)
        reason = stream.refusal(request)
        if reason:
            self._emit(stream, response.rejected(header, reason))
            return
        watcher = Watcher(stream.id, request.watch_id or stream.free_id(), request)
        stream.watchers[watcher.id] = watcher
        self._emit(stream, response.created(header, watcher.id))
        watcher.next_revision = watcher.start_revision or self.revision + 1
        if watcher.next_revision > self.revision:
            self._become_synced(watcher)
        else:
            self._become_behind(stream, watcher)

    def _cancel(self, stream: Stream, watcher_id: int) -> None:
        watcher = stream.watchers.pop(watcher_id, None)
        if watcher is not None:
            self._unregister(stream, watcher)
            self._emit(stream, response.canceled(self._header(self.revision), watcher_id))

    def _send_progress(self, stream: Stream) -> None:
        """Send the progress of the whole stream if all its watchers are up to date. Otherwise the
        client has to ask again."""
        watchers = stream.watchers.values()
        if stream.lagging or not watchers:
            return
        if all(self._is_current(watcher) for watcher in watchers):
            header = self._header(self.revision)
            self._emit(stream, response.progress(header, response.NO_WATCHER))

    # Events.

    def publish(self, events: Sequence[Event]) -> None:
        """Send all events of one revision to the synced watchers.

        Call it right after the entry is applied and its effects are visible.
        """
        self.revision = events[0].revision
        if self._synced:
            self._send_live(events)

    def publish_long(self, revision: int) -> None:
        """Publish a revision with too many events for one step. Watchers read them from history."""
        self._fall_behind(revision)
        self.revision = revision
        self._begin_replay()

    def publish_puts(self, puts: Puts) -> None:
        """Publish the events of a run of puts."""
        if self._synced:
            for event in puts.events():
                self.revision = event.revision
                self._send_live((event,))
        self.revision = puts.revision + len(puts) - 1

    def _send_live(self, events: Sequence[Event]) -> None:
        if armed:
            failpoint("watch.before-publish")
        affected: dict[Watcher, list[Event]] = {}
        matches = 0
        for event in events:
            if matches > PUBLISH_EVENTS_MAX:
                self.publish_long(self.revision)
                return
            for watcher in self._synced.at(event.key):
                matches += 1
                if watcher.wants(event):
                    affected.setdefault(watcher, []).append(event)
        encoder = Encoder(self._history.previous_kv, self._header(self.revision))
        for watcher, wanted in affected.items():
            stream = self._streams[watcher.stream_id]
            if stream.lagging or self._queued > PUBLISH_BYTES_MAX:
                watcher.next_revision = self.revision
                self._synced.discard(watcher)
                self._become_behind(stream, watcher)
            else:
                self._send(stream, watcher, Found(wanted), encoder)

    def replace_history(self, history: Machine) -> None:
        """Continue with the state of an installed snapshot. All watchers read the events that they
        missed."""
        self._fall_behind(self.revision + 1)
        self._history, self._replay = history, None
        self.revision = history.revision

    def _fall_behind(self, next_revision: int) -> None:
        """Let all synced watchers go on from history."""
        for stream in self._streams.values():
            for watcher in stream.watchers.values():
                if watcher.synced:
                    watcher.next_revision = max(watcher.next_revision, next_revision)
                    self._synced.discard(watcher)
                    self._become_behind(stream, watcher)

    def catch_up(self, events_max: int) -> bool:
        """Do one bounded step for watchers that are behind. Returns True if there is more to do.

        A replay serves the first watcher of the queue and all others that need the same part of the
        history.
        """
        if not self._behind:
            self._replay = None
            return False
        self._begin_replay()
        if (current := self._replay) is not None and current.step(events_max):
            self._replay = None
            self._advance(current.found, current.end)
        return bool(self._behind)

    def _begin_replay(self) -> None:
        if self._replay is None and (group := self._next_group()):
            if armed:
                failpoint("watch.before-history")
            self._replay = Replay(self._history, group, self.revision)

    def _next_group(self) -> list[Watcher]:
        """Return the first watcher of the queue, and those whose next revision is not older than
        its own. Cancels watchers whose next revision is compacted."""
        group: list[Watcher] = []
        for watcher in list(islice(self._behind, CATCH_UP_WATCHERS_MAX)):
            stream = self._streams[watcher.stream_id]
            if watcher.next_revision < self._history.compact_revision:
                self._end_compacted(stream, watcher)
            elif watcher.next_revision > self.revision:
                self._become_synced(watcher)
            elif not stream.lagging and (
                not group or watcher.next_revision >= group[0].next_revision
            ):
                group.append(watcher)
        return group

    def _advance(self, wanted: dict[Watcher, Found], hi: int) -> None:
        """Send the events and move the watchers to revision `hi` and to the end of the queue.

        If the events of a single revision exceed the output limit, the remaining watchers keep
        their places.
        """
        encoder = Encoder(self._history.previous_kv, self._header(self.revision))
        size = 0
        for watcher, found in wanted.items():
            if watcher.next_revision >= hi or watcher not in self._behind:
                continue  # it may have been cancelled or paused between two steps
            if size >= 2 * replay.OUTPUT_BYTES_MAX:
                break
            stream = self._streams[watcher.stream_id]
            if stream.lagging:
                continue  # other watchers of the stream have filled it in this step
            if found.events or found.earlier:
                size -= stream.queued
                self._send(stream, watcher, found, encoder)
                size += stream.queued
            watcher.next_revision = hi
            del self._behind[watcher]
            if hi > self.revision:
                self._mark_synced(watcher)
            else:
                self._behind[watcher] = None

    # Time.

    def tick(self, count: int = 1) -> None:
        """Count ticks. At each interval since a stream was opened, send the current revision to
        its watchers without recent events."""
        self._ticks += count
        if self._closing:
            self._remove_watchers(next(iter(self._closing.values())))
        for stream_id in sorted(self._opened):  # their first interval has begun with the last tick
            self._notify_at[stream_id] = self._ticks - 1 + self._progress_notify_ticks
        self._opened.clear()
        while self._notify_at:
            stream_id, due = next(iter(self._notify_at.items()))
            if due > self._ticks:
                return
            self._notify_at[stream_id] = self._ticks + self._progress_notify_ticks
            self._notify_at.move_to_end(stream_id)
            stream, header = self._streams[stream_id], self._header(self.revision)
            for watcher in stream.watchers.values():
                if watcher.progress_notify:
                    self._notify_if_idle(stream, watcher, header)

    def ticks_left(self, ticks_max: int) -> int:
        """Return how many ticks, up to `ticks_max`, the next `tick` may count without delaying a
        progress notification."""
        if self._opened or self._closing:
            return 1
        due = next(iter(self._notify_at.values()), None)
        return ticks_max if due is None else min(ticks_max, due - self._ticks)

    def _notify_if_idle(self, stream: Stream, watcher: Watcher, header: bytes) -> None:
        if watcher.idle and not stream.lagging and self._is_current(watcher):
            self._emit(stream, response.progress(header, watcher.id))
        watcher.idle = True

    # Output.

    def take_output(self) -> list[tuple[int, bytes]]:
        """Return all new responses in order, as (stream ID, encoded WatchResponse)."""
        if not self._output:
            return []
        output, self._output = self._output, []
        self._queued = 0
        for stream_id, _ in output:
            stream = self._streams.get(stream_id)
            if stream is not None:
                stream.queued = 0
        return output

    def _send(self, stream: Stream, watcher: Watcher, found: Found, encoder: Encoder) -> None:
        watcher.idle = False
        self.events_sent += found.earlier_events + len(found.events)
        encoded = [encoder.encode(event, watcher.prev_kv) for event in found.events]
        encoded[:0] = found.earlier
        if not watcher.fragment:
            self._emit(stream, response.with_events(encoder.header, watcher.id, encoded))
            return
        for part in response.fragments(
            encoder.header, watcher.id, encoded, stream.fragment_bytes_max
        ):
            self._emit(stream, part)

    def _emit(self, stream: Stream, message: bytes) -> None:
        if stream.id in self._closing:
            return
        stream.queued += len(message)
        self._queued += len(message)
        self._output.append((stream.id, message))

    # Changes between synced and behind.

    def _is_current(self, watcher: Watcher) -> bool:
        """Whether the watcher has seen all events up to the hub's revision."""
        return watcher.synced and watcher.start_revision <= self.revision

    def _become_synced(self, watcher: Watcher) -> None:
        self._behind.pop(watcher, None)
        self._mark_synced(watcher)

    def _mark_synced(self, watcher: Watcher) -> None:
        watcher.synced = True
        self._synced.add(watcher)

    def _become_behind(self, stream: Stream, watcher: Watcher) -> None:
        """Queue a watcher for catching up. It must not be in an index."""
        watcher.synced = False
        (stream.parked if stream.paused else self._behind)[watcher] = None

    def _unregister(self, stream: Stream, watcher: Watcher) -> None:
        if watcher.synced:
            self._synced.discard(watcher)
        else:
            self._behind.pop(watcher, None)
            stream.parked.pop(watcher, None)

    def _end_compacted(self, stream: Stream, watcher: Watcher) -> None:
        del stream.watchers[watcher.id]
        self._unregister(stream, watcher)
        compact_revision = self._history.compact_revision
        self._emit(stream, response.compacted(self._header(0), watcher.id, compact_revision))
