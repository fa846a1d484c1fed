"""A mesh (the transport between members) within one process, for tests and the simulator.

`MemoryMesh` implements `MeshPort`. Like the real mesh, it drops frames from or for an earlier
incarnation (process) of a member. Tests can also lose, delay and repeat messages, and cut links.
There is no clock and no randomness: time moves when `advance` is called, and the test's function
`MemoryNetwork.fate` decides about faults. It may reorder and repeat messages, which the real mesh
does not do, but Raft must tolerate.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence

import msgspec

from conclave.transport.errors import check
from conclave.transport.mesh.frame import HEADER_BYTES, Channel, Rejection
from conclave.transport.mesh.mesh import Counters, MeshConfig, PeerCounters, Received, Unsent


class Packet(msgspec.Struct, frozen=True, gc=False):
    """A frame in transit."""

    sender: int
    incarnation: int
    to: int
    to_incarnation: int
    channel: Channel
    payload: bytes


LetterDelays = Callable[[Packet], Sequence[int]]
"""Returns the delay in steps of each copy of a packet. () loses it, (0,) delivers it at once."""


class MemoryNetwork:
    """Connects members. Packets without delay arrive within `send`."""

    def __init__(self, *, notify: Callable[[int], None] | None = None) -> None:
        """Create an empty network. `notify(member)` is called when something has arrived there."""
        self.fate: LetterDelays | None = None
        self._notify = notify
        self._members: dict[int, MemoryMesh] = {}
        self._cuts: set[tuple[int, int]] = set()
        self._delayed: list[tuple[int, int, Packet]] = []  # heap of (due step, order, packet)
        self._step = 0
        self._order = 0

    def join(self, config: MeshConfig) -> MemoryMesh:
        """Start a member. If it runs already, its former incarnation ends as by kill -9."""
        check(config.incarnation > 0 and config.member_id > 0, "IDs must not be zero")
        former = self._members.get(config.member_id)
        if former is not None:
            former.close()
        mesh = self._members[config.member_id] = MemoryMesh(self, config)
        return mesh

    def cut(self, sender: int, to: int) -> None:
        """Lose all packets in this direction from now on, without telling the sender."""
        self._cuts.add((sender, to))

    def partition(self, *groups: Sequence[int]) -> None:
        """Cut all links between members of different groups. Replaces other cuts."""
        self._cuts = {
            (sender, to)
            for group in groups
            for other in groups
            if group is not other
            for sender in group
            for to in other
        }

    def heal(self) -> None:
        """End all cuts."""
        self._cuts.clear()

    def advance(self, steps: int = 1) -> None:
        """Advance the time and deliver packets that are due, by due time, then by order of
        sending."""
        self._step += steps
        while self._delayed and self._delayed[0][0] <= self._step:
            self._deliver(heapq.heappop(self._delayed)[2])

    def in_flight(self) -> int:
        """Return the number of delayed packets."""
        return len(self._delayed)

    # ------------------------------------------------------------------ for MemoryMesh

    def hang_up(self, gone: MemoryMesh) -> None:
        """End an incarnation and tell the peers that can notice it."""
        member = gone.config.member_id
        for peer in gone.peers():
            mesh = self._members.get(peer)
            if mesh is not None and mesh.knows(member) and self._reaches(member, peer):
                mesh.lose(member, gone.config.incarnation)
                if self._notify is not None:
                    self._notify(peer)

    def _reaches(self, sender: int, to: int) -> bool:
        """Whether the end of a connection is noticed in this direction."""
        return (sender, to) not in self._cuts

    def newest_of(self, member: int) -> MemoryMesh | None:
        """Return the newest incarnation of a member, closed or not."""
        return self._members.get(member)

    def post(self, packet: Packet) -> None:
        """Deliver or delay each copy of a packet, as `fate` decides. A cut link loses it."""
        if (packet.sender, packet.to) in self._cuts:
            return
        for delay in (0,) if self.fate is None else self.fate(packet):
            if delay <= 0:
                self._deliver(packet)
                continue
            self._order += 1
            heapq.heappush(self._delayed, (self._step + delay, self._order, packet))

    def _deliver(self, packet: Packet) -> None:
        mesh = self._members.get(packet.to)
        if mesh is not None and mesh.take_in(packet) and self._notify is not None:
            self._notify(packet.to)


class MemoryMesh:
    """One incarnation of one member in a memory network; a `MeshPort`."""

    def __init__(self, network: MemoryNetwork, config: MeshConfig) -> None:
        """Use `MemoryNetwork.join` to create one."""
        self.config = config
        self.open = True
        self._lost: dict[int, int] = {}
        self._unknown_peers: set[int] = set()
        self._network = network
        self._peers: set[int] = set()
        self._inboxes: dict[Channel, deque[Received]] = {channel: deque() for channel in Channel}
        self._counters = Counters()

    @property
    def counters(self) -> Counters:
        """Running totals. Read-only."""
        return self._counters

    def add_peer(self, peer: int) -> None:
        """Connect to a member. No effect if it is a peer already."""
        check(peer != self.config.member_id, "a member must not be its own peer")
        if peer not in self._peers:
            self._peers.add(peer)
            self._counters.peers[peer] = PeerCounters()
            target = self._network.newest_of(peer)
            if target is not None and target.open:
                target.note_connection(self.config.member_id)

    def remove_peer(self, peer: int) -> None:
        """Disconnect from a member. No effect if it is not a peer."""
        self._peers.discard(peer)
        self._counters.peers.pop(peer, None)

    def peers(self) -> list[int]:
        """Return the IDs of all peers, sorted."""
        return sorted(self._peers)

    def connected(self, peer: int) -> bool:
        """Return whether a frame to this peer would be accepted now."""
        return self._obstacle(peer, self._network.newest_of(peer), Channel.CONTROL) is None

    def incarnation_of(self, peer: int) -> int:
        """Return the current incarnation of this peer; 0 = unknown."""
        mesh = self._network.newest_of(peer) if peer in self._peers else None
        return 0 if mesh is None else mesh.config.incarnation

    def take_lost(self) -> Mapping[int, int]:
        """Return the peers that disconnected since the last call, with their incarnations."""
        lost, self._lost = self._lost, {}
        return lost

    def take_unknown_peers(self) -> Collection[int]:
        """Return the members that connected since the last call but are not peers."""
        connected, self._unknown_peers = self._unknown_peers, set()
        return connected

    def refresh(self) -> None:
        """No effect: addresses do not change in memory."""

    def send(self, to: int, channel: Channel, payload: bytes) -> bool:
        """Send a payload; False = not sent."""
        config = self.config
        check(
            len(payload) + HEADER_BYTES <= config.frame_bytes_max, "a payload must fit in a frame"
        )
        target = self._network.newest_of(to)
        reason = self._obstacle(to, target, channel)
        if reason is not None or target is None:
            self._counters.unsent[reason or Unsent.SILENT] += 1
            if to in self._peers:
                self._counters.peers[to].unsent += 1
            return False
        self._counters.sent += 1
        self._counters.sent_bytes += len(payload)
        self._counters.peers[to].sent_bytes += len(payload)
        incarnation = target.config.incarnation
        self._network.post(
            Packet(config.member_id, config.incarnation, to, incarnation, channel, payload)
        )
        return True

    def send_damaged(self, to: int, channel: Channel, payload: bytes, bit: int) -> bool:
        """Count a damaged frame at the receiver, as the real mesh does."""
        target = self._network.newest_of(to)
        if target is None or self._obstacle(to, target, channel) is not None:
            return False
        target.counters.rejected[Rejection.CHECKSUM] += 1
        return True

    def receive(self, frames_max: int) -> list[Received]:
        """Return up to `frames_max` received payloads, control first."""
        batch: list[Received] = []
        for inbox in self._inboxes.values():
            while inbox and len(batch) < frames_max:
                batch.append(inbox.popleft())
        return batch

    def filenos(self) -> list[int]:
        """Return no descriptors: a memory network calls `notify` instead."""
        return []

    def close(self) -> None:
        """Drop all received payloads and disconnect."""
        if self.open:
            self._network.hang_up(self)
        self.open = False
        self._peers.clear()
        for inbox in self._inboxes.values():
            inbox.clear()

    # ------------------------------------------------------------------ for MemoryNetwork

    def knows(self, peer: int) -> bool:
        """Return whether that member is a peer."""
        return peer in self._peers

    def note_connection(self, member: int) -> None:
        """Record that a member has connected."""
        if member not in self._peers:
            self._unknown_peers.add(member)

    def lose(self, peer: int, incarnation: int) -> None:
        """Record that this incarnation of a peer has disconnected."""
        self._lost[peer] = incarnation

    def has_room(self, sender: int, channel: Channel) -> bool:
        """Return whether the queue from one sender accepts another frame."""
        bulk = channel is Channel.BULK
        bound = self.config.bulk_queue_frames_max if bulk else self.config.queue_frames_max
        inbox = self._inboxes[channel]
        return len(inbox) < bound or sum(held.sender == sender for held in inbox) < bound

    def take_in(self, packet: Packet) -> bool:
        """Check an arrived packet as the real mesh does; False = dropped and counted."""
        sender = self._network.newest_of(packet.sender)
        rejection: Rejection | None = None
        if packet.sender not in self._peers:
            rejection = Rejection.SENDER
        elif sender is None or sender.config.incarnation != packet.incarnation:
            rejection = Rejection.INCARNATION
        elif packet.to_incarnation != self.config.incarnation:
            rejection = Rejection.PREDECESSOR
        if rejection is not None:
            self._counters.rejected[rejection] += 1
            return False
        self._counters.received += 1
        self._counters.received_bytes += len(packet.payload)
        self._counters.peers[packet.sender].received_bytes += len(packet.payload)
        self._inboxes[packet.channel].append(
            Received(packet.sender, packet.incarnation, packet.channel, packet.payload)
        )
        return True

    # ------------------------------------------------------------------ internal

    def _obstacle(self, to: int, target: MemoryMesh | None, channel: Channel) -> Unsent | None:
        """Return why a frame cannot be sent; None = it can."""
        if to not in self._peers:
            return Unsent.STRANGER
        me = self.config
        if target is None or target.config.cluster_id != me.cluster_id:
            return Unsent.SILENT
        if not target.open:
            return Unsent.BLOCKED
        if not target.knows(me.member_id):
            return Unsent.SILENT
        return None if target.has_room(me.member_id, channel) else Unsent.BLOCKED
