"""The status page of a node: shared memory with its status and the heartbeats to its peers.

Only the node writes its page. The supervisor can read it at any time, also while the node hangs or
after it has ended. All times are nanoseconds of the host's monotonic clock.

    section 0        `NodeStatus`
    section 1 … 16   heartbeats to one peer each; the first field is the peer's member ID, 0 = free
    section 17       how often each injected fault has acted, its *hits*: (id, hits), …, 0 = free
    section 18 … 33  the `HeartbeatLog` of each peer, in the order of sections 1 … 16
    section 34       `Totals`

Round-trip times are counted in 72 buckets. Their bounds start at 50 µs and grow by the fourth root
of two, so percentiles are exact within ±9 %. A page has the counts of two *windows*, each half
as long as the *period* that the figures cover. A reader uses those that began within the period.
"""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Iterator, Mapping
from enum import IntFlag
from itertools import chain, filterfalse
from operator import add
from typing import Final

import msgspec

from conclave import syscalls
from conclave.node.faults.schema import FAULTS_MAX
from conclave.node.metrics.heartbeat_log import LOG_FIELDS, HeartbeatLog, SentHeartbeat, read_log
from conclave.node.metrics.totals import TOTALS_FIELDS, Totals
from conclave.node.raft.ready import Role
from conclave.percentile import percentile_bucket
from conclave.transport.shared_memory.page import PageReader, PageWriter, Shape
from conclave.transport.shared_memory.page import create_page as create_any_page

PEERS_MAX: Final = 16
PERIOD_NS: Final = 2_000_000_000
"""Short enough to follow a change within 3 s, and long enough for a quiet cluster's heartbeats."""

BUCKET_FIRST_NS: Final = 50_000
BUCKET_GROWTH: Final = 2**0.25
BUCKET_BOUNDS_NS: Final = tuple(round(BUCKET_FIRST_NS * BUCKET_GROWTH**step) for step in range(71))
"""Upper bounds: 50 µs … 9.3 s. One more bucket counts longer times."""
BUCKETS: Final = len(BUCKET_BOUNDS_NS) + 1


class AlarmFlag(IntFlag):
    """Raised alarms, one bit each."""

    NOSPACE = 1
    CORRUPT = 2


class ReportedStatus(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The status of one member, as it sees itself. 0 = none or unknown."""

    member_id: int
    updated_at_ns: int
    role: int = Role.FOLLOWER
    term: int = 0
    leader: int = 0
    """Member ID of the leader."""
    is_learner: int = 0
    commit: int = 0
    applied: int = 0
    loop_lateness_p99_ns: int = 0
    """Delay of a leader's heartbeats, or of another member's ticks, in the last ten seconds."""
    sync_p99_ns: int = 0
    alarms: int = 0
    """Bits of `AlarmFlag`."""
    corrupt: int = 0
    """1 = this member's state is corrupt, and it refuses clients."""
    write_p50_ns: int = 0
    write_p99_ns: int = 0
    """Durations of writes by this member's clients in the last ten seconds."""
    last_index: int = 0
    """The end of its log."""
    disk_wait_ns: int = 0
    """Lower bound for the age of the oldest write that is not on disk yet."""
    revision: int = 0
    """The revision of its keys."""
    request_ns: int = 0
    """For a member that has to be asked: the status may be this much older than `updated_at_ns`."""


class NodeStatus(ReportedStatus, frozen=True, kw_only=True, gc=False):
    """The status on a page, with the process that it is about."""

    pid: int
    incarnation: int
    """A random number that identifies this process of the member."""
    started_at_ns: int
    zeromq_frames: int = 0
    shared_memory_frames: int = 0
    """Frames that this process has sent to its peers over ZeroMQ, and through shared memory."""


class LinkFigures(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Heartbeats from one member to one peer, in milliseconds; None = not measured."""

    peer: int
    p50_ms: float | None
    p99_ms: float | None
    max_ms: float | None
    """Round trips of the last `period_ms`. Only a leader measures them."""
    period_ms: float = PERIOD_NS / 1e6
    age_ms: float | None
    """Time since the last heartbeat, or answer to one, arrived from the peer."""
    sent_age_ms: float | None
    """Time since the last heartbeat was sent to the peer."""
    count: int
    """Round trips measured since the process started."""
    recent_ms: float | None = None
    """The shorter of the last two round trips, so that a single delay does not count."""
    reached_age_ms: float | None = None
    """Time since the peer last responded to a link check (`transport.mesh.link_check`)."""

    @property
    def has_heartbeats(self) -> bool:
        """False for a link that has carried only link checks."""
        return bool(self.count) or self.age_ms is not None or self.sent_age_ms is not None


class _Heartbeats(msgspec.Struct, frozen=True, gc=False):
    """The first fields of a peer's section. The buckets of both windows follow."""

    peer: int
    sent_at_ns: int
    heard_at_ns: int
    count: int
    period_ns: int
    now_began_ns: int
    before_began_ns: int
    max_now_ns: int
    max_before_ns: int
    recent_ns: int
    reached_at_ns: int


PUBLISH_NS: Final = 10_000_000
"""Shortest time between two updates with the heartbeats of one peer."""
_STATUS_FIELDS: Final = len(NodeStatus.__struct_fields__)
_HEAD_FIELDS: Final = len(_Heartbeats.__struct_fields__)
_FAULTS: Final = PEERS_MAX + 1
SHAPE: Final = Shape(
    (
        _STATUS_FIELDS,
        *([_HEAD_FIELDS + 2 * BUCKETS] * PEERS_MAX),
        2 * FAULTS_MAX,
        *([LOG_FIELDS] * PEERS_MAX),
        TOTALS_FIELDS,
    )
)
_TOTALS: Final = len(SHAPE.sections) - 1


def create_page(file: str | int) -> None:
    """Turn a new file or memfd into an empty status page of `SHAPE.size()` bytes.

    Raises:
        OSError: there is no memory left.
    """
    create_any_page(file, SHAPE)


class LinkHistogram:
    """Records the heartbeats to one peer.

    Each linearizable read sends some, so the page is updated at most every `PUBLISH_NS`. The next
    heartbeat follows shortly.
    """

    def __init__(self, writer: PageWriter, section: int, peer: int) -> None:
        """Use a section of the page for `peer`."""
        self._writer = writer
        self.section = section
        self._peer = peer
        self._log = HeartbeatLog()
        self._sent_at_ns = 0
        self._heard_at_ns = 0
        self._count = 0
        self._period_ns = PERIOD_NS
        self._now_began_ns = 0
        self._before_began_ns = 0
        self._now = [0] * BUCKETS
        self._before = [0] * BUCKETS
        self._max_now_ns = 0
        self._max_before_ns = 0
        self._latest_ns = 0
        self._recent_ns = 0
        self._reached_at_ns = 0
        self._publish_at_ns = 0
        self._publish_sent_at_ns = 0
        self._publish_log()
        self._publish()

    def record_sent(self, now_ns: int) -> None:
        """A heartbeat was sent to the peer."""
        self._sent_at_ns = now_ns
        self.log_request(now_ns)
        # Limited on its own. Otherwise the answer would be shown only with the next heartbeat.
        if now_ns >= self._publish_sent_at_ns:
            self._publish_sent_at_ns = now_ns + PUBLISH_NS
            self._publish()

    def record_heard(self, now_ns: int) -> None:
        """A heartbeat has arrived from the peer."""
        self._heard_at_ns = now_ns
        self._publish_if_due(now_ns)

    def record_rtt(self, now_ns: int, round_trip_ns: int) -> None:
        """The answer to a heartbeat has arrived."""
        self._count_round_trip(now_ns, round_trip_ns)
        self.record_exchange(now_ns, round_trip_ns)
        self.log_response(now_ns - round_trip_ns, round_trip_ns)

    def log_request(self, sent_ns: int) -> None:
        """Add a heartbeat, or a request that stands for one, to the log."""
        if self._log.add(sent_ns):
            self._publish_log()

    def log_response(self, sent_ns: int, round_trip_ns: int) -> None:
        """Add the response to the request of `sent_ns` to the log."""
        if self._log.answer(sent_ns, round_trip_ns):
            self._publish_log()

    def log_previous_response(self, now_ns: int) -> None:
        """As `HeartbeatLog.answer_previous`."""
        if self._log.answer_previous(now_ns):
            self._publish_log()

    def record_exchange(self, now_ns: int, round_trip_ns: int) -> None:
        """The peer has answered. The time does not count for the percentiles."""
        self._heard_at_ns = now_ns
        self._recent_ns, self._latest_ns = min(self._latest_ns, round_trip_ns), round_trip_ns
        self._publish_if_due(now_ns)

    def record_probe(self, now_ns: int, round_trip_ns: int, period_ns: int = PERIOD_NS) -> None:
        """A round trip was measured without a heartbeat. Rare probes need a longer period. Always
        updates the page."""
        self._period_ns = period_ns
        self._count_round_trip(now_ns, round_trip_ns)
        self._publish()

    def record_reached(self, now_ns: int) -> None:
        """The peer has responded to a link check. Always updates the page."""
        self._reached_at_ns = now_ns
        self._publish()

    def _count_round_trip(self, now_ns: int, round_trip_ns: int) -> None:
        self._advance_window(now_ns)
        self._count += 1
        self._now[bisect_left(BUCKET_BOUNDS_NS, round_trip_ns)] += 1
        self._max_now_ns = max(self._max_now_ns, round_trip_ns)

    def _advance_window(self, now_ns: int) -> None:
        if now_ns - self._now_began_ns < self._period_ns // 2:
            return
        self._before, self._now = self._now, [0] * BUCKETS
        self._max_before_ns, self._max_now_ns = self._max_now_ns, 0
        self._before_began_ns, self._now_began_ns = self._now_began_ns, now_ns

    def _publish_if_due(self, now_ns: int) -> None:
        if now_ns >= self._publish_at_ns:
            self._publish_at_ns = now_ns + PUBLISH_NS
            self._publish()

    def _publish_log(self) -> None:
        self._writer.update(_FAULTS + self.section, self._log.fields())

    def _publish(self) -> None:
        head = (
            self._peer,
            self._sent_at_ns,
            self._heard_at_ns,
            self._count,
            self._period_ns,
            self._now_began_ns,
            self._before_began_ns,
            self._max_now_ns,
            self._max_before_ns,
            self._recent_ns,
            self._reached_at_ns,
        )
        self._writer.update(self.section, (*head, *self._now, *self._before))


class StatusPage:
    """The writer of a status page. The node creates it at its start.

    Values of the former process are cleared, except the hits of faults: `PointFault.count` limits
    the hits across restarts.
    """

    def __init__(self, path: str) -> None:
        """Open the page and clear it.

        Raises:
            RegionUnusable: the file is not a status page.
        """
        before = StatusPageReader(path)
        self.hits = before.hits()
        """Hits by fault ID before this process started."""
        before.close()
        self._writer = PageWriter(path, SHAPE)
        self._links: dict[int, LinkHistogram] = {}
        self._overflow: StatusPage | None = None
        empty = (0,) * _STATUS_FIELDS
        self._writer.update(0, empty)
        self.publish_totals(Totals())
        for section in range(1, PEERS_MAX + 1):
            self._free(section)

    @classmethod
    def private(cls) -> StatusPage:
        """Create a page in private memory, for a member without a supervisor.

        Raises:
            OSError: there is no memory left.
        """
        descriptor = syscalls.memfd_create("conclave-page", syscalls.MFD_CLOEXEC)
        try:
            create_page(descriptor)
            return cls(f"/proc/self/fd/{descriptor}")
        finally:
            os.close(descriptor)

    def publish(self, status: NodeStatus) -> None:
        """Replace the status. Takes a few microseconds."""
        self._writer.update(0, msgspec.structs.astuple(status))

    def publish_totals(self, totals: Totals) -> None:
        """Replace the totals."""
        self._writer.update(_TOTALS, totals.fields())

    def publish_hits(self, hits: Mapping[int, int]) -> None:
        """Replace the hits by fault ID. Only the newest `FAULTS_MAX` faults are kept."""
        newest = sorted(hits.items())[-FAULTS_MAX:]
        empty = (0,) * (2 * (FAULTS_MAX - len(newest)))
        self._writer.update(_FAULTS, (*chain.from_iterable(newest), *empty))

    def link(self, peer: int) -> LinkHistogram:
        """Return the recorder for one peer. The first call takes a free section.

        Clusters with a supervisor have at most `PEERS_MAX` peers. Others may be larger. Peers
        without a section are recorded on a private page, which has no reader.
        """
        link = self._links.get(peer)
        if link is None and len(self._links) == PEERS_MAX:
            self._overflow = self._overflow or StatusPage.private()
            return self._overflow.link(peer)
        if link is None:
            taken = {held.section for held in self._links.values()}
            section = next(n for n in range(1, PEERS_MAX + 1) if n not in taken)
            link = LinkHistogram(self._writer, section, peer)
            self._links[peer] = link
        return link

    def drop_link(self, peer: int) -> None:
        """Free the section of a removed member, if it has one."""
        link = self._links.pop(peer, None)
        if link is not None:
            self._free(link.section)
        elif self._overflow is not None:
            self._overflow.drop_link(peer)

    def reached(self, peer: int, now_ns: int) -> None:
        """The peer has responded to a link check."""
        self.link(peer).record_reached(now_ns)

    def probed(self, peer: int, now_ns: int, round_trip_ns: int) -> None:
        """A round trip was measured without a heartbeat."""
        self.link(peer).record_probe(now_ns, round_trip_ns)

    # As in `node.peers.messages.LinkMeter`.

    def sent(self, peer: int, now_ns: int) -> None:
        """A heartbeat was sent to the peer."""
        self.link(peer).record_sent(now_ns)

    def answered(self, peer: int, now_ns: int, round_trip_ns: int) -> None:
        """The answer to a heartbeat has arrived."""
        self.link(peer).record_rtt(now_ns, round_trip_ns)

    def answered_previous(self, peer: int, now_ns: int) -> None:
        """The peer has also responded to the heartbeat before the one that it answered last."""
        self.link(peer).log_previous_response(now_ns)

    def heard(self, peer: int, now_ns: int) -> None:
        """A heartbeat has arrived from the peer."""
        self.link(peer).record_heard(now_ns)

    def close(self) -> None:
        """Close the page. Its last values stay readable."""
        if self._overflow is not None:
            self._overflow.close()
        self._writer.close()

    def _free(self, section: int) -> None:
        self._writer.update(section, (0,) * SHAPE.sections[section])


class StatusPageReader:
    """Reads a status page, also while its node hangs or after it has ended."""

    def __init__(self, path: str) -> None:
        """Open the page.

        Raises:
            RegionUnusable: the file is not a status page.
        """
        self._reader = PageReader(path, SHAPE)

    def status(self) -> NodeStatus | None:
        """Return the last status; None = the node has not written any."""
        image = self._reader.read(0)
        if image is None or not any(image.fields):
            return None
        return NodeStatus(**dict(zip(NodeStatus.__struct_fields__, image.fields, strict=True)))

    def totals(self) -> Totals | None:
        """Return the last totals; None = the node has not written any."""
        image = self._reader.read(_TOTALS)
        return Totals.from_fields(image.fields) if image and any(image.fields) else None

    def hits(self) -> dict[int, int]:
        """Return the hits by fault ID, over all restarts of the node."""
        image = self._reader.read(_FAULTS)
        fields = () if image is None else image.fields
        return {fault: met for fault, met in zip(fields[::2], fields[1::2], strict=True) if fault}

    def links(self, now_ns: int) -> list[LinkFigures]:
        """Return the figures of all peers that the node has sent to, in order of member IDs."""
        figures = (self._link(section, now_ns) for section in self._peer_sections())
        return sorted((link for link in figures if link is not None), key=lambda link: link.peer)

    def heartbeats(self, peer: int) -> list[SentHeartbeat]:
        """Return the last heartbeats to a peer, oldest first."""
        for section in self._peer_sections():
            head = self._reader.read(section)
            if head and head.fields[0] == peer and (log := self._reader.read(_FAULTS + section)):
                return read_log(log.fields)
        return []

    def close(self) -> None:
        self._reader.close()

    def _peer_sections(self) -> Iterator[int]:
        """Return the sections that may belong to a peer. Most are free."""
        return filterfalse(self._reader.is_blank, range(1, PEERS_MAX + 1))

    def _link(self, section: int, now_ns: int) -> LinkFigures | None:
        image = self._reader.read(section)
        if image is None or not image.fields[0]:
            return None
        head = _Heartbeats(*image.fields[:_HEAD_FIELDS])
        counts, longest = [0] * BUCKETS, 0
        if now_ns - head.now_began_ns < head.period_ns:
            counts = list(image.fields[_HEAD_FIELDS : _HEAD_FIELDS + BUCKETS])
            longest = head.max_now_ns
        if now_ns - head.before_began_ns < head.period_ns:
            counts = list(map(add, counts, image.fields[_HEAD_FIELDS + BUCKETS :]))
            longest = max(longest, head.max_before_ns)
        return LinkFigures(
            peer=head.peer,
            p50_ms=_percentile_ms(counts, longest, 0.50),
            p99_ms=_percentile_ms(counts, longest, 0.99),
            max_ms=longest / 1e6 if longest else None,
            period_ms=(head.period_ns or PERIOD_NS) / 1e6,
            age_ms=_age_ms(head.heard_at_ns, now_ns),
            sent_age_ms=_age_ms(head.sent_at_ns, now_ns),
            count=head.count,
            recent_ms=head.recent_ns / 1e6 if head.recent_ns else None,
            reached_age_ms=_age_ms(head.reached_at_ns, now_ns),
        )


def _percentile_ms(counts: list[int], longest_ns: int, share: float) -> float | None:
    """Return the middle of the bucket that contains the percentile, limited to the maximum."""
    bucket = percentile_bucket(counts, share)
    if bucket is None:
        return None
    if bucket >= len(BUCKET_BOUNDS_NS):
        return longest_ns / 1e6
    upper = BUCKET_BOUNDS_NS[bucket]
    middle: float = upper / BUCKET_GROWTH**0.5
    return min(middle, longest_ns) / 1e6


def _age_ms(moment_ns: int, now_ns: int) -> float | None:
    return max(0, now_ns - moment_ns) / 1e6 if moment_ns else None
