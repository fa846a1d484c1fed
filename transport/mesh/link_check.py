"""Link checks: round trips between members that exchange no other messages.

Raft's followers talk only to the leader, so a cut between two of them would stay hidden until the
next election. A check is a request and its response on the control channel:

    prefix (`LINK_CHECK`) │ "?" or "!" │ the requester's monotonic time in nanoseconds

A response proves both directions, so one member of each pair is enough to request them. Checks set
no timer: the owner calls `request` when it is awake anyway.

A leader whose heartbeats are rare uses checks to measure its round trips in between.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import Final

from conclave.transport.mesh.frame import Channel
from conclave.transport.mesh.port import MeshPort

LINK_CHECK: Final = b"\xc1link"
"""The first bytes of a check. No MessagePack document begins with this byte."""
REQUEST: Final = b"?"
RESPONSE: Final = b"!"
INTERVAL_NS: Final = 700_000_000
"""The member with the lower ID repeats its request after this time. The other one waits half as
long again, and so usually only responds."""
MEASURE_NS: Final = 400_000_000
"""The shortest time between two measurements of a leader."""
ROUND_TRIP_LIMIT_NS_MIN: Final = 500_000_000
_CHECK: Final = Struct(f"<{len(LINK_CHECK)}scQ")


class LinkChecks:
    """Requests the checks of one member, and responds to those of its peers."""

    def __init__(
        self,
        member: int,
        mesh: MeshPort,
        clock_ns: Callable[[], int],
        reached: Callable[[int, int], None],
        round_trip_ns_max: int,
        measured: Callable[[int, int, int], None] | None = None,
    ) -> None:
        """`reached` is called with the peer and the time of each response. A response that takes
        longer than `round_trip_ns_max` does not count. `measured` also gets the round trip, while
        this member leads; None = a leader requests no checks."""
        self._member = member
        self._mesh = mesh
        self._clock_ns = clock_ns
        self._reached = reached
        self._round_trip_ns_max = max(round_trip_ns_max, ROUND_TRIP_LIMIT_NS_MIN)
        self._measured = measured
        self._leads = False
        self._measure_at_ns = 0
        self._due_ns: dict[int, int] = {}
        """When each peer needs the next request. A missing peer needs it now."""

    def request(self, leader: int = 0) -> None:
        """Send the requests that are due, except to the leader. A request without a response is
        repeated at each call."""
        self._leads = leader == self._member
        if self._leads:
            self._measure()
            return
        now_ns, peers = self._clock_ns(), self._mesh.peers()
        self._due_ns = {peer: self._due_ns.get(peer, 0) for peer in peers if peer != leader}
        for peer, due_ns in self._due_ns.items():
            if due_ns <= now_ns:
                self._send_request(peer, now_ns)

    def _measure(self) -> None:
        if self._measured is None or (now_ns := self._clock_ns()) < self._measure_at_ns:
            return
        self._measure_at_ns = now_ns + MEASURE_NS
        for peer in self._mesh.peers():
            self._send_request(peer, now_ns)

    def _send_request(self, peer: int, now_ns: int) -> None:
        if self._mesh.connected(peer):
            self._mesh.send(peer, Channel.CONTROL, _CHECK.pack(LINK_CHECK, REQUEST, now_ns))

    def take(self, sender: int, payload: bytes) -> None:
        """Handle a payload that begins with `LINK_CHECK`. A malformed one is dropped."""
        if len(payload) != _CHECK.size:
            return
        _, kind, sent_ns = _CHECK.unpack(payload)
        now_ns, requests = self._clock_ns(), self._member < sender
        if kind == REQUEST:
            self._mesh.send(sender, Channel.CONTROL, _CHECK.pack(LINK_CHECK, RESPONSE, sent_ns))
            if requests:
                return
        elif kind == RESPONSE and 0 <= now_ns - sent_ns <= self._round_trip_ns_max:
            self._reached(sender, now_ns)
            if self._leads and self._measured is not None:
                self._measured(sender, now_ns, now_ns - sent_ns)
        else:
            return
        self._due_ns[sender] = now_ns + (INTERVAL_NS if requests else INTERVAL_NS * 3 // 2)
