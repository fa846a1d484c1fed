"""Messages are sent in order in frames that fit, and heartbeats are measured."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.node.config import REQUEST_BYTES_MAX
from conclave.node.metrics.status_page import StatusPage, StatusPageReader, create_page
from conclave.node.peers.messages import (
    PARCEL_BYTES_MAX,
    LeaderAsk,
    LeaseAsk,
    Parcel,
    Peers,
    RemovalNotice,
    channel_of,
    data_bytes,
    repeatable,
    split,
)
from conclave.node.peers.state_digest import StateDigest
from conclave.node.raft.message import (
    Append,
    AppendReply,
    Entry,
    Heartbeat,
    HeartbeatReply,
    Message,
    PreVote,
    Propose,
    ReadIndex,
    TimeoutNow,
    Vote,
)
from conclave.transport.mesh.frame import Channel
from conclave.transport.mesh.mesh import FRAME_BYTES_MAX, Received
from tests.support.member_cluster import MemberCluster, RoundTripRecord

MS = 1_000_000
STALE_NS = 500 * MS


class States:
    """Sends a digest with its member ID, and keeps those that it receives."""

    def __init__(self, member: int) -> None:
        self.member = member
        self.received: list[tuple[int, StateDigest]] = []
        self.frames = 0

    def own_digest(self) -> StateDigest:
        return StateDigest(index=self.member)

    def take_digest(self, sender: int, digest: StateDigest) -> None:
        self.received.append((sender, digest))

    def peer_responded(self) -> None:
        self.frames += 1


class Wire:
    """The peers of one member, and the frames that it sends."""

    def __init__(self, member: int) -> None:
        self.member = member
        self.frames: list[tuple[int, Channel, bytes]] = []
        self.unreachable: set[int] = set()
        self.links = RoundTripRecord()
        self.states = States(member)
        self.peers = Peers(self, self.links, self.states, STALE_NS)

    def send(self, to: int, channel: Channel, payload: bytes) -> bool:
        if to in self.unreachable:
            return False
        self.frames.append((to, channel, payload))
        return True

    def received(self) -> list[Received]:
        """Return the sent frames as another member receives them, and forget them."""
        frames, self.frames = self.frames, []
        return [Received(self.member, 1, channel, payload) for _, channel, payload in frames]


def append(size: int, to: int = 2, index: int = 1) -> Append:
    return Append(1, to, 3, index - 1, 3, 0, [Entry(3, index, 0, bytes(size))])


def test_messages_are_grouped_by_peer_and_channel_in_order() -> None:
    wire = Wire(1)
    messages: list[Message] = [
        append(10, 2, 1),
        Heartbeat(1, 3, 3, 0),
        append(10, 2, 2),
        Heartbeat(1, 2, 3, 0),
        AppendReply(1, 2, 3, 9),
    ]

    unsent = wire.peers.send(messages, 5 * MS)

    assert unsent == []
    assert [(to, channel) for to, channel, _ in wire.frames] == [
        (2, Channel.APPEND),
        (3, Channel.CONTROL),
        (2, Channel.CONTROL),
    ]
    opened = [list(Wire(2).peers.open(frame, 6 * MS)[0]) for frame in wire.received()]
    assert opened == [[messages[0], messages[2], messages[4]], [messages[1]], [messages[3]]]


@pytest.mark.parametrize(
    ("message", "channel"),
    [
        (Heartbeat(1, 2, 3, 0, 7), Channel.CONTROL),
        (HeartbeatReply(1, 2, 3, 7), Channel.CONTROL),
        (Vote(1, 2, 3, 0, 0), Channel.CONTROL),
        (TimeoutNow(1, 2, 3), Channel.CONTROL),
        (LeaderAsk(), Channel.CONTROL),
        (Heartbeat(1, 2, 3, 0, 7, for_read=True), Channel.APPEND),
        (HeartbeatReply(1, 2, 3, 7, for_read=True), Channel.APPEND),
        (ReadIndex(1, 2, 3, 7), Channel.APPEND),
        (LeaseAsk(1, 2, renew=True), Channel.APPEND),
    ],
)
def test_messages_that_clients_wait_for_travel_with_the_log(message, channel: Channel) -> None:
    assert channel_of(message) is channel


def test_unsent_messages_are_returned() -> None:
    wire = Wire(1)
    wire.unreachable = {3}

    unsent = wire.peers.send([Heartbeat(1, 2, 3, 0), Heartbeat(1, 3, 3, 0)], MS)

    assert unsent == [Heartbeat(1, 3, 3, 0)]
    assert len(wire.frames) == 1


def test_large_messages_use_several_frames_in_order() -> None:
    wire = Wire(1)
    messages: list[Message] = [append(PARCEL_BYTES_MAX // 3, 2, n) for n in range(1, 9)]

    wire.peers.send(messages, MS)

    assert len(wire.frames) == 4
    frames = wire.received()
    assert all(len(frame.payload) < PARCEL_BYTES_MAX + 1_000 for frame in frames)
    assert [message for frame in frames for message in Wire(2).peers.open(frame, MS)[0]] == messages


def test_messages_after_an_unsent_one_are_not_sent() -> None:
    """Raft cannot use entries after a gap."""
    wire = Wire(1)
    wire.unreachable = {2}

    messages: list[Message] = [append(PARCEL_BYTES_MAX, 2, n) for n in range(1, 4)]
    unsent = wire.peers.send(messages, MS)

    assert unsent == messages


sizes = st.lists(st.integers(0, PARCEL_BYTES_MAX * 3 // 2), min_size=1, max_size=8)


@settings(deadline=None, max_examples=100)
@given(sizes, st.booleans())
def test_split_messages_are_complete_and_fit(sizes: list[int], forwarded: bool) -> None:
    blob = bytes(2 * PARCEL_BYTES_MAX)
    group: list[Message] = [
        Propose(1, 2, 3, 0, [blob[:size]], 4, index) if forwarded else append(size, 2, index)
        for index, size in enumerate(sizes, 1)
    ]

    parts = list(split(group))

    assert [message for part in parts for message in part] == group
    for part in parts:
        assert len(part) == 1 or sum(map(data_bytes, part)) <= PARCEL_BYTES_MAX


def test_message_with_another_sender_is_dropped() -> None:
    """A member must not send in the name of another one."""
    parcel = Parcel(0, 0, [PreVote(3, 2, 9, 0, 0), PreVote(1, 2, 9, 0, 0)])
    frame = Received(1, 1, Channel.CONTROL, msgspec.msgpack.encode(parcel))

    messages, _ = Wire(2).peers.open(frame, MS)

    assert messages == [parcel.messages[1]]


def test_undecodable_frame_is_counted() -> None:
    peers = Wire(2).peers
    wrong = [b"", b"\xff\xff", msgspec.msgpack.encode([1, 2]), msgspec.msgpack.encode([0, 0, [7]])]

    opened = [peers.open(Received(1, 1, Channel.CONTROL, payload), MS) for payload in wrong]

    assert opened == [((), ())] * 4
    assert peers.undecodable == 4


def test_round_trip_is_measured_by_the_echo() -> None:
    leader, follower = Wire(1), Wire(2)
    leader.peers.send([Heartbeat(1, 2, 3, 0)], 10 * MS)
    [frame] = leader.received()
    follower.peers.open(frame, 12 * MS)
    follower.peers.send([HeartbeatReply(2, 1, 3)], 13 * MS)
    [frame] = follower.received()

    leader.peers.open(frame, 17 * MS)

    assert leader.links.round_trips == {2: [7 * MS]}
    counted = leader.peers.durations(2)
    assert (sum(counted.counts), counted.sum_seconds) == (1, 0.007)
    assert counted.counts[counted.bounds_seconds.index(0.0128)] == 1
    assert sum(leader.peers.durations(3).counts) == 0


def test_only_the_first_append_of_a_term_counts_as_a_heartbeat() -> None:
    """Later ones would hide heartbeats that are lost or too old."""
    leader, follower, heard_at = Wire(1), Wire(2), []
    for at, term in enumerate((3, 3, 4)):
        leader.peers.send([Append(1, 2, term, 0, 0, 0, [])], at)
        [frame] = leader.received()
        follower.peers.open(frame, at)
        heard_at.append(follower.links.heard_at[1])

    assert heard_at == [0, 0, 2]


def test_echo_is_used_once() -> None:
    """A read round causes extra answers, which must not count for an older heartbeat."""
    leader, follower = Wire(1), Wire(2)
    leader.peers.send([Heartbeat(1, 2, 3, 0)], 10 * MS)
    [frame] = leader.received()
    follower.peers.open(frame, 12 * MS)
    for _ in range(2):
        follower.peers.send([HeartbeatReply(2, 1, 3)], 13 * MS)
    for frame in follower.received():
        leader.peers.open(frame, 17 * MS)

    assert leader.links.round_trips == {2: [7 * MS]}


def test_only_the_heartbeat_of_an_old_parcel_is_dropped() -> None:
    leader, follower = Wire(1), Wire(2)
    vote = PreVote(1, 2, 4, 0, 0)
    leader.peers.send([Heartbeat(1, 2, 3, 0), vote], 10 * MS)
    [frame] = leader.received()

    fresh, _ = follower.peers.open(frame, 10 * MS + STALE_NS)
    stale, _ = follower.peers.open(frame, 10 * MS + STALE_NS + 1)

    assert list(fresh) == [Heartbeat(1, 2, 3, 0), vote]
    assert list(stale) == [vote]


def test_lease_calls_travel_on_the_append_channel() -> None:
    wire = Wire(1)

    wire.peers.call(2, [LeaseAsk(1, 7, True)])

    [frame] = wire.received()
    assert frame.channel is Channel.APPEND
    assert Wire(2).peers.open(frame, MS) == ([], [LeaseAsk(1, 7, True)])


def test_round_trips_in_a_whole_cluster() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    cluster.network.fate = lambda letter: (1,)

    cluster.tick(100)

    trips = {peer: set(found) for peer, found in leader.links.round_trips.items()}
    assert set(trips) == {node.id for node in cluster.followers()}
    for found in trips.values():
        assert max(found) == 20 * MS


def test_digests_are_sent_with_heartbeats_and_their_answers_only() -> None:
    one, two = Wire(1), Wire(2)
    one.peers.send([Heartbeat(1, 2, 3, 0, 0), append(10, 2, 1)], MS)
    one.peers.send([PreVote(1, 2, 9, 0, 0)], MS)
    for frame in one.received():
        two.peers.open(frame, MS)
    two.peers.send([HeartbeatReply(2, 1, 3, 0)], 2 * MS)
    for frame in two.received():
        one.peers.open(frame, 2 * MS)

    assert two.states.received == [(1, StateDigest(index=1))]
    assert one.states.received == [(2, StateDigest(index=2))]
    assert (two.states.frames, one.states.frames) == (3, 1)


@pytest.mark.parametrize(
    ("channel", "parcel", "expected"),
    [
        (Channel.CONTROL, Parcel(0, 0, [], [LeaderAsk()]), False),
        (Channel.CONTROL, Parcel(0, 0, [], [LeaseAsk(1, 2, renew=True), RemovalNotice()]), False),
        (Channel.CONTROL, Parcel(5, 0, [Heartbeat(1, 2, 3, 4)]), True),
        (Channel.APPEND, Parcel(0, 0, [Heartbeat(1, 2, 3, 4)]), True),
        (Channel.BULK, Parcel(0, 0, [Heartbeat(1, 2, 3, 4)]), False),
    ],
)
def test_only_raft_messages_may_arrive_twice(
    channel: Channel, parcel: Parcel, expected: bool
) -> None:
    assert repeatable(channel, msgspec.msgpack.encode(parcel)) is expected


def test_heartbeats_that_are_handled_together_all_count_as_answered(tmp_path: Path) -> None:
    path = str(tmp_path / "page")
    create_page(path)
    leader, follower = Wire(1), Wire(2)
    leader.peers = Peers(leader, StatusPage(path), leader.states, STALE_NS)
    for sent_ms in (100, 200, 300):
        leader.peers.send([Heartbeat(1, 2, 3, 0)], sent_ms * MS)

    for frame in leader.received()[1:]:  # the first is lost
        follower.peers.open(frame, 308 * MS)
    follower.peers.send([HeartbeatReply(2, 1, 3, 0)] * 2, 308 * MS)
    leader.peers.open(follower.received()[0], 309 * MS)

    assert StatusPageReader(path).heartbeats(2) == [
        (100 * MS, 0),
        (200 * MS, 109 * MS),
        (300 * MS, 9 * MS),
    ]


def test_frame_takes_the_largest_request_behind_other_entries() -> None:
    assert REQUEST_BYTES_MAX + 2 * PARCEL_BYTES_MAX <= FRAME_BYTES_MAX
