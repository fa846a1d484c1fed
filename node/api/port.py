"""The interface through which connections and metrics use the client port (`node.api.server`)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from typing import Protocol

from conclave.node.api.call import Call, StreamCall
from conclave.node.api.dispatch import OpenStreams
from conclave.node.api.handshake import HandshakeQueue, RefusedClients
from conclave.node.api.intake import Intake
from conclave.node.api.member import Member
from conclave.node.api.service import Services
from conclave.node.api.steps import Scheduler


class Port(Scheduler, Protocol):
    """Implemented by `ClientPort`, which explains each name."""

    member: Member
    intake: Intake
    services: Services
    streams: OpenStreams
    page_origins: Collection[str] | None
    timed: set[Call | StreamCall]
    handshakes: HandshakeQueue
    refusals: RefusedClients
    refused: int
    writes: int

    @property
    def connections(self) -> int: ...

    @property
    def open_calls(self) -> int: ...

    def may_read(self) -> bool: ...

    def queue_flush(self, flush: Callable[[], None]) -> None: ...

    def forget_client(self, transport: asyncio.Transport, connection: object) -> None: ...
