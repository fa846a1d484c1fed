"""Wraps a mesh, the transport between members, and injects faults into the payloads that it sends.

    send ──► any fault active? ──no──► mesh
                   └─yes─► combine the faults of the link ──► lost │ now │ held ──due──► mesh

A held payload is sent by the first `receive` after it is due. The caller is woken for that. Its
frame is built only then, which preserves the order of frames. If the receiver has restarted
meanwhile, the payload is dropped.

Delay and jitter do not change the order within a channel, like on a real connection. Only `reorder`
and `duplicate` do, and only for `repeatable` payloads. When the last fault of a link ends, its held
payloads are sent at once.

A link check (`transport.mesh.link_check`) is impaired like any payload, but only measures the link:
it is not a hit, and a fault with a `count` ignores it.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

import msgspec

from conclave.transport.mesh.fault import NOTHING, SECOND_NS, Effect, Impairment, effect_of
from conclave.transport.mesh.frame import HEADER_BYTES, Channel
from conclave.transport.mesh.link_check import LINK_CHECK
from conclave.transport.mesh.port import MeshPort, Received
from conclave.transport.mesh.traffic import Counters

HELD_MAX: Final = 16_384
"""Number of held payloads. Further ones are refused, as by a full queue."""
HELD_BYTES_MAX: Final = 64 << 20
SLACK_NS: Final = 500_000
"""Event loops have a resolution of one millisecond, so a payload that is due within half of one is
sent now."""


class ActiveImpairment:
    """One fault on the link to one peer, and its progress."""

    def __init__(self, number: int, impairment: Impairment, met: int = 0) -> None:
        """`met` is the number of payloads that it has affected before this member restarted."""
        self.number = number
        self.impairment = impairment
        self._met = met
        self._busy_until_ns = 0

    def effect(
        self, size: int, now_ns: int, chance: Callable[[], float], *, repeatable: bool
    ) -> Effect:
        """Return the effect on a payload of `size` bytes."""
        impairment = self.impairment
        if impairment.count and self._met >= impairment.count:
            return NOTHING
        self._met += 1
        backlog_ns = transmission_ns = 0
        if impairment.rate_bytes:
            backlog_ns = max(0, self._busy_until_ns - now_ns)
            transmission_ns = size * SECOND_NS // impairment.rate_bytes
        effect = effect_of(
            impairment,
            chance,
            repeatable=repeatable,
            transmission_ns=transmission_ns,
            backlog_ns=backlog_ns,
        )
        if transmission_ns and not effect.lost:
            self._busy_until_ns = now_ns + backlog_ns + transmission_ns
        return effect


ActiveImpairments = Mapping[int, Sequence[ActiveImpairment]]
"""Faults by the peer at the end of the link."""


class _Held(msgspec.Struct, frozen=True, gc=False):
    to: int
    incarnation: int
    channel: Channel
    payload: bytes
    corrupt: bool


class FaultMesh:
    """A `MeshPort` that adds faults to another one."""

    def __init__(
        self,
        mesh: MeshPort,
        *,
        look: Callable[[], None],
        hit: Callable[[int], None],
        later: Callable[[float, Callable[[], None]], object],
        wake: Callable[[], None],
        clock_ns: Callable[[], int],
        chance: Callable[[], float],
        repeatable: Callable[[Channel, bytes], bool],
    ) -> None:
        """Wrap a mesh.

        Args:
            mesh: sends and receives. It is closed with this one.
            look: called before each payload, to check for changed faults. It may call `impair`.
            hit: called with the number of a fault each time it has an effect.
            later: calls a function after a number of seconds.
            wake: makes the loop call `receive` soon.
            clock_ns: monotonic time.
            chance: returns random numbers from [0, 1).
            repeatable: whether a payload may arrive twice and be overtaken.
        """
        self._mesh = mesh
        self._look = look
        self._hit = hit
        self._later = later
        self._wake = wake
        self._clock_ns = clock_ns
        self._chance = chance
        self._repeatable = repeatable
        self._faults_by_peer: ActiveImpairments = {}
        self._held: list[tuple[int, int, _Held]] = []  # heap of (due, order, payload)
        self._held_bytes = 0
        self._order = 0
        self._last_due: dict[tuple[int, Channel], int] = {}
        """By peer and channel: the due time of the last delayed payload. Later ones wait for it."""
        self._wakes_ns = 0  # when `wake` is due for held payloads; 0 = not scheduled

    def impair(self, ways: ActiveImpairments) -> None:
        """Replace all faults."""
        healed = self._faults_by_peer.keys() - ways.keys()
        self._faults_by_peer = ways
        if healed and self._held:
            self._release_early(healed)

    # ------------------------------------------------------------------ send

    def send(self, to: int, channel: Channel, payload: bytes) -> bool:
        """Send a payload without blocking. A payload that a fault removes counts as sent."""
        self._look()
        if not self._faults_by_peer and not self._held:
            return self._mesh.send(to, channel, payload)
        now_ns = self._clock_ns()
        self._send_due(now_ns)
        effect = self._effect(to, channel, payload, now_ns)
        if effect.lost:
            return True
        due_ns = max(now_ns + effect.delay_ns, self._last_due.get((to, channel), 0))
        if not effect.overtaken_ns and due_ns > now_ns:
            self._last_due[to, channel] = due_ns
        due_ns += effect.overtaken_ns
        sent = self._send_or_hold(to, channel, payload, due_ns, now_ns, corrupt=effect.corrupt)
        if sent and effect.again_ns:
            again_ns = due_ns + effect.again_ns
            self._send_or_hold(to, channel, payload, again_ns, now_ns, corrupt=effect.corrupt)
        return sent

    def send_damaged(self, to: int, channel: Channel, payload: bytes, bit: int) -> bool:
        """Send a payload in a frame with one flipped bit."""
        return self._mesh.send_damaged(to, channel, payload, bit)

    def _effect(self, to: int, channel: Channel, payload: bytes, now_ns: int) -> Effect:
        combined = NOTHING
        faults = self._faults_by_peer.get(to)
        if faults:
            size, repeatable = len(payload) + HEADER_BYTES, self._repeatable(channel, payload)
            is_check = channel is Channel.CONTROL and payload.startswith(LINK_CHECK)
            for fault in faults:
                if is_check and fault.impairment.count:
                    continue
                effect = fault.effect(size, now_ns, self._chance, repeatable=repeatable)
                if effect != NOTHING:
                    if not is_check:
                        self._hit(fault.number)
                    combined = combined.and_then(effect)
        return combined

    def _send_or_hold(
        self, to: int, channel: Channel, payload: bytes, due_ns: int, now_ns: int, *, corrupt: bool
    ) -> bool:
        held = _Held(to, self._mesh.incarnation_of(to), channel, payload, corrupt)
        if due_ns <= now_ns:
            return self._deliver(held)
        if len(self._held) >= HELD_MAX or self._held_bytes + len(payload) > HELD_BYTES_MAX:
            return False
        self._order += 1
        self._held_bytes += len(payload)
        heapq.heappush(self._held, (due_ns, self._order, held))
        self._wake_for(due_ns, now_ns)
        return True

    def _deliver(self, held: _Held) -> bool:
        if held.corrupt:
            bit = int(self._chance() * 8 * (HEADER_BYTES + len(held.payload)))
            return self._mesh.send_damaged(held.to, held.channel, held.payload, bit)
        return self._mesh.send(held.to, held.channel, held.payload)

    # ------------------------------------------------------------------ held payloads

    def _send_due(self, now_ns: int) -> None:
        """Send the payloads that are due, and schedule a wake-up for the others."""
        while self._held and self._held[0][0] <= now_ns + SLACK_NS:
            _, _, held = heapq.heappop(self._held)
            self._held_bytes -= len(held.payload)
            if held.incarnation == self._mesh.incarnation_of(held.to):
                self._deliver(held)
        if not self._held:
            self._last_due.clear()
        else:
            self._wake_for(self._held[0][0], now_ns)

    def _wake_for(self, due_ns: int, now_ns: int) -> None:
        if not self._wakes_ns or due_ns < self._wakes_ns:
            self._wakes_ns = due_ns
            self._later((due_ns - now_ns) / SECOND_NS, self._woken)

    def _woken(self) -> None:
        self._wakes_ns = 0
        self._wake()

    def _release_early(self, peers: set[int]) -> None:
        """Make payloads on links without faults due at once, in the order of sending."""
        self._held = [
            (0 if held.to in peers else due_ns, order, held) for due_ns, order, held in self._held
        ]
        heapq.heapify(self._held)
        for way in [way for way in self._last_due if way[0] in peers]:
            del self._last_due[way]
        self._wake()

    # ------------------------------------------------------------------ receive and others

    def receive(self, frames_max: int) -> list[Received]:
        """Return up to `frames_max` received payloads, control first."""
        if self._held:
            self._send_due(self._clock_ns())
        return self._mesh.receive(frames_max)

    def take_lost(self) -> Mapping[int, int]:
        """Return the peers that disconnected since the last call, with their incarnations."""
        return self._mesh.take_lost()

    def take_unknown_peers(self) -> Collection[int]:
        """Return the members that connected since the last call but are not peers."""
        return self._mesh.take_unknown_peers()

    @property
    def counters(self) -> Counters:
        """Totals of the payloads that were really sent. Read-only."""
        return self._mesh.counters

    def add_peer(self, peer: int) -> None:
        """Connect to a member. No effect if it is a peer already."""
        self._mesh.add_peer(peer)

    def remove_peer(self, peer: int) -> None:
        """Disconnect from a member. Payloads held for it are dropped."""
        self._mesh.remove_peer(peer)

    def peers(self) -> list[int]:
        """Return the IDs of all peers, sorted."""
        return self._mesh.peers()

    def connected(self, peer: int) -> bool:
        """Return whether the mesh would accept a frame. Injected faults do not count."""
        return self._mesh.connected(peer)

    def incarnation_of(self, peer: int) -> int:
        """Return the current incarnation of this peer; 0 = unknown."""
        return self._mesh.incarnation_of(peer)

    def refresh(self) -> None:
        """Reconnect to disconnected peers whose address has changed."""
        self._mesh.refresh()

    def filenos(self) -> list[int]:
        """Return the descriptors that become readable when something arrives."""
        return self._mesh.filenos()

    def close(self) -> None:
        """Drop all queued and held payloads, and close the mesh."""
        self._held.clear()
        self._mesh.close()
