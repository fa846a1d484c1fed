"""Passes calls and their messages to the handlers, and ends the streams that cannot continue.

gRPC connections and the JSON gateway both use this module, so both follow the same rules.
Source: etcd server/etcdserver/api/v3rpc/interceptor.go.
"""

from __future__ import annotations

import asyncio

from google.protobuf.message import DecodeError

from conclave.node.api.call import (
    Call,
    StreamCall,
    StreamHandler,
    UnaryHandler,
    availability_error,
    requires_leader,
)
from conclave.node.api.errors import CORRUPT, INTERNAL_ERROR, NO_LEADER, STOPPED, malformed_message
from conclave.node.api.member import Member
from conclave.node.machine.steps import Steps

LEADERLESS_ELECTIONS = 3
"""Election timeouts without a leader after which streams that require a leader end, as in etcd."""


class OpenStreams:
    """The streaming calls of all clients of one member."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._calls: set[StreamCall] = set()

    def open(self, call: StreamCall, handler: StreamHandler) -> None:
        """Open the handler of a new call, or fail the call if the member cannot serve it."""
        call.method.started += 1
        grpc_error = availability_error(self._member, call.method, call.metadata)
        if grpc_error is not None:
            call.fail(grpc_error)
            return
        self._calls.add(call)
        call.stream = handler(call)

    def forget(self, call: StreamCall) -> None:
        """Forget a call that is over."""
        self._calls.discard(call)

    def poll(self) -> None:
        """End the streams that show a corrupt state, or require a leader that is missing."""
        member = self._member
        if member.corrupt:
            for call in list(self._calls):
                if not call.method.allowed_if_corrupt:
                    call.fail(CORRUPT)
        if member.leaderless_seconds() > LEADERLESS_ELECTIONS * member.election_timeout_seconds():
            for call in list(self._calls):
                if requires_leader(call.metadata) and call.stream and call.stream.ends_with_leader:
                    call.fail(NO_LEADER)

    def stop(self) -> None:
        """End all streams, because the member stops."""
        for call in list(self._calls):
            call.fail(STOPPED)


def run_handler(handler: UnaryHandler, call: Call, message: bytes) -> None:
    """Pass the request of a unary call to its handler."""
    if call.method.meter is not None:
        call.method.meter.received(call, message)
    try:
        handler(call, message)
    except Exception as error:
        _fail(call, error)


def receive(call: StreamCall, message: bytes) -> Steps[None] | None:
    """Pass a client's message to the handler of its stream, unless the call is over. Returns the
    remaining work; see `Stream.received`."""
    if call.stream is None:
        return None
    call.asked = True
    call.method.received += 1
    call.method.bytes_received += len(message)
    if call.method.meter is not None:
        call.method.meter.received(call, message)
    try:
        steps = call.stream.received(message)
    except Exception as error:
        _fail(call, error)
        return None
    return None if steps is None else guarded(call, steps)


def guarded(call: Call | StreamCall, steps: Steps[None]) -> Steps[None]:
    """The steps of a handler. They end with the call, and an exception fails the call."""
    try:
        while not call.over and not next(steps, True):
            yield
    except Exception as error:
        _fail(call, error)


def _fail(call: Call | StreamCall, error: Exception) -> None:
    """Fail a call whose handler raised. Other calls continue. An exception that is not the client's
    fault goes to the event loop's exception handler, which decides whether the process exits."""
    if isinstance(error, DecodeError):
        call.fail(malformed_message(str(error)))
        return
    context = {"message": f"{call.method.path} failed", "exception": error}
    asyncio.get_running_loop().call_exception_handler(context)
    call.fail(INTERNAL_ERROR)
