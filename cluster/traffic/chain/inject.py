"""The stage that injects etcd's errors into the writes of a traced service (`link --answer`).

It works with every engine. For other clients, conclave's own nodes do the same
(`node.api.wrong_answers`). Both share the count of a fault.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from conclave.cluster.traffic.call import Call, Message, Stage, name_of
from conclave.node.api.wrong_answers import ERRORS, WRITES
from conclave.node.faults.active import ActiveFaults
from conclave.node.faults.schema import FaultSet, LinkFault
from conclave.node.faults.tickets import TicketBook
from conclave.node.machine.validate import is_read_only
from conclave.transport.grpc import Status

WRITE_METHODS: Final = frozenset(map(name_of, WRITES))


class Injector:
    """The faults that change responses. `hit` counts a hit of the fault with this ID."""

    def __init__(self, faults: ActiveFaults, hit: Callable[[int], None]) -> None:
        self._active = faults
        self._hit = hit
        self._faults: Sequence[LinkFault] = ()
        self._tickets = TicketBook()
        faults.subscribe(self._update)

    def stage_for(self, call: Call) -> Stage | None:
        """Return the stage of a call that a fault may concern."""
        if call.method.name not in WRITE_METHODS:
            return None
        self._active.check()
        return Inject(call, self) if self._faults else None

    def take(self, call: Call) -> str:
        """Use a fault of the call's link once, and return its error; "" = there is none left."""
        source, member = call.origin.tap.source, call.origin.member.id
        for fault in self._faults:
            if (fault.source, fault.to) == (source, member) and self._tickets.take(fault):
                self._hit(fault.id)
                return fault.answer or ""
        return ""

    def _update(self, active: FaultSet) -> None:
        links = (fault for fault in active if isinstance(fault, LinkFault))
        self._faults = [fault for fault in links if fault.answer and fault.source]
        self._tickets.update(self._faults)


class Inject(Stage):
    """Refuses a write, or replaces its response by a timeout."""

    def __init__(self, call: Call, injector: Injector) -> None:
        self._call = call
        self._injector = injector
        self._loses = False

    def request(self, message: Message) -> None:
        """A transaction that only reads passes, as does a malformed request."""
        call, content = self._call, message.content
        reads = content is None or (call.method.name == "KV/Txn" and is_read_only(content))
        answer = "" if reads else self._injector.take(call)
        self._loses = answer == "lost"
        if answer and not self._loses:
            self._fail(answer)
        else:
            self.inner.request(message)

    def response(self, message: Message) -> None:
        """Keep a lost response for the trace."""
        if self._loses:
            self._call.lost = message
        else:
            self.outer.response(message)

    def end(self, status: int, text: str) -> None:
        """An error of the member stays as it is."""
        if self._loses and status == Status.OK:
            self._fail("lost")
        else:
            self.outer.end(status, text)

    def _fail(self, answer: str) -> None:
        self._call.injected = answer
        self.refuse(ERRORS[answer].status, ERRORS[answer].text)
