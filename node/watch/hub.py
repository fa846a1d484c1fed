"""The watch hub: sends events to all watchers of a member, live or from history.

A watcher is in one of two states:

    synced ──► behind   its stream is paused, or a snapshot has replaced the history
    behind ──► synced   it has read the history up to the present
    behind ──► canceled its next revision is compacted

A new watcher is behind if its start revision exists already, else synced.

*Synced* watchers get each revision when it is published, as long as the turn has time for it
(`node.watch.cost`). Otherwise `catch_up` continues in the next turns, and sends the revisions that
were published meanwhile as one batch. A burst of writes then needs few responses for each watcher.
The jobs for synced watchers run one after the other. This makes progress notifications correct: all
earlier events are sent before them.

Watchers that are *behind* read the history in groups. One such *replay* runs at a time, beside the
jobs for synced watchers.

The owner pauses a stream if its client does not read. A stream also counts as paused while it has
more than a few MiB in the output list. Its watchers then fall behind and read the events from
history later. So the memory per stream is limited, and no event is lost.

Source: etcd server/storage/mvcc/watchable_store.go, server/etcdserver/api/v3rpc/watch.go.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain, islice

from conclave.failpoint import armed, failpoint
from conclave.node.machine.answer import Event
from conclave.node.machine.machine import Machine
from conclave.node.proto import rpc
from conclave.node.watch import response
from conclave.node.watch.batch import Batch, Found
from conclave.node.watch.cost import (
    BYTES_PER_COST,
    PIECE_BYTES,
    RESPONSE_COST,
    TURN_COST,
    WATCHER_COST,
    Job,
)
from conclave.node.watch.stream import FRAGMENT_BYTES_MAX, Stream
from conclave.node.watch.watcher import Audience, Watcher, WatcherIndex

CATCH_UP_WATCHERS_MAX = 1024
BATCH_REVISIONS = 1_000
"""Revisions that synced watchers get from the history at a time."""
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
        """A closed stream stays here until its watchers are removed."""
        self._last_stream_id = 0
        self._synced = WatcherIndex()
        self._behind: dict[Watcher, None] = {}
        """Queue of the watchers that are behind, except for those of paused streams."""
        self._replay: Job | None = None
        self._jobs: deque[Job] = deque()
        """Unfinished work on synced watchers: one batch, and at most three jobs for each stream."""
        self._cost = 0
        """The cost of these jobs in this turn."""
        self._unsent: int | None = None
        """The first revision that synced watchers still need; None = they have all."""
        self._batch: Job | None = None
        """The job that sends this revision."""
        self._output: list[tuple[int, bytes]] = []
        self.revision = history.revision
        """The last published revision."""
        self.streams = 0
        """Number of open streams."""
        self.watchers = 0
        """Number of watchers."""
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
        self.streams += 1
        return self._last_stream_id

    def close_stream(self, stream_id: int) -> None:
        """Close a stream and its watchers. Output that was not taken is dropped."""
        stream = self._streams[stream_id]
        stream.closed = stream.paused = True
        self.streams -= 1
        self._opened.discard(stream_id)
        self._notify_at.pop(stream_id, None)
        self._start(self._remove_watchers(stream))

    def _remove_watchers(self, closed: Stream) -> Job:
        while closed.watchers:
            yield self._remove(closed, closed.watchers.popitem()[1])
        del self._streams[closed.id]

    def pause(self, stream_id: int) -> None:
        """Send nothing to a stream except answers to its own requests."""
        stream = self._streams[stream_id]
        stream.paused = True
        for watcher in stream.behind:
            self._behind.pop(watcher, None)

    def resume(self, stream_id: int) -> None:
        """Let the watchers of a paused stream catch up."""
        stream = self._streams[stream_id]
        stream.paused = False
        self._behind |= stream.behind

    @property
    def watchers_unsynced(self) -> int:
        """Number of watchers that are behind, including those of paused streams."""
        return sum(len(stream.behind) for stream in self._streams.values())

    @property
    def replaying(self) -> bool:
        """Whether watchers are reading history that a compaction must not take from them."""
        return self._replay is not None or self._unsent is not None

    @property
    def busy(self) -> bool:
        """Whether `catch_up` has work."""
        return bool(self._jobs or self._behind) or self._replay is not None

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
                self._request_progress(stream)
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
        self.watchers += 1
        if watcher.start_revision > self.revision:
            stream.future[watcher] = None
        self._emit(stream, response.created(header, watcher.id))
        watcher.next_revision = watcher.start_revision or self.revision + 1
        if watcher.next_revision > self.revision:
            self._become_synced(stream, watcher)
        else:
            self._become_behind(stream, watcher)

    def _cancel(self, stream: Stream, watcher_id: int) -> None:
        watcher = stream.watchers.pop(watcher_id, None)
        if watcher is not None:
            self._remove(stream, watcher)
            self._emit(stream, response.canceled(self._header(self.revision), watcher_id))

    def _request_progress(self, stream: Stream) -> None:
        """Requests that wait at the same time get one response."""
        waiting, stream.progress_wanted = stream.progress_wanted, self.revision
        if waiting is None:
            self._start(self._send_progress(stream))

    def _send_progress(self, stream: Stream) -> Job:
        """Send the progress of the whole stream if all its watchers are synced. Otherwise the
        client has to ask again."""
        revision = self._sent_revision
        if revision < max(stream.progress_wanted or 0, stream.synced_at):
            self._jobs.append(self._send_progress(stream))  # after the next batch
        else:
            stream.progress_wanted = None
            if stream.is_current(revision):
                self._emit(stream, response.progress(self._header(revision), response.NO_WATCHER))
        yield RESPONSE_COST

    # Jobs.

    def catch_up(self, revisions_max: int) -> bool:
        """Continue the unfinished jobs, and the replay. Returns True if there is more to do.

        A replay sends up to `revisions_max` revisions. At most one ends in a call, so that a
        compaction can come between two of them.
        """
        if self._jobs:
            self._cost = 0
            self._run_jobs()
        if self._replay is None and self._behind:
            self._replay = self._replay_next_group(revisions_max)
        if self._replay is not None:
            self._continue_replay(self._replay)
        return self.busy

    def _start(self, job: Job) -> None:
        """Queue a job. It runs at once if no other job waits and the turn has time left."""
        self._jobs.append(job)
        if len(self._jobs) == 1:
            self._run_jobs()

    def _run_jobs(self) -> None:
        jobs = self._jobs
        while jobs and self._cost < TURN_COST:
            for cost in jobs[0]:
                self._cost += cost
                if self._cost >= TURN_COST:
                    return
            jobs.popleft()

    def _continue_replay(self, replay: Job) -> None:
        total = 0
        for cost in replay:
            total += cost
            if total >= TURN_COST:
                return
        self._replay = None

    # Events for synced watchers.

    def publish(self, events: Sequence[Event]) -> None:
        """Send all events of one revision to the synced watchers.

        Call it right after the entry is applied and its effects are visible.
        """
        self.revision = events[0].revision
        if self._synced.audiences:
            self._send_live(events)

    def publish_long(self, revision: int) -> None:
        """Publish a revision whose events are not in memory. Watchers read them from history."""
        self.revision = revision
        if self._synced.audiences and self._unsent is None:
            self._unsent, self._batch = revision, self._send_history(revision)
            self._jobs.append(self._batch)

    def publish_each(self, events: Sequence[Event]) -> None:
        """Publish consecutive revisions that have one event each."""
        if self._synced.audiences and self._unsent is None:
            for event in events:
                self.revision = event.revision
                self._send_live((event,))
        self.revision = events[-1].revision

    def replace_history(self, history: Machine) -> None:
        """Continue with the state of an installed snapshot. All watchers read the events that they
        missed."""
        if self._batch is not None:
            self._batch.close()  # it reads the old history
        first = self._sent_revision + 1
        self._history, self._replay = history, None
        self.revision = history.revision
        self._unsent, self._batch = first, self._all_fall_behind(first)
        self._start(self._batch)

    @property
    def _sent_revision(self) -> int:
        """Synced watchers have got all events up to this revision."""
        return self.revision if self._unsent is None else self._unsent - 1

    def _send_live(self, events: Sequence[Event]) -> None:
        if armed:
            failpoint("watch.before-publish")
        if self._unsent is None:
            self._unsent = self.revision
            self._batch = self._send_batch(events, self.revision, self.revision + 1)
            self._start(self._batch)

    def _send_history(self, first: int) -> Job:
        end = self.revision + 1
        if first < self._history.compact_revision:
            yield from self._all_fall_behind(first)
        else:
            yield from self._send_batch(self._history.events(first, end), first, end)

    def _send_batch(self, events: Iterable[Event], first: int, end: int) -> Job:
        """Send the events of the revisions `[first, end)`, or of the first ones of them."""
        batch = Batch(self._synced, self._history.previous_kv, end)
        yield from batch.collect(events, BATCH_REVISIONS, partial(self._postpone, first))
        header = self._header(batch.end - 1) if batch.found else b""
        for audience in list(batch.found):
            found = batch.found.pop(audience)  # freed in this step, not all at the end
            for watcher in list(audience.watchers):
                yield self._send_to_synced(watcher, header, found, batch.end)
        self._end_batch(batch.end)

    def _send_to_synced(self, watcher: Watcher, header: bytes, found: Found, end: int) -> int:
        """Send a watcher's events before the revision `end`. Returns the cost."""
        revision = found.first_revision(watcher.next_revision)
        if revision is None or not watcher.synced:
            return WATCHER_COST  # it starts later, or was removed between two steps
        stream = self._streams[watcher.stream_id]
        if stream.lagging:
            return self._fall_behind(watcher, revision)
        cost = self._send(stream, watcher, header, found)
        watcher.next_revision = end
        return cost

    def _end_batch(self, end: int) -> None:
        """Synced watchers have got all revisions before `end`."""
        if end > self.revision:
            self._unsent = self._batch = None
        else:
            self._unsent, self._batch = end, self._send_history(end)
            self._jobs.append(self._batch)

    def _postpone(self, first: int, audience: Audience) -> Job:
        for watcher in list(audience.watchers):
            yield self._fall_behind(watcher, first)

    def _all_fall_behind(self, first: int) -> Job:
        """Let all synced watchers go on from history, at the revision `first`."""
        end = self.revision + 1
        for stream in list(self._streams.values()):
            for watcher in list(stream.watchers.values()):
                yield self._fall_behind(watcher, first)
        self._end_batch(end)

    # Events for watchers that are behind.

    def _replay_next_group(self, revisions_max: int) -> Job:
        """Serve the first watcher of the queue, and others that need the same part of the
        history."""
        group = self._next_group()
        if not group:
            return
        if armed:
            failpoint("watch.before-history")
        index = WatcherIndex()
        batch = Batch(index, self._history.previous_kv, self.revision + 1)
        oldest = next(iter(group))
        first = min(oldest.next_revision, batch.end)
        events = self._history.events(first, batch.end)
        events = chain(list(islice(events, 1)), events)  # shows the history of this step
        for watcher in group:
            yield index.add(watcher)

        def postpone(audience: Audience) -> Job:
            """These watchers keep their places in the queue."""
            for watcher in list(audience.watchers):
                del group[watcher]
                yield index.discard(watcher)

        # The others may need nothing of this batch. Without the oldest, it would repeat for ever.
        yield from batch.collect(events, revisions_max, postpone, index.audiences[oldest.selection])
        header = self._header(self.revision)
        for watcher in group:
            found = batch.found.get(index.audiences[watcher.selection])
            yield self._advance(watcher, header, found, batch.end)

    def _next_group(self) -> dict[Watcher, None]:
        """Return the first watcher of the queue, and those whose next revision is not older than
        its own. Cancels watchers whose next revision is compacted."""
        group: dict[Watcher, None] = {}
        first = 0
        for watcher in list(islice(self._behind, CATCH_UP_WATCHERS_MAX)):
            stream = self._streams[watcher.stream_id]
            if watcher.next_revision < self._history.compact_revision:
                self._end_compacted(stream, watcher)
            elif stream.paused:
                del self._behind[watcher]  # its stream is closed
            elif not stream.lagging and watcher.next_revision >= first:
                first = first or watcher.next_revision
                group[watcher] = None
        return group

    def _advance(self, watcher: Watcher, header: bytes, found: Found | None, end: int) -> int:
        """Send a watcher's events, and move it to the revision `end` and to the end of the queue.
        Returns the cost."""
        cost = WATCHER_COST
        if watcher not in self._behind:
            return cost  # it was cancelled or paused between two steps
        stream = self._streams[watcher.stream_id]
        if stream.lagging:
            return cost  # other watchers of the stream have filled it in this turn
        if watcher.next_revision < end:
            if found is not None and found.first_revision(watcher.next_revision) is not None:
                cost += self._send(stream, watcher, header, found)
            watcher.next_revision = end
            del self._behind[watcher]
            self._behind[watcher] = None
        if watcher.next_revision > self.revision:
            cost += self._become_synced(stream, watcher)
        return cost

    # Time.

    def tick(self, count: int = 1) -> None:
        """Count ticks. At each interval since a stream was opened, send the current revision to
        its watchers without recent events."""
        self._ticks += count
        for stream_id in sorted(self._opened):  # their first interval has begun with the last tick
            self._notify_at[stream_id] = self._ticks - 1 + self._progress_notify_ticks
        self._opened.clear()
        while self._notify_at:
            stream_id, due = next(iter(self._notify_at.items()))
            if due > self._ticks:
                return
            self._notify_at[stream_id] = self._ticks + self._progress_notify_ticks
            self._notify_at.move_to_end(stream_id)
            stream = self._streams[stream_id]
            if not stream.notifying:
                stream.notifying = True
                self._start(self._notify_idle_watchers(stream))

    def ticks_left(self, ticks_max: int) -> int:
        """Return how many ticks, up to `ticks_max`, the next `tick` may count without delaying a
        progress notification."""
        if self._opened:
            return 1
        due = next(iter(self._notify_at.values()), None)
        return ticks_max if due is None else min(ticks_max, due - self._ticks)

    def _notify_idle_watchers(self, stream: Stream) -> Job:
        revision = self._sent_revision
        header = self._header(revision)
        for watcher in list(stream.watchers.values()):
            if watcher.progress_notify:
                if watcher.idle and not stream.lagging and watcher.is_at(revision):
                    self._emit(stream, response.progress(header, watcher.id))
                watcher.idle = True
            yield RESPONSE_COST
        stream.notifying = False

    # Output.

    def take_output(self) -> list[tuple[int, bytes]]:
        """Return all new responses in order, as (stream ID, encoded WatchResponse)."""
        self._cost = 0
        if not self._output:
            return []
        output, self._output = self._output, []
        for_open_streams = []
        for entry in output:
            stream = self._streams.get(entry[0])
            if stream is not None and not stream.closed:
                stream.queued = 0
                for_open_streams.append(entry)
        return for_open_streams

    def _send(self, stream: Stream, watcher: Watcher, header: bytes, found: Found) -> int:
        """Send the events from the watcher's next revision on. Returns the cost."""
        watcher.idle = False
        queued = stream.queued
        count, pieces = found.since(watcher.next_revision)
        self.events_sent += count
        if watcher.fragment:
            for part in response.fragments(header, watcher.id, pieces, stream.fragment_bytes_max):
                self._emit(stream, part)
        else:
            self._emit(stream, response.with_events(header, watcher.id, pieces))
        size = stream.queued - queued + len(pieces) * PIECE_BYTES
        return RESPONSE_COST + size // BYTES_PER_COST

    def _emit(self, stream: Stream, message: bytes) -> None:
        stream.queued += len(message)
        self._output.append((stream.id, message))

    # Changes between synced and behind. Methods with a result return their cost.

    def _become_synced(self, stream: Stream, watcher: Watcher) -> int:
        self._behind.pop(watcher, None)
        stream.behind.pop(watcher, None)
        stream.synced_at = self.revision
        watcher.synced = True
        return self._synced.add(watcher)

    def _fall_behind(self, watcher: Watcher, revision: int) -> int:
        """If the watcher is synced, let it go on from history. It needs nothing before
        `revision`."""
        if not watcher.synced:
            return WATCHER_COST
        watcher.next_revision = max(watcher.next_revision, revision)
        self._become_behind(self._streams[watcher.stream_id], watcher)
        return WATCHER_COST + self._synced.discard(watcher)

    def _become_behind(self, stream: Stream, watcher: Watcher) -> None:
        """Queue a watcher for catching up."""
        watcher.synced = False
        stream.behind[watcher] = None
        if not stream.paused:
            self._behind[watcher] = None

    def _remove(self, stream: Stream, watcher: Watcher) -> int:
        """Forget a watcher that was taken out of its stream. Jobs skip it from now on."""
        self.watchers -= 1
        stream.future.pop(watcher, None)
        if watcher.synced:
            watcher.synced = False
            return self._synced.discard(watcher)
        self._behind.pop(watcher, None)
        del stream.behind[watcher]
        return WATCHER_COST

    def _end_compacted(self, stream: Stream, watcher: Watcher) -> None:
        del stream.watchers[watcher.id]
        self._remove(stream, watcher)
        compact_revision = self._history.compact_revision
        self._emit(stream, response.compacted(self._header(0), watcher.id, compact_revision))
