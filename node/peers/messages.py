"""Encodes, sends and decodes the messages between members.

A member sends Raft messages, and *calls*: requests about leases, membership and the leader that
are not part of Raft. Those for one peer and channel form a `Parcel`, which is the payload of one
frame of the *mesh*, the transport between members. A *channel* is a stream with its own order.

A turn of the loop sends one frame per peer and channel, or more if the messages are too large.
The append channel carries the log and all that a client waits for. Periodic heartbeats, votes and
transfers use the control channel, so that they never wait behind entries. There is no order between
channels. Snapshots have a channel and a module of their own (`node.storage.snapshots`). A message
that cannot be sent is lost, which Raft tolerates. The caller learns which peers were unreachable.

A parcel with a periodic heartbeat carries the sender's monotonic time, and the parcel with the
answer returns it. All members run on one host and share this clock. So the receiver knows how old a
heartbeat is, and drops those that piled up while it was stopped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

import msgspec

from conclave.failpoint import armed, failpoint
from conclave.node.metrics.counters import Histogram
from conclave.node.metrics.status import Durations
from conclave.node.peers.state_digest import StateDigest
from conclave.node.raft.message import (
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Message,
    Propose,
    ProposeDropped,
    ReadIndex,
    ReadIndexReply,
    entries_bytes,
)
from conclave.transport.mesh.mesh import Channel, MeshPort, Received


class LeaseAsk(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """A follower asks the leader for the remaining time of a lease, and may renew it."""

    number: int
    lease_id: int
    renew: bool


class LeaseReply(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """The leader's answer. `refused`: it cannot answer yet, and the request must be repeated."""

    number: int
    remaining: int
    granted: int
    refused: bool


class ChangeAsk(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """A member asks the leader of `term` for a membership change. `request` is an encoded
    `etcdserverpb.Member`."""

    number: int
    term: int
    kind: int
    request: bytes


class ChangeReply(msgspec.Struct, frozen=True, array_like=True, tag=4, gc=False):
    """The leader's answer. `verdict`: "" = the change is in its log, "busy" = ask again, else the
    name of the refusal. `term` is that of the request."""

    number: int
    term: int
    verdict: str


class RemovalNotice(msgspec.Struct, frozen=True, array_like=True, tag=5, gc=False):
    """Tells the receiver that it was removed from the cluster."""


class LeaderAsk(msgspec.Struct, frozen=True, array_like=True, tag=6, gc=False):
    """A member without a leader asks who leads."""


class LeaderReply(msgspec.Struct, frozen=True, array_like=True, tag=7, gc=False):
    """Names the leader, or a member that could become leader if there is none. `address`: where
    that member listens, if it has an address of its own."""

    leader: int
    address: str = ""


Call = LeaseAsk | LeaseReply | ChangeAsk | ChangeReply | RemovalNotice | LeaderAsk | LeaderReply


class Parcel(msgspec.Struct, frozen=True, array_like=True):
    """The content of one frame. Times are monotonic nanoseconds, 0 = none."""

    stamp: int
    """When the sender sent the heartbeat in this parcel."""
    echo: int
    """The stamp of the heartbeat that this parcel answers."""
    messages: list[Message]
    calls: list[Call] = []
    digest: StateDigest | None = None
    """The sender's state, sent with heartbeats and their answers."""


class LinkMeter(Protocol):
    """Measures the links to the other members."""

    def sent(self, peer: int, now_ns: int) -> None:
        """A heartbeat was sent to `peer`."""

    def answered(self, peer: int, now_ns: int, round_trip_ns: int) -> None:
        """The answer to a heartbeat has arrived from `peer`."""

    def answered_previous(self, peer: int, now_ns: int) -> None:
        """`peer` has also responded to the heartbeat before the one that it answered last."""

    def heard(self, peer: int, now_ns: int) -> None:
        """A heartbeat has arrived from `peer`, or its first message of a term about the log."""

    def drop_link(self, peer: int) -> None:
        """Forget a member that was removed."""


class StateComparer(Protocol):
    """Compares the states of the members (`node.corruption`)."""

    def own_digest(self) -> StateDigest:
        """Return the digest of this member's state."""

    def take_digest(self, sender: int, digest: StateDigest) -> None:
        """Handle the digest of another member's state."""

    def peer_responded(self) -> None:
        """Note that a frame from another member has arrived."""


PARCEL_BYTES_MAX = 1 << 20
"""Messages with more data than this are sent in several frames, because a window of appends may
exceed the frame size. One message always fits, since entries and proposals are limited."""
ROUND_TRIP_BOUNDS_SECONDS = tuple(0.0001 * 2**step for step in range(16))
"""As in etcd's metric etcd_network_peer_round_trip_time_seconds."""
_AWAITED_BY_CLIENTS = frozenset(
    {Append, AppendReply, Propose, ProposeDropped, ReadIndex, ReadIndexReply}
    | {LeaseAsk, LeaseReply, ChangeAsk, ChangeReply}
)
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Parcel).decode
_CALLS = _encode(Parcel(0, 0, []))[:4]
"""The first bytes of a parcel without Raft messages."""


class Peers:
    """Sends messages to the other members and decodes theirs."""

    def __init__(
        self, mesh: MeshPort, links: LinkMeter, states: StateComparer, stale_ns: int
    ) -> None:
        """Drop heartbeats that are older than `stale_ns` when they arrive."""
        self._mesh = mesh
        self._links = links
        self._states = states
        self._stale_ns = stale_ns
        self._echoes: dict[int, int] = {}
        """Stamp of each peer's last heartbeat, until the answer returns it."""
        self._terms: dict[int, int] = {}
        """The latest term in which each peer has used the append channel."""
        self.round_trips: dict[int, Histogram] = {}
        """Heartbeat times by peer."""
        self.undecodable = 0
        """Frames with a valid checksum that could not be decoded."""

    def send(self, messages: Iterable[Message], now_ns: int) -> list[Message]:
        """Send messages, in order per peer and channel. Return those that could not be sent."""
        if armed:
            failpoint("raft.before-send")
        groups: dict[tuple[int, Channel], list[Message]] = {}
        for message in messages:
            groups.setdefault((message.to, channel_of(message)), []).append(message)
        unsent: list[Message] = []
        for (to, channel), group in groups.items():
            left = 0
            for part in (group,) if len(group) == 1 else split(group):
                if not self._send_parcel(to, channel, part, now_ns):
                    unsent += group[left:]
                    break
                left += len(part)
        if armed:
            failpoint("raft.after-send")
        return unsent

    def call(self, to: int, calls: list[Call]) -> bool:
        """Send calls of one kind to one member. Return False if they could not be sent."""
        channel = channel_of(calls[0]) if calls else Channel.CONTROL
        return self._mesh.send(to, channel, _encode(Parcel(0, 0, [], calls)))

    def open(self, received: Received, now_ns: int) -> tuple[Sequence[Message], Sequence[Call]]:
        """Decode one frame. Messages that name another sender than the frame are dropped."""
        if armed:
            failpoint("raft.before-receive")
        try:
            parcel = _decode(received.payload)
        except (msgspec.MsgspecError, UnicodeDecodeError):
            self.undecodable += 1
            return (), ()
        sender = received.sender
        self._states.peer_responded()
        messages = []
        for message in parcel.messages:  # mostly one, for which a comprehension costs more
            if message.sender == sender:
                messages.append(message)
        if received.channel is Channel.CONTROL:
            messages = self._note_heartbeats(sender, parcel, messages, now_ns)
        elif messages and messages[0].term > self._terms.get(sender, 0):
            # Count a new leader as heard at once, not only with its first heartbeat.
            self._terms[sender] = messages[0].term
            self._links.heard(sender, now_ns)
        return messages, parcel.calls

    def durations(self, peer: int) -> Durations:
        """Return the round-trip times of heartbeats to `peer`."""
        found = self.round_trips.get(peer) or Histogram(ROUND_TRIP_BOUNDS_SECONDS)
        return Durations(found.bounds_seconds, tuple(found.counts), found.sum_seconds)

    def _send_parcel(self, to: int, channel: Channel, group: list[Message], now_ns: int) -> bool:
        stamp = echo = 0
        digest = None
        if channel is Channel.CONTROL:
            for message in group:
                if isinstance(message, Heartbeat):
                    stamp = now_ns
                elif isinstance(message, HeartbeatReply):
                    echo = self._echoes.pop(to, echo)
                else:
                    continue
                digest = digest or self._states.own_digest()
        sent = self._mesh.send(to, channel, _encode(Parcel(stamp, echo, group, [], digest)))
        if stamp and sent:
            self._links.sent(to, now_ns)
        return sent

    def _note_heartbeats(
        self, sender: int, parcel: Parcel, messages: list[Message], now_ns: int
    ) -> list[Message]:
        if parcel.digest is not None:
            self._states.take_digest(sender, parcel.digest)
        if parcel.echo:
            round_trip_ns = now_ns - parcel.echo
            self._links.answered(sender, now_ns, round_trip_ns)
            if sender not in self.round_trips:
                self.round_trips[sender] = Histogram(ROUND_TRIP_BOUNDS_SECONDS)
            self.round_trips[sender].add(round_trip_ns / 1e9)
        # A peer that handles several heartbeats at once echoes only the stamp of the last.
        replies = sum(isinstance(message, HeartbeatReply) for message in messages)
        for _ in range(replies - bool(parcel.echo)):
            self._links.answered_previous(sender, now_ns)
        if parcel.stamp:
            self._links.heard(sender, now_ns)
            self._echoes[sender] = parcel.stamp
            if now_ns - parcel.stamp > self._stale_ns:
                return [m for m in messages if not isinstance(m, Heartbeat)]
        return messages


def channel_of(message: Message | Call) -> Channel:
    """Return the channel on which a message travels."""
    if type(message) in _AWAITED_BY_CLIENTS:
        return Channel.APPEND
    if isinstance(message, (Heartbeat, HeartbeatReply)) and message.for_read:
        return Channel.APPEND
    return Channel.CONTROL


def repeatable(channel: Channel, payload: bytes) -> bool:
    """Whether a fault may duplicate or reorder a payload. Raft messages tolerate that. Calls and
    snapshot chunks rely on the mesh, which delivers at most once and in order."""
    return channel is not Channel.BULK and not payload.startswith(_CALLS)


def split(group: list[Message]) -> Iterator[list[Message]]:
    """Split messages into as few parcels as `PARCEL_BYTES_MAX` allows, in order."""
    part: list[Message] = []
    room = PARCEL_BYTES_MAX
    for message in group:
        size = data_bytes(message)
        if part and size > room:
            yield part
            part, room = [], PARCEL_BYTES_MAX
        part.append(message)
        room -= size
    yield part


def data_bytes(message: Message) -> int:
    """Return the size of the entries or proposals in a message."""
    if isinstance(message, Append):
        return entries_bytes(message.entries)
    if isinstance(message, Propose):
        return sum(map(len, message.data))
    return 0
