"""The format in which a supervisor publishes the active faults to its members.

The supervisor (`cluster.faults`) writes them to shared memory, and `node.faults.active` reads them.

The supervisor always publishes all active faults of the cluster together. A fault ends when it is
no longer among them, or at its own end time, which each member watches itself. So a fault reaches
members that are paused or restarting, needs no answer from them, and ends with the supervisor.
"""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

import msgspec

from conclave.transport.mesh.fault import Impairment

CLIENTS: Final = 0
"""Stands for the clients of a member, where a link otherwise has the ID of another member."""
FAULTS_MAX: Final = 256
"""Active faults of a cluster."""

DiskTrouble: TypeAlias = Literal["", "full", "error"]
WrongAnswer: TypeAlias = Literal["lost", "no-leader", "leader-changed", "too-many-requests"]
Action: TypeAlias = Literal["panic", "sleep", "error"]


class Fault(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The fields of every fault."""

    id: int
    """1 or more. Not used again while the supervisor runs."""
    ends_ns: int = 0
    """End time on the host's monotonic clock; 0 = it ends when the supervisor removes it."""


class LinkFault(Fault, frozen=True, tag="link"):
    """Impairs the link from one member to another, or between clients and a member. See
    `transport.impaired_stream` for the effect on clients."""

    sender: int
    to: int
    impairment: Impairment
    service: int = 0
    """Impair only one service (a program of the user) among the `CLIENTS`: the process with this
    PID and its descendants, or the network of a container that it is in. 0 = all clients."""
    source: str = ""
    """The address from which the proxy connects for that service; "" = the service is not traced.
    The proxy injects an `answer` itself."""
    answer: WrongAnswer | None = None
    """Instead of an impairment, what the member answers to writes. `impairment.count` limits their
    number."""
    tickets: str = ""
    """Faults with the same name here share their count (`node.faults.tickets`)."""


DOWN: Final = -1
"""`LinkFault.service` while the service has no processes."""


class DiskFault(Fault, frozen=True, tag="disk"):
    """Makes each synced write of a member slower, or lets it fail, which ends the member."""

    member: int
    delay_ms: float = 0.0
    trouble: DiskTrouble = ""


class ClockFault(Fault, frozen=True, tag="clock"):
    """Shifts a member's wall clock, and lets its monotonic clock run fast or slow."""

    member: int
    offset_ms: float = 0.0
    rate: float = 1.0


class PointFault(Fault, frozen=True, tag="point"):
    """Arms a failpoint (`node.faults.failpoint_list`)."""

    member: int
    point: str
    action: Action
    sleep_ms: float = 0.0
    count: int = 0
    """Number of hits after which it has no effect; 0 = no limit."""


AnyFault: TypeAlias = LinkFault | DiskFault | ClockFault | PointFault
FaultSet: TypeAlias = tuple[AnyFault, ...]

encode_faults: Final = msgspec.msgpack.Encoder().encode
decode_faults: Final = msgspec.msgpack.Decoder(FaultSet).decode
"""Raises:
msgspec.MsgspecError: the bytes are invalid.
"""
