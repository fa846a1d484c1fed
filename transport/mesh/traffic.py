"""Counters of the messages that a mesh sent, received and refused."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

from conclave.transport.mesh.frame import Rejection


class Via(StrEnum):
    """The transport that carries a frame. Label of its counter."""

    ZEROMQ = "zeromq"
    SHARED_MEMORY = "shared_memory"


class Unsent(StrEnum):
    """Why `send` returned False."""

    STRANGER = "stranger"
    """Not a peer."""
    SILENT = "silent"
    """The peer has not connected yet, so its incarnation is unknown."""
    BLOCKED = "blocked"
    """Not connected, or the queue or ring is full."""


@dataclass(slots=True)
class PeerCounters:
    """The traffic with one current peer."""

    sent_bytes: int = 0
    received_bytes: int = 0
    unsent: int = 0


@dataclass(slots=True)
class Counters:
    """The traffic of a mesh since it was created."""

    sent: int = 0
    sent_bytes: int = 0
    """Payload bytes."""
    received: int = 0
    received_bytes: int = 0
    sent_via: dict[Via, int] = field(default_factory=lambda: dict.fromkeys(Via, 0))
    unsent: dict[Unsent, int] = field(default_factory=lambda: dict.fromkeys(Unsent, 0))
    rejected: dict[Rejection, int] = field(default_factory=lambda: dict.fromkeys(Rejection, 0))
    peers: dict[int, PeerCounters] = field(default_factory=dict)
