"""Injects etcd's usual errors into the answers to writes (`conclave link --answer`).

    lost                 the write is applied, and the client gets "request timed out"
    no-leader, …         the write is refused, and nothing is applied

The handlers of writes are replaced only while there is such a fault, so that other writes are not
slowed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, cast

from conclave.node.api.call import Call, ClientConnection, UnaryHandler
from conclave.node.api.errors import ETCD_ERRORS, GrpcError
from conclave.node.api.service import ELECTION, KV, LOCK, Services
from conclave.node.faults.client_links import ClientLinks
from conclave.node.faults.schema import FaultSet, LinkFault
from conclave.node.faults.tickets import TicketBook
from conclave.node.machine.decoding import decode
from conclave.node.machine.steps import Steps
from conclave.node.machine.validate import classify
from conclave.node.proto import rpc

ERRORS: Final[Mapping[str, GrpcError]] = {
    "lost": ETCD_ERRORS["Timeout"],
    "no-leader": ETCD_ERRORS["NoLeader"],
    "leader-changed": ETCD_ERRORS["LeaderChanged"],
    "too-many-requests": ETCD_ERRORS["RequestTooManyRequests"],
}
TXN: Final = f"/{KV}/Txn"
WRITES: Final = (
    *(f"/{KV}/Put", f"/{KV}/DeleteRange", TXN),
    *(f"/{LOCK}/Lock", f"/{LOCK}/Unlock"),
    *(f"/{ELECTION}/{name}" for name in ("Campaign", "Proclaim", "Resign")),
)
"""The methods that change keys."""


class WrongAnswers:
    """The faults of one member that change answers."""

    def __init__(self, member: int, services: Services, hit: Callable[[int], None]) -> None:
        """`hit` counts a hit of the fault with this ID."""
        self._links = ClientLinks(member, hit, answers=True)
        self._hit = hit
        self._checks = services.checks
        self._table = services.unary
        self._original_handlers = {path: services.unary[path] for path in WRITES}
        self._tickets = TicketBook()

    def update(self, active: FaultSet) -> None:
        """Replace the handlers of writes while there are faults."""
        self._tickets.update(each for each in active if isinstance(each, LinkFault) and each.answer)
        impaired = self._links.update(active)
        for path, (method, handler) in self._original_handlers.items():
            self._table[path] = method, partial(self._handle, handler) if impaired else handler

    def _handle(self, handler: UnaryHandler, call: Call, message: bytes) -> None:
        self._checks.start(call, len(message), self._inject(handler, call, message))

    def _inject(self, handler: UnaryHandler, call: Call, message: bytes) -> Steps[None]:
        fault = yield from self._fault_of(call, message)
        if fault is not None and fault.answer is not None:
            self._hit(fault.id)
            if fault.answer != "lost":
                call.fail(ERRORS[fault.answer])
                return
            call.connection = cast(ClientConnection, _AnswerDroppingConnection(call.connection))
        handler(call, message)

    def _fault_of(self, call: Call, message: bytes) -> Steps[LinkFault | None]:
        transport = call.connection.transport
        faults = [] if transport is None else self._links.concerning(transport)
        if faults and call.method.path == TXN:
            read_only, _ = yield from classify((yield from decode(rpc.TxnRequest, message)))
            if read_only:
                return None
        return next((fault for fault in faults if self._tickets.take(fault)), None)


class _AnswerDroppingConnection:
    """A connection that sends a time-out in place of a response."""

    def __init__(self, connection: ClientConnection) -> None:
        self._connection = connection

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connection, name)

    @property
    def grpc(self) -> _AnswerDroppingConnection:
        return self

    def reply(self, call_id: int, _: object) -> None:
        self.finish(call_id, ERRORS["lost"].status, ERRORS["lost"].text)

    def send_parts(self, call: Call, *_: object) -> None:
        self.reply(call.call_id, None)
        self._connection.request_flush()

    def finish(self, call_id: int, status: int, text: str) -> None:
        self._connection.grpc.finish(call_id, status, text)
