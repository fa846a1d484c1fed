"""What the supervisor tells the proxy: its `Order` at the start, and then each new `Plan`.

A plan is a document in shared memory, and replaces the one before. The proxy writes *reports*, JSON
lines, to a pipe:

    applied   the plan with this number is in force
    flushed   the traces are written, as the plan with this `flushes` has asked
    delivered the delivery with this number has ended, with or without a response
    hit       a fault has acted
    held      a call has reached the trap
    refused   the permission of a target has refused its first request
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from conclave.cluster.client.permission import Permission
from conclave.cluster.model.point import Trap
from conclave.node.access.audience import EVERYONE, Audience
from conclave.transport.tls import ClientFiles, ServerFiles


class PlaneTls(msgspec.Struct, frozen=True, kw_only=True):
    """The TLS files of a Kubernetes control plane."""

    server: ServerFiles
    client: ClientFiles
    """Only the CA. The proxy has no identity at the API server."""


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A member to which the proxy forwards, or the API server."""

    name: str
    id: int
    endpoint: str
    state: Literal["down", "unsure", "up"] = "up"
    """The proxy refuses connections as long as the member does. With `unsure`, it finds that out by
    itself."""
    plane: PlaneTls | None = None
    """Set for the API server."""


class Tap(msgspec.Struct, frozen=True, kw_only=True):
    """The ports of the proxy for one service, one for each member."""

    name: str
    """The service; "" = all programs of a target that have no tap of their own."""
    ports: dict[str, int]
    """By the member's name."""
    addresses: tuple[str, ...]
    """Where the ports for members listen. That for the API server listens where the server does."""
    host: str
    """Their address in the list of members."""
    trace_path: str = ""
    """"" = nothing is recorded."""
    source: str = ""
    """The address from which the proxy connects to members. They recognise the service by it, and
    apply its link faults. "" = any."""
    tls: ClientFiles | None = None
    """The files with which the proxy connects to members."""


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """All that changes while the proxy runs."""

    number: int = 0
    flushes: int = 0
    """Increased to have all requests written now, also those that are pending."""
    deliveries: int = 0
    """Increased to have the request sent that the trap has kept."""
    members: tuple[Member, ...] = ()
    taps: tuple[Tap, ...] = ()
    objection: str = ""
    """Why no keys may be added to a target now; "" = they may."""
    trap: Trap | None = None


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """All that stays the same."""

    plan_path: str
    faults_path: str
    """Shared document with the faults (`node.faults.schema.FaultSet`)."""
    log_path: str
    tls: ServerFiles | None = None
    """The files with which the proxy accepts connections."""
    permission: Permission | None = None
    """None = the cluster is conclave's own, and all requests pass."""
    audience: Audience = EVERYONE
    """The clients that the ports for members admit."""


decode_plan: Final = msgspec.msgpack.Decoder(Plan).decode
