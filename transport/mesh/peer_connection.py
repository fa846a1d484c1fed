"""The connection to one peer: its sockets, the ring to it, and its current incarnation.

An *incarnation* is one process of the peer. Each connection from the peer begins with a *probe*, an
empty message whose routing ID names its incarnation. Frames go only to the newest incarnation:

    unknown ──first probe──► known ──probe of a later incarnation──► known (reconnected)

- While the incarnation is unknown, nothing is sent, because each frame must name it.
- The probe makes a restart known within a millisecond. This side then reconnects. That drops the
  frames queued for the former incarnation, and avoids ZeroMQ's reconnect interval, which grows
  while a peer is down.
- Only probes change the incarnation, because they have a start time. Incarnations are random, and
  frames of a dead one may arrive after frames of its successor. Frames of any other incarnation are
  refused.

The append channel uses a ring (a queue in shared memory) if this incarnation accepts one, and
ZeroMQ if not. A channel never has frames in both at once, so it keeps its order.
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.transport.mesh.frame import (
    Channel,
    Frame,
    FrameRejected,
    Identity,
    Rejection,
    Stamp,
)
from conclave.transport.mesh.rings import OutgoingRing
from conclave.transport.mesh.traffic import Via
from conclave.transport.mesh.zeromq import Dialer


class PeerConnection:
    def __init__(
        self,
        sender: Identity,
        peer: int,
        dial: Callable[[Channel], Dialer],
        hang_up: Callable[[Dialer], None],
        open_ring: Callable[[], OutgoingRing | None],
    ) -> None:
        """Connect to the peer. `open_ring` returns None if the peer cannot have a ring."""
        self.peer_identity: Identity | None = None
        """The current incarnation of the peer; None = unknown."""
        self.incarnation = 0
        """The number of this incarnation; 0 = unknown."""
        self._sender = sender
        self._peer = peer
        self._dial = dial
        self._hang_up = hang_up
        self._open_ring = open_ring
        self._dialers = [dial(channel) for channel in Channel]
        self._ring: OutgoingRing | None = None
        self._stamps: list[Stamp] = []
        self._seen = [0] * len(Channel)  # newest received sequence, by channel

    def update_peer(self, peer: Identity) -> None:
        """Change to this incarnation of the peer, unless it is the current or an earlier one."""
        if self.peer_identity is not None and peer.born_ns <= self.peer_identity.born_ns:
            return
        self._redial(only_unconnected=self.peer_identity is None)
        self._close_ring()
        self._ring = self._open_ring()
        self._seen = [0] * len(Channel)
        self.peer_identity = peer
        self.incarnation = peer.incarnation
        own = self._sender
        self._stamps = [
            Stamp(channel, own.cluster, own.member, self._peer, own.incarnation, peer.incarnation)
            for channel in Channel
        ]

    def redial(self) -> None:
        """Reconnect, because the peer's address has changed."""
        self._redial(only_unconnected=False)

    def close(self) -> None:
        """Drop the frames that ZeroMQ has queued, and release the ring."""
        for dialer in self._dialers:
            self._hang_up(dialer)
        self._close_ring()

    @property
    def connected(self) -> bool:
        """Whether the peer's current incarnation is connected and accepts control frames."""
        return bool(self.incarnation) and self._dialers[Channel.CONTROL].connected()

    def encode(self, channel: Channel, payload: bytes, sequence: int) -> bytes:
        """Return a frame for the current incarnation, which must be known."""
        return self._stamps[channel].encode(payload, sequence)

    def send(self, channel: Channel, frame: bytes) -> Via | None:
        """Send a frame and return the transport that carries it; None = not accepted."""
        ring = self._ring
        if channel is Channel.APPEND and ring is not None and ring.open:
            return Via.SHARED_MEMORY if ring.send(frame) else None
        return Via.ZEROMQ if self._dialers[channel].send(frame) else None

    def accept(self, frame: Frame) -> None:
        """Record a frame of the current incarnation.

        Raises:
            FrameRejected: it is not newer than the last one of its channel.
        """
        if frame.sequence <= self._seen[frame.channel]:
            raise FrameRejected(Rejection.ORDER)
        self._seen[frame.channel] = frame.sequence

    def _redial(self, *, only_unconnected: bool) -> None:
        for channel in Channel:
            if not (only_unconnected and self._dialers[channel].connected()):
                self._hang_up(self._dialers[channel])
                self._dialers[channel] = self._dial(channel)

    def _close_ring(self) -> None:
        if self._ring is not None:
            self._ring.close()
