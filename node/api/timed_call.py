"""Calls that record their duration, for `--metrics extensive`.

These are separate classes, chosen once for the whole port, so that ordinary calls do not read the
clock. Deadlines, refusals and disconnects end a measurement too.
Source: grpc-ecosystem/go-grpc-prometheus, EnableHandlingTimeHistogram.
"""

from __future__ import annotations

from collections.abc import Sequence

from conclave.node.api.call import Call, ClientConnection, Method, StreamCall
from conclave.node.api.errors import GrpcError
from conclave.node.machine.body import Part
from conclave.transport.grpc import Metadata


class TimedCall(Call):
    """A unary call that records its duration."""

    __slots__ = ("_began",)

    def __init__(self, connection: ClientConnection, call_id: int, method: Method) -> None:
        super().__init__(connection, call_id, method)
        self._began = connection.member.now()

    def reply(self, message: bytes) -> None:
        self._record_duration()
        super().reply(message)

    def reply_in_parts(self, parts: Sequence[Part]) -> None:
        self._record_duration()
        super().reply_in_parts(parts)

    def fail(self, grpc_error: GrpcError) -> None:
        self._record_duration()
        super().fail(grpc_error)

    def abandon(self, status: int) -> None:
        self._record_duration()
        super().abandon(status)

    def _record_duration(self) -> None:
        if not self.over:
            self.method.durations.add(self.connection.member.now() - self._began)


class TimedStreamCall(StreamCall):
    """A streaming call that records its duration."""

    __slots__ = ("_began",)

    def __init__(
        self, connection: ClientConnection, call_id: int, method: Method, metadata: Metadata
    ) -> None:
        super().__init__(connection, call_id, method, metadata)
        self._began = connection.member.now()

    def abandon(self, status: int) -> None:
        """Record the duration: every stream ends here."""
        if not self.over:
            self.method.durations.add(self.connection.member.now() - self._began)
        super().abandon(status)
