"""Records the changes of a cluster. It runs in a worker, for as long as one recording lasts.

It reads the watch in bursts, which costs far less CPU time than a wakeup for each write. At each
*poll*, a linearizable read gives the cluster's revision. Once that revision is saved, so is every
write that was acknowledged before the poll. The lag is the age of the last such poll.

The recorder exits if no member serves it for a while. The supervisor then starts another one, with
the present endpoints and login.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from itertools import cycle
from pathlib import Path
from typing import Any, Final, NamedTuple, TypedDict

from msgspec.structs import replace

from conclave.cluster.backups.changes import bookmark
from conclave.cluster.backups.changes.bookmark import Bookmark
from conclave.cluster.backups.changes.extras import Extras
from conclave.cluster.backups.changes.feed import Feed, Gap
from conclave.cluster.backups.changes.layout import MARK_MS, Users
from conclave.cluster.backups.changes.nudge import SAVE_TIMES
from conclave.cluster.backups.changes.timing import Timing
from conclave.cluster.backups.changes.writer import Piece, Writer
from conclave.cluster.backups.destination.errors import hint_of
from conclave.cluster.backups.destination.interface import Destination
from conclave.cluster.host.boot_clock import now_s
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.times.clock import Clock
from conclave.node.client.etcd_client import ClientError, EtcdClient, Unreachable
from conclave.node.client.token import REJECTED
from conclave.node.proto import rpc

BURST_S: Final = MARK_MS / 1e3
BURST_BYTES: Final = 256 << 10
"""After a larger burst, more is likely to wait."""
BATCH_BYTES: Final = 4 << 20
POLL_S_MAX: Final = 0.5
"""Each poll confirms a revision for the next `TOLERANCE_S`."""
REQUEST_S: Final = (1.0, 2.0, 5.0)
"""Timeouts, by the failures in a row. So a paused member is left soon, but a slow one works."""
STUCK_S: Final = 5.0
"""A watch that is behind and delivers nothing for this long is left. The next one gets twice the
time, because the member may be preparing a very large response. The recorder also tries the members
for that long before it exits."""


class Report(TypedDict):
    """The state of the recorder, for the supervisor."""

    recording: str
    endpoint: str
    revision: int
    """The last one that is saved."""
    saved_s: float | None
    """All writes before this time of `now_s` are saved; None = no poll has confirmed that yet."""
    timed_s: float
    """The saved batches have the times up to this one of `now_s`. An idle recorder writes none,
    unless it is asked to."""
    error: str
    """Why the destination does not get the changes; "" = it does."""
    hint: list[Any]
    """For `error`, as `Hint.document`."""


Steps = Generator[Report | None, bytes, None]
"""Yields several times a second. It receives `SAVE` and `SAVE_TIMES`."""


@dataclass(frozen=True, slots=True)
class Job:
    """What to record, and how."""

    destination: Destination
    data: Path
    prefix: str
    """Of the recording's name."""
    encrypt_to: str
    lag_s: float
    clock: Clock
    """The supervisor's."""
    endpoints: Sequence[str]
    connect: Callable[[str, float], EtcdClient]
    """Returns a client of an endpoint, with a timeout."""
    cluster_id: int
    """0 = any."""
    runs_etcd: bool
    fetch_users: Callable[[str], Users]
    """From an endpoint."""
    has_snapshot: Callable[[str], bool]
    """As for `Writer`."""
    other_snapshots: Callable[[], set[str]]
    """The names of those that other writers have saved under the cluster's name."""


class Poll(NamedTuple):
    """One linearizable read. The times are those of `now_s`."""

    revision: int
    asked_s: float
    answered_s: float


class Recorder:
    """One process of a recording."""

    def __init__(self, job: Job) -> None:
        self._job = job
        self._poll_s = min(job.lag_s / 2, POLL_S_MAX)
        self._endpoint = ""
        self._extras = Extras(
            lambda: job.fetch_users(self._endpoint), status_is_logged=job.runs_etcd
        )
        self._writer: Writer | None = None
        self._end: Bookmark
        """After the changes that were taken from the feed. It exists with the writer."""
        self._events: list[bytes] = []
        self._marks: list[tuple[float, int]] = []
        """Both are of the next batch. The times are steady."""
        self._timing = Timing(job.clock, job.data)
        self._extras_s = 0.0
        """The batches have the leases and users up to this steady time."""
        self._has_changes = False
        """Whether the writer has more than times to save."""
        self._lacks_times = False
        """Whether the next poll writes a batch in any case."""
        self._times_asked_s = self._sealed_poll_s = self._timed_s = 0.0
        self._complete_s = 0.0
        """The batches that the writer has got have all changes up to this time."""
        self._asked_s = 0.0
        """When the supervisor has last asked to save at once."""
        self._others: set[str] = set()
        self._failures = 0
        self._stuck_s = STUCK_S
        self._served_s = now_s()
        self._reported: Report | None = None

    def run(self) -> Generator[Report | None, bytes, str]:
        """Record until there is a gap, and return its reason. Yields like `Steps`.

        Raises:
            ClientError: no member serves the recorder.
        """
        try:
            yield from self._try_members()
        except Gap as gap:
            self._seal(for_times=True)
            yield from self._await(lambda writer: writer.is_done)
            bookmark.end_recording(self._job.data)
            return str(gap)
        raise AssertionError

    def _try_members(self) -> Steps:
        connect = cache(self._job.connect)  # a client keeps its token
        for self._endpoint in cycle(self._job.endpoints):  # noqa: B020
            timeout_s = REQUEST_S[min(self._failures, len(REQUEST_S) - 1)]
            try:
                with connect(self._endpoint, timeout_s) as client:
                    yield from self._follow(client)
            except ClientError as error:
                self._failures += 1
                self._seal(for_times=self._failures == 1)  # the cluster may never serve again
                if str(error).endswith(REJECTED):  # each attempt costs the member a password hash
                    yield from self._await(lambda writer: writer.is_done)
                    raise
                has_tried_all = self._failures >= len(self._job.endpoints)
                is_saved = self._writer is None or self._writer.is_done
                if has_tried_all and is_saved and now_s() > self._served_s + self._stuck_s:
                    raise
                yield self._report()
                time.sleep(BURST_S)
            else:
                yield from self._await(lambda writer: not writer.is_full or writer.is_lost)

    def _follow(self, client: EtcdClient) -> Steps:
        """Record from one member. Returns if the writer is full. The watch then ends, because a
        watcher that does not read costs the member memory and CPU time."""
        writer = self._writer or self._begin(client)
        poll = self._poll(client)
        is_open, moved_s = True, poll.asked_s
        with closing(Feed(client, self._end.revision, self._end.checksum)) as feed:
            while not writer.is_full:
                size = self._take(feed, BURST_S / 10 if is_open else BURST_S)
                self._extras.read_ttls(client)
                moved_s = now_s() if feed.has_received or not is_open else moved_s
                if is_open and feed.revision >= poll.revision:
                    self._confirm(client, poll)
                    is_open = False
                elif now_s() > moved_s + self._stuck_s:
                    self._stuck_s *= 2
                    self._served_s = now_s()
                    raise Unreachable(f"{self._endpoint} sends no changes")
                elif sum(map(len, self._events)) > BATCH_BYTES or self._is_old():
                    self._seal()
                yield from self._step(writer)
                due_s = poll.asked_s + (0.0 if self._asked_s > poll.asked_s else self._poll_s)
                if not is_open and now_s() >= due_s:
                    poll, is_open = self._poll(client), True
                elif 0 < size < BURST_BYTES and not is_open:
                    time.sleep(max(0.0, min(BURST_S, due_s - now_s())))
        self._seal()

    def _poll(self, client: EtcdClient) -> Poll:
        self._timing.read_record()
        asked_s, revision = now_s(), self._read(client).revision
        if revision < self._end.revision:
            raise Gap(f"the cluster went back from revision {self._end.revision} to {revision}")
        return Poll(revision, asked_s, now_s())

    def _read(self, client: EtcdClient) -> rpc.ResponseHeader:
        """The header of a linearizable read, if the member belongs to the recorded cluster."""
        header = client.linearizable_header()
        if self._job.cluster_id not in (0, header.cluster_id):
            raise Unreachable(f"{self._endpoint} belongs to a different cluster")
        if self._writer is not None and header.cluster_id != self._end.cluster_id:
            raise Gap("the cluster has a new ID")
        return header

    def _begin(self, client: EtcdClient) -> Writer:
        """Continue at the bookmark, or begin a new recording."""
        job, extras, header = self._job, self._extras, self._read(client)
        start = bookmark.read_bookmark(job.data, job.destination.location, job.encrypt_to)
        if start is not None and start.recording.startswith(job.prefix):
            extras.resume(start.leases, start.users)
        else:
            extras.begin(client)
            start = Bookmark(
                recording=f"{job.prefix}{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{os.urandom(3).hex()}",
                location=job.destination.location,
                encrypt_to=job.encrypt_to,
                cluster_id=header.cluster_id,
                revision=header.revision,
                time_s=self._timing.now_s(),
                leases=extras.lease_sum,
                users=extras.users,
            )
            bookmark.write_bookmark(job.data, start)
        pause_s = 0.9 * (job.lag_s - 2 * self._poll_s)
        self._end, self._extras_s = start, start.time_s
        self._timing.begin(start.revision, start.time_s)
        callbacks = job.has_snapshot, self._look_for_others
        self._writer = Writer(job.destination, job.data, start, pause_s, *callbacks)
        if not start.number:  # the first file shows a reader that none is missing
            self._lacks_times = self._has_changes = True
        return self._writer

    def _look_for_others(self) -> None:
        """A cluster that was restored from these backups counts as the successor of this one,
        unless this one saves another file. It may be only a rehearsal."""
        known, self._others = self._others, self._job.other_snapshots()
        if self._others - known:
            self._lacks_times = True

    def _take(self, feed: Feed, wait_s: float) -> int:
        """Add the events that have arrived to the next batch, and return their size."""
        events, leases = feed.take(wait_s)
        if self._timing.has_stepped:
            self._seal(for_times=True)
        if events:
            self._events.append(events)
            self._marks.append((self._timing.now_s(), feed.revision))
            self._extras.note_leases(leases)
            self._end = replace(self._end, revision=feed.revision, checksum=feed.checksum)
        return len(events)

    def _is_old(self) -> bool:
        """Whether the next batch should not wait for a watch that is behind."""
        return bool(self._marks) and self._timing.now_s() > self._marks[0][0] + 1.5 * self._poll_s

    def _confirm(self, client: EtcdClient, poll: Poll) -> None:
        """End a poll whose revision has arrived."""
        steady_s = self._timing.steady_s
        self._timing.confirm(poll.revision, steady_s(poll.asked_s), steady_s(poll.answered_s))
        self._extras.poll(client)
        if self._seal(for_times=self._lacks_times or self._times_asked_s > self._sealed_poll_s):
            self._sealed_poll_s = poll.asked_s
        self._failures, self._served_s, self._stuck_s = 0, now_s(), STUCK_S
        if self._extras.is_complete:
            self._complete_s, self._extras_s = poll.asked_s, steady_s(poll.asked_s)

    def _seal(self, *, for_times: bool = False) -> bool:
        """Give the next batch to the writer. Without changes, there is one only `for_times`."""
        extras = self._extras
        if self._writer is None or not ((news := extras.news()) or self._events or for_times):
            return False
        self._has_changes |= bool(news or self._events)
        times = self._timing.seal(self._marks)
        self._lacks_times = bool(self._events) and not times.is_exact
        batch = times.batch(self._extras_s, events=b"".join(self._events), **news)
        self._events, self._marks = [], []
        facts = {"leases": extras.lease_sum, "users": extras.users, "time_s": times.time_s}
        self._end = replace(self._end, **facts)
        skew_ms = batch.skew_ms if times.is_exact else None
        self._writer.add(Piece(batch.packed(), batch.time_ms, self._end, self._complete_s, skew_ms))
        return True

    def _await(self, condition: Callable[[Writer], bool]) -> Steps:
        while self._writer is not None and not condition(self._writer):
            self._writer.hurry()
            yield self._report()
            time.sleep(BURST_S)

    def _step(self, writer: Writer) -> Steps:
        if writer.is_lost:
            raise Gap("its earlier files are gone")
        if nudges := (yield self._report()):
            self._asked_s = now_s()
            if SAVE_TIMES in nudges and self._sealed_poll_s + POLL_S_MAX < self._asked_s:
                self._times_asked_s = self._asked_s
        if (oldest := writer.oldest) and oldest.complete_before_s < self._asked_s:
            writer.hurry()

    def _report(self) -> Report | None:
        """None = there is no news."""
        if (writer := self._writer) is None:
            return None
        if writer.oldest is None and writer.saved.number:
            self._has_changes, self._timed_s = False, self._sealed_poll_s
        oldest = writer.oldest if self._has_changes else None
        error = (writer.error if self._has_changes else None) or self._extras.error
        report: Report = {
            "recording": self._end.recording,
            "endpoint": self._endpoint,
            "revision": writer.saved.revision,
            "saved_s": (oldest.complete_before_s if oldest else self._complete_s) or None,
            "timed_s": self._timed_s,
            "error": _text_of(error) if error else "",
            "hint": hint_of(error).document(),
        }
        previous, self._reported = self._reported, report
        return None if report == previous else report


def _text_of(error: BaseException) -> str:
    if isinstance(error, ClusterError):
        return error.message
    return (isinstance(error, OSError) and error.strerror) or str(error)
