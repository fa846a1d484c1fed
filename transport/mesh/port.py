"""The interface of a mesh, the transport between a member and its peers.

An *incarnation* is one process of a member, identified by a random number.

`transport.mesh.mesh` implements it over sockets and shared memory, and the simulator within one
process. `transport.mesh.fault_mesh` wraps either to inject faults.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Protocol

import msgspec

from conclave.transport.mesh.frame import Channel
from conclave.transport.mesh.traffic import Counters


class Received(msgspec.Struct, frozen=True, gc=False):
    """One payload from a peer."""

    sender: int
    incarnation: int
    """The incarnation of the sender."""
    channel: Channel
    payload: bytes


class MeshPort(Protocol):
    """Sends messages to peers and receives theirs."""

    @property
    def counters(self) -> Counters:
        """Running totals. Read-only."""

    def take_lost(self) -> Mapping[int, int]:
        """Return the peers that disconnected since the last call, with the incarnation of each.
        Usually that process has ended, or reconnects at once. A silent network failure is not
        detected."""

    def take_unknown_peers(self) -> Collection[int]:
        """Return the members that connected since the last call but are not peers."""

    def add_peer(self, peer: int) -> None:
        """Connect to a member. No effect if it is a peer already."""

    def remove_peer(self, peer: int) -> None:
        """Disconnect and drop what is queued. No effect if it is not a peer."""

    def peers(self) -> list[int]:
        """Return the IDs of all peers, sorted."""

    def connected(self, peer: int) -> bool:
        """Return whether a frame to this peer would be accepted now."""

    def incarnation_of(self, peer: int) -> int:
        """Return the current incarnation of this peer; 0 = unknown."""

    def refresh(self) -> None:
        """Reconnect to disconnected peers whose address has changed."""

    def send(self, to: int, channel: Channel, payload: bytes) -> bool:
        """Send a payload without blocking; False = not sent, so tell Raft.

        True does not mean that it arrives.
        """

    def send_damaged(self, to: int, channel: Channel, payload: bytes, bit: int) -> bool:
        """Send a payload in a frame with one flipped bit, to test that the receiver detects it.

        `bit` counts from the beginning of the frame, modulo its length.
        """

    def receive(self, frames_max: int) -> list[Received]:
        """Return up to `frames_max` received payloads, control first.

        After every wake-up of `filenos`, call it until it returns fewer than requested. Only then
        are the sockets empty, and the next arrival wakes the caller again. Call it periodically
        without a wake-up, too, because invalid messages may have filled a call.
        """

    def filenos(self) -> list[int]:
        """Return the descriptors that become readable when something arrives. Edge-triggered: they
        report only arrivals after `receive` has emptied the sockets."""

    def close(self) -> None:
        """Drop all queued payloads and disconnect."""
