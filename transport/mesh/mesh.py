"""The mesh: sends messages to the peers of one member, and receives theirs.

    send:    payload ──► frame ──► ZeroMQ (control, bulk) or a ring in shared memory (append)
    receive: frame ──► check cluster, recipient, sender, incarnations and order ──► payload

Control, append and bulk are the three channels (`Channel`). An *incarnation* is one process of a
member. A *stranger* is a member that has connected but is not a peer. A *probe* is the empty
message that begins each ZeroMQ connection, and tells the receiver the sender's incarnation.

The mesh delivers a payload at most once, in the order of its channel, or not at all. A message that
cannot be sent at once is refused. There are no retries and no acknowledgements, because Raft
handles lost messages itself.

Invalid input from peers or strangers never raises. A message that is not a frame from the current
incarnation of a peer to the current one of this member is counted by its reason and dropped.

`transport.mesh.route` says where members listen. A future member may ask any member for the member
list (`introduce`).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from contextlib import ExitStack
from functools import partial
from typing import Final

import msgspec

from conclave.transport.errors import check
from conclave.transport.mesh.frame import (
    HEADER_BYTES,
    Channel,
    FrameRejected,
    Identity,
    Rejection,
    decode,
    flip_bit,
)
from conclave.transport.mesh.link_check import LINK_CHECK
from conclave.transport.mesh.peer_connection import PeerConnection
from conclave.transport.mesh.port import MeshPort, Received
from conclave.transport.mesh.rings import IncomingRings, OutgoingRing
from conclave.transport.mesh.route import Routes, UnixRoutes
from conclave.transport.mesh.traffic import Counters, PeerCounters, Unsent
from conclave.transport.mesh.zeromq import Dialer, Sockets
from conclave.transport.shared_memory.ring import RING_BYTES

__all__ = [
    "Channel",
    "Counters",
    "Mesh",
    "MeshConfig",
    "MeshPort",
    "PeerCounters",
    "Received",
    "Rejection",
    "Unsent",
]

MEMBER_LIST_QUERY: Final = b"cncl who is there?"
"""The request of a future member for the member list. Shorter than any frame."""
FRAME_BYTES_MAX: Final = 18 << 20
"""The same for all members, whatever their settings: the log may have entries that were accepted
earlier or elsewhere, under a higher request limit. A frame takes the largest possible entry."""
DROPS_MAX: Final = 1_024
"""Number of dropped messages per `receive`; takes some milliseconds."""
STRANGERS_MAX: Final = 64
"""Number of remembered incarnations of members that are not peers yet."""
_CHANNELS: Final = tuple(Channel)


class MeshConfig(msgspec.Struct, frozen=True, kw_only=True):
    """One incarnation of one member, and the limits of its traffic."""

    cluster_id: int
    member_id: int
    incarnation: int
    """Drawn at random at every start of the process; not 0."""
    directory: str = ""
    """Directory with the sockets of all members, if `routes` is not given."""
    shared_memory: bool = True
    """The append channel uses rings between members of one directory. False = ZeroMQ only."""
    ring_bytes: int = RING_BYTES
    """Size of each ring, unless `frame_bytes_max` needs a larger one."""
    queue_frames_max: int = 512
    """Frames per peer that ZeroMQ queues on the control and append channels: two Raft windows."""
    bulk_queue_frames_max: int = 32
    frame_bytes_max: int = FRAME_BYTES_MAX


class Mesh:
    """The mesh over ZeroMQ and shared memory. Used by one thread. Create it after the fork."""

    def __init__(
        self,
        config: MeshConfig,
        routes: Routes | None = None,
        introduce: Callable[[], bytes] | None = None,
        ring_failed: Callable[[OSError], object] = lambda error: None,
    ) -> None:
        """Claim this member's addresses and start to listen.

        By default, `routes` are unix sockets in the directory. `introduce` returns the answer for a
        future member that asks for the member list; None = no answer. `ring_failed` is called if
        the system refuses a ring to or from a peer. ZeroMQ then takes the place of that ring.

        Raises:
            Claimed: another process runs as this member in this directory.
            PathTooLong: the directory's name is too long for a socket path.
            CannotListen: an address cannot be bound.
        """
        check(config.incarnation > 0 and config.member_id > 0, "IDs must not be zero")
        self._config = config
        self._routes = routes or UnixRoutes(config.directory, config.member_id)
        self._introduce = introduce
        self._ring_failed = ring_failed
        self.on_link_check: Callable[[int, bytes], None] = lambda sender, payload: None
        """Takes the payloads of `transport.mesh.link_check`, which `receive` does not return."""
        self.on_other_cluster: Callable[[int], None] = lambda peer: None
        """Called once for each incarnation that has a peer's ID, but is of another cluster."""
        self._foreign: dict[int, int] = {}
        with ExitStack() as undo:
            self._claim = self._routes.claim()
            if self._claim is not None:
                undo.callback(self._claim.close)
            self._open(undo)
            undo.pop_all()
        self._connections: dict[int, PeerConnection] = {}
        self._strangers: dict[int, Identity] = {}  # by member, in the order of their last contact
        self._sequence = 0  # for all peers, so that it never goes back when a peer is added again
        self._dials = 0
        self._counters = Counters()
        self._lost: dict[int, int] = {}
        self._unknown_peers: set[int] = set()

    def _open(self, undo: ExitStack) -> None:
        config = self._config
        # After the claim: no earlier incarnation of this member runs any more, so this one is
        # newer.
        self._identity = Identity(
            config.cluster_id, config.member_id, config.incarnation, time.monotonic_ns()
        )
        self._sockets = Sockets(message_bytes_max=config.frame_bytes_max)
        undo.callback(self._sockets.close)
        self._listeners = [
            (
                channel,
                self._sockets.listen(address, queue_messages_max=self._queue_frames_max(channel)),
            )
            for channel, address in self._routes.own()
        ]
        self._rings: IncomingRings | None = None
        if path := self._ring_socket(config.member_id):
            self._rings = IncomingRings(path, self._sockets, self._admit_ring, self._ring_failed)
        self._dialled: dict[int, str] = {}  # by member: the address of its control channel

    @property
    def counters(self) -> Counters:
        """Running totals. Read-only."""
        return self._counters

    # ------------------------------------------------------------------ peers

    def add_peer(self, peer: int) -> None:
        """Connect to a member. No effect if it is a peer already."""
        config = self._config
        check(peer != config.member_id, "a member must not be its own peer")
        if peer in self._connections:
            return
        self._counters.peers[peer] = PeerCounters()

        def dial(channel: Channel) -> Dialer:
            address = self._routes.to(peer, channel)
            self._dials += 1
            identity = msgspec.structs.replace(
                self._identity, dial=self._dials, address=self._routes.announced
            )
            return self._sockets.dial(
                address,
                identity.encode(),
                queue_messages_max=self._queue_frames_max(channel),
                lost=partial(self._on_disconnect, peer, channel),
            )

        self._dialled[peer] = self._routes.to(peer, Channel.CONTROL)

        connection = self._connections[peer] = PeerConnection(
            self._identity, peer, dial, self._sockets.hang_up, partial(self._open_ring, peer)
        )
        # It may have connected before it became a peer, and will not send another probe.
        if (stranger := self._strangers.pop(peer, None)) is not None:
            connection.update_peer(stranger)

    def remove_peer(self, peer: int) -> None:
        """Disconnect and drop what is queued. No effect if it is not a peer."""
        connection = self._connections.pop(peer, None)
        if connection is not None:
            del self._counters.peers[peer]
            del self._dialled[peer]
            if connection.peer_identity is not None:
                self._note_unknown_peer(connection.peer_identity)
            connection.close()

    def peers(self) -> list[int]:
        """Return the IDs of all peers, sorted."""
        return sorted(self._connections)

    def connected(self, peer: int) -> bool:
        """Return whether a frame to this peer would be accepted now."""
        connection = self._connections.get(peer)
        return connection is not None and connection.connected

    def incarnation_of(self, peer: int) -> int:
        """Return the current incarnation of this peer; 0 = unknown."""
        connection = self._connections.get(peer)
        return 0 if connection is None else connection.incarnation

    def take_lost(self) -> Mapping[int, int]:
        """Return the peers that disconnected since the last call, with their incarnations."""
        lost, self._lost = self._lost, {}
        return lost

    def take_unknown_peers(self) -> Collection[int]:
        """Return the members that connected since the last call but are not peers."""
        connected, self._unknown_peers = self._unknown_peers, set()
        return connected

    def refresh(self) -> None:
        """Reconnect to disconnected peers whose address has changed. Live connections are kept."""
        for peer, connection in self._connections.items():
            if not connection.connected:
                self._redial_if_moved(peer, connection)

    def _redial_if_moved(self, peer: int, connection: PeerConnection) -> None:
        address = self._routes.to(peer, Channel.CONTROL)
        if address and address != self._dialled[peer]:
            self._dialled[peer] = address
            connection.redial()

    # ------------------------------------------------------------------ send

    def send(self, to: int, channel: Channel, payload: bytes) -> bool:
        """Send a payload without blocking; False = not sent, so tell Raft."""
        check(
            len(payload) + HEADER_BYTES <= self._config.frame_bytes_max,
            "a payload must fit in a frame",
        )
        return self._send(to, channel, payload, None)

    def send_damaged(self, to: int, channel: Channel, payload: bytes, bit: int) -> bool:
        """Send a payload in a frame with one flipped bit."""
        return self._send(to, channel, payload, bit)

    def _send(self, to: int, channel: Channel, payload: bytes, flipped_bit: int | None) -> bool:
        connection = self._connections.get(to)
        if connection is None or not connection.incarnation:
            return self._count_unsent(to, Unsent.STRANGER if connection is None else Unsent.SILENT)
        self._sequence += 1
        frame = connection.encode(channel, payload, self._sequence)
        if flipped_bit is not None:
            frame = flip_bit(frame, flipped_bit)
        via = connection.send(channel, frame)
        if via is None:
            return self._count_unsent(to, Unsent.BLOCKED)
        counters = self._counters
        counters.sent += 1
        counters.sent_via[via] += 1
        counters.sent_bytes += len(payload)
        counters.peers[to].sent_bytes += len(payload)
        return True

    # ------------------------------------------------------------------ receive

    def filenos(self) -> list[int]:
        """Return the one descriptor for all sockets and rings. It never changes."""
        return [self._sockets.fileno()]

    def receive(self, frames_max: int) -> list[Received]:
        """Return up to `frames_max` received payloads, control first.

        If it returns fewer, sockets and rings are empty, unless DROPS_MAX messages of a socket were
        dropped. That limit keeps a flood of invalid messages from blocking the caller. More may
        then wait without a wake-up, so call this periodically, too.
        """
        self._sockets.notice()
        batch: list[Received] = []
        for channel, listener in self._listeners:
            if not listener.news:
                continue
            receive, looks = listener.receive, frames_max + DROPS_MAX
            while len(batch) < frames_max and looks and (message := receive()) is not None:
                looks -= 1
                if message[1] == MEMBER_LIST_QUERY and self._introduce is not None:
                    listener.reply(message[0], self._introduce())
                    continue
                try:
                    received = self._admit(channel, *message)
                except FrameRejected as rejected:
                    self._counters.rejected[rejected.reason] += 1
                    continue
                if received is not None:
                    batch.append(received)
        if self._rings is not None:
            self._receive_from_rings(self._rings, batch, frames_max)
        if len(batch) > 1:
            # Channels that share a socket are read in turn there, so control is not delayed for
            # long. Sort the received payloads to put control first.
            batch.sort(key=_channel_of)
        return batch

    def close(self) -> None:
        """Drop all queued payloads, close the sockets and release the addresses. Idempotent."""
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()
        if self._rings is not None:
            self._rings.close()
            self._rings = None
        self._sockets.close()
        if self._claim is not None:
            self._claim.close()

    # ------------------------------------------------------------------ internal

    def _ring_socket(self, member: int) -> str:
        """Return the path at which a member may take rings; "" = use none."""
        return self._routes.ring_socket(member) if self._config.shared_memory else ""

    def _open_ring(self, peer: int) -> OutgoingRing | None:
        config, path = self._config, self._ring_socket(peer)
        if not path:
            return None
        size = max(config.ring_bytes, config.frame_bytes_max)
        try:
            return OutgoingRing(path, self._identity.encode(), size, self._sockets)
        except (FileNotFoundError, ConnectionError):
            return None  # the peer has a port, uses only ZeroMQ, or has ended
        except OSError as error:
            self._ring_failed(error)
            return None

    def _admit_ring(self, greeting: bytes) -> bool:
        """Check the identity that comes with a new ring. It counts as a probe, because the ring may
        be faster than ZeroMQ's probe."""
        try:
            self._note_connection(Identity.decode(greeting))
        except FrameRejected as rejected:
            self._counters.rejected[rejected.reason] += 1
            return False
        return True

    def _receive_from_rings(
        self, rings: IncomingRings, batch: list[Received], frames_max: int
    ) -> None:
        while len(batch) < frames_max and (frames := rings.receive(frames_max - len(batch))):
            for frame in frames:
                try:
                    batch.append(self._admit_frame(Channel.APPEND, frame))
                except FrameRejected as rejected:
                    self._counters.rejected[rejected.reason] += 1

    def _admit(self, channel: Channel | None, identity: bytes, message: bytes) -> Received | None:
        if not message:
            self._note_connection(Identity.decode(identity))
            return None
        received = self._admit_frame(channel, message)
        if received.channel is Channel.CONTROL and received.payload.startswith(LINK_CHECK):
            self.on_link_check(received.sender, received.payload)
            return None
        return received

    def _admit_frame(self, channel: Channel | None, message: bytes) -> Received:
        config = self._config
        frame = decode(message)
        sender = frame.sender
        if frame.cluster != config.cluster_id:
            raise FrameRejected(Rejection.CLUSTER)
        if frame.to != config.member_id:
            raise FrameRejected(Rejection.RECIPIENT)
        if channel is None:
            channel = _CHANNELS[frame.channel]
        elif frame.channel != channel:
            raise FrameRejected(Rejection.CHANNEL)
        connection = self._connections.get(sender)
        if connection is None:
            raise FrameRejected(Rejection.SENDER)
        if frame.incarnation != connection.incarnation:
            raise FrameRejected(Rejection.INCARNATION)
        if frame.to_incarnation != config.incarnation:
            raise FrameRejected(Rejection.PREDECESSOR)
        connection.accept(frame)
        payload = frame.payload
        self._counters.received += 1
        self._counters.received_bytes += len(payload)
        self._counters.peers[sender].received_bytes += len(payload)
        return Received(sender, frame.incarnation, channel, payload)

    def _note_connection(self, identity: Identity) -> None:
        """Record the incarnation of a member that has just connected."""
        if identity.cluster != self._config.cluster_id:
            peer = identity.member
            if peer in self._connections and self._foreign.get(peer) != identity.incarnation:
                self._foreign[peer] = identity.incarnation
                self.on_other_cluster(peer)
            raise FrameRejected(Rejection.CLUSTER)
        if identity.address:
            self._routes.heard(identity.member, identity.address)
        connection = self._connections.get(identity.member)
        if connection is None:
            self._note_unknown_peer(identity)
            self._unknown_peers &= self._strangers.keys()  # limited like `_strangers`
            self._unknown_peers.add(identity.member)
        else:
            former = connection.incarnation
            connection.update_peer(identity)
            if identity.address:
                # Even if connected: another member may use the old address now.
                self._redial_if_moved(identity.member, connection)
            if former and connection.incarnation != former:
                self._lost[identity.member] = former

    def _note_unknown_peer(self, identity: Identity) -> None:
        strangers = self._strangers
        known = strangers.pop(identity.member, identity)
        strangers[identity.member] = max(known, identity, key=lambda each: each.born_ns)
        if len(strangers) > STRANGERS_MAX:
            del strangers[next(iter(strangers))]

    def _count_unsent(self, to: int, reason: Unsent) -> bool:
        self._counters.unsent[reason] += 1
        if to in self._counters.peers:
            self._counters.peers[to].unsent += 1
        return False

    def _on_disconnect(self, peer: int, channel: Channel) -> None:
        connection = self._connections.get(peer)
        if channel is Channel.CONTROL and connection is not None:  # the other channels end with it
            self._lost[peer] = connection.incarnation

    def _queue_frames_max(self, channel: Channel | None) -> int:
        config = self._config
        bulk = channel is Channel.BULK
        return config.bulk_queue_frames_max if bulk else config.queue_frames_max


def _channel_of(received: Received) -> Channel:
    return received.channel
