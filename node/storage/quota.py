"""The limit on the size of this member's state (--quota-backend-bytes).

    put, txn with a put, lease grant ──room?──► the log
                                        └─ no: raise NOSPACE through the log, then answer NoSpace

The size is checked when a request arrives, never when it is applied: the same state takes different
space on each disk, but applying must have the same result everywhere. A member also raises the
alarm when requests accepted by others have made its own state too large. The alarm is part of the
state. It makes all members refuse writes until it is disarmed.

The size is measured once a second, not for each request. Between two measurements, requests are
counted against the free space of the last one.

Source: etcd server/etcdserver/api/v3rpc/quota.go, server/storage/quota.go.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from conclave.node.machine.answer import Answer, OnOutcome
from conclave.node.machine.cost import KEY_OVERHEAD_BYTES, cost_of
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import NoSpace, Refusal
from conclave.node.machine.machine import Machine
from conclave.node.metrics.status import Alarm
from conclave.node.proto import rpc_pb2

Propose = Callable[[RequestKind, bytes, OnOutcome], None]

MEASURE_SECONDS = 1.0
REFUSED_MAX = 1_024
"""Requests that wait for the alarm before they are refused. More are refused at once."""


class Quota:
    """The space left for requests of this member's clients."""

    def __init__(
        self,
        member_id: int,
        bytes_max: int,
        measure: Callable[[], int],
        machine: Callable[[], Machine],
        propose: Propose,
    ) -> None:
        """`bytes_max` negative = no limit. `measure` returns the current size of the state."""
        self._bytes_max = bytes_max
        self._measure = measure
        self._machine = machine
        self._propose = propose
        self._alarm = Alarm(member_id, rpc_pb2.AlarmType.NOSPACE)
        self._bytes_left: float = inf
        self._measured_at = -inf
        self._revision: int | None = None
        """Revision at the last periodic measurement."""
        self._refused: list[OnOutcome] = []
        self._raising_alarm = False
        if bytes_max >= 0:
            self._measure_left()

    def admits(self, kind: RequestKind, request: bytes, cost: int | None = None) -> bool:
        """Whether there is room for a request. If so, its size is subtracted.

        At first every request counts with its own size. Its real cost is computed only when the
        space has run out, unless the caller has passed it.
        """
        size = len(request) + KEY_OVERHEAD_BYTES
        if size < self._bytes_left:
            self._bytes_left -= size
            return True
        if cost is None:
            cost = cost_of(kind, request)
        self._measure_left()  # space may have been freed
        if cost and cost >= self._bytes_left:
            return False
        self._bytes_left -= cost
        return True

    def refuse(self, done: OnOutcome) -> None:
        """Answer NoSpace when the alarm is raised."""
        full = len(self._refused) >= REFUSED_MAX
        if full or self._alarm in self._machine().alarms():
            done(NoSpace())
        else:
            self._refused.append(done)
            self._raise_alarm()

    def tick(self, now: float) -> None:
        """Measure the size once a second, and raise the alarm if it exceeds the limit."""
        if self._bytes_max < 0 or now - self._measured_at < MEASURE_SECONDS:
            return
        self._measured_at = now
        machine = self._machine()
        before, self._revision = self._revision, machine.revision
        if before == machine.revision:  # `admits` measures if space runs out
            return
        self._measure_left()
        grown = before is not None and machine.revision > before
        if self._bytes_left <= 0 and grown and self._alarm not in machine.alarms():
            self._raise_alarm()

    def _measure_left(self) -> None:
        self._bytes_left = self._bytes_max - self._measure()

    def _raise_alarm(self) -> None:
        if self._raising_alarm:
            return
        self._raising_alarm = True
        request = rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.ACTIVATE,
            memberID=self._alarm.member_id,
            alarm=rpc_pb2.AlarmType.NOSPACE,
        )
        self._propose(RequestKind.ALARM, request.SerializeToString(), self._on_alarm)

    def _on_alarm(self, outcome: Answer | Refusal) -> None:
        """Refuse the waiting requests, even if the alarm could not be raised."""
        self._raising_alarm = False
        refused, self._refused = self._refused, []
        for done in refused:
            done(NoSpace())
