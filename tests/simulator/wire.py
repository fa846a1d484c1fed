"""A client's connection to a member's process, without HTTP/2.

It uses the product's own handlers, calls and streams (`node.api`) and receives their answers
directly. Requests to a paused process wait, as they would in a socket. A dead process never
answers.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import cast

from conclave.node.api.call import Call, Stream, StreamCall
from conclave.node.api.errors import NOT_SUPPORTED_FOR_LEARNER
from conclave.node.api.member import Member
from conclave.node.api.service import KV, LEASE, MAINTENANCE, WATCH, Services
from conclave.transport.grpc import GrpcServer, Status
from tests.support.member_cluster import Node

OnAnswer = Callable[[bytes | None, str], None]
"""Gets the encoded response, or None and the error text."""

UNARY = {
    "Put": f"/{KV}/Put",
    "Range": f"/{KV}/Range",
    "DeleteRange": f"/{KV}/DeleteRange",
    "Txn": f"/{KV}/Txn",
    "Compact": f"/{KV}/Compact",
    "LeaseGrant": f"/{LEASE}/LeaseGrant",
    "LeaseRevoke": f"/{LEASE}/LeaseRevoke",
    "LeaseTimeToLive": f"/{LEASE}/LeaseTimeToLive",
    "HashKV": f"/{MAINTENANCE}/HashKV",
}
"""Paths of the unary calls, by the name of the history's request."""
KEEP_ALIVE = f"/{LEASE}/LeaseKeepAlive"
WATCHING = f"/{WATCH}/Watch"


class Answers:
    """Replaces `GrpcServer` for the calls, and passes their answers to the client."""

    def __init__(self) -> None:
        self.due: dict[int, None] = {}
        """Calls without an answer, including cancelled ones."""
        self._expected: dict[int, OnAnswer] = {}
        self._calls = 0

    def expect(self, answered: OnAnswer, *, stream: bool = False) -> int:
        """Register a new call and return its ID. A stream may stay silent."""
        self._calls += 1
        self._expected[self._calls] = answered
        if not stream:
            self.due[self._calls] = None
        return self._calls

    def forget(self, call_id: int) -> None:
        """Ignore all further answers of a call."""
        self.due.pop(call_id, None)
        self._expected.pop(call_id, None)

    def reply(self, call_id: int, message: bytes) -> None:
        """The answer of a unary call."""
        self.due.pop(call_id, None)
        answered = self._expected.pop(call_id, None)
        if answered is not None:
            answered(message, "")

    def send(self, call_id: int, message: bytes) -> None:
        """A message of a stream."""
        answered = self._expected.get(call_id)
        if answered is not None:
            answered(message, "")

    def finish(self, call_id: int, status: int, text: str = "") -> None:
        """The server ends a call or stream."""
        self.due.pop(call_id, None)
        answered = self._expected.pop(call_id, None)
        if answered is not None:
            answered(None, text)


class Wire:
    """A connection to the current process of a member."""

    def __init__(self, node: Node, rng: Random) -> None:
        """Connect. `rng` draws the lease IDs that the server chooses."""
        self.node = node
        self.life = node.process
        self.member: Member = self.life.member
        self._answers = Answers()
        self.grpc = cast(GrpcServer, self._answers)
        self.common_name = ""
        self.unwritten = 0
        self._services = Services(self.member, rng)
        self._open: dict[int, Call] = {}
        self._unsent: list[Callable[[], None]] = []

    @property
    def alive(self) -> bool:
        """Whether the process still runs."""
        return self.node.life is self.life

    @property
    def waits(self) -> bool:
        """Whether a call has no answer yet."""
        return bool(self._answers.due)

    def flush(self) -> None:
        """Deliver the requests that waited for a paused process. Call it now and then."""
        if self._unsent and self.alive and self._reads:
            unsent, self._unsent = self._unsent, []
            for send in unsent:
                send()
        if self.alive and self._reads:
            self._services.poll()

    def ask(self, name: str, message: bytes, answered: OnAnswer) -> Callable[[], None]:
        """Make a call, by its name in UNARY or "LeaseKeepAlive". Returns a function that cancels
        it."""
        if name == "LeaseKeepAlive":
            stream = self.open(KEEP_ALIVE, answered)
            self.send(stream, message)
            return lambda: self.cancel(stream)
        call_id = self._answers.expect(answered)
        self._pass(lambda: self._start(call_id, UNARY[name], message))
        return lambda: self._pass(lambda: self._abandon(call_id))

    def open(self, path: str, answered: OnAnswer) -> StreamCall:
        """Open a stream. `answered` gets all messages, and None with an error at the end."""
        method, handler = self._services.streams[path]
        call = StreamCall(self, self._answers.expect(answered, stream=True), method, {})

        def begin() -> None:
            if self.member.is_learner and not method.learner:
                call.fail(NOT_SUPPORTED_FOR_LEARNER)
            elif not call.over:
                call.stream = handler(call)

        self._pass(begin)
        return call

    def send(self, call: StreamCall, message: bytes) -> None:
        """Send a message on a stream."""
        self._to_stream(call, lambda stream: stream.received(message))

    def slow(self, call: StreamCall, *, paused: bool) -> None:
        """Stop or continue reading a stream."""
        self._to_stream(call, lambda stream: stream.pause() if paused else stream.resume())

    def cancel(self, call: StreamCall) -> None:
        """Cancel a stream and ignore its further messages."""
        self.forget(call)
        self._pass(lambda: call.abandon(Status.CANCELLED))

    def forget(self, call: StreamCall) -> None:
        """Ignore all further messages of a stream."""
        self._answers.forget(call.call_id)

    # The connection's interface for calls.

    def awaits(self, call: Call) -> bool:
        """Unary calls are never cancelled here."""
        return not call.over

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        """Run with the next flush."""
        self._unsent.append(callback)

    def schedule(self, callback: Callable[[], None]) -> None:
        """See `later`."""
        self.later(0.0, callback)

    def when_writable(self, call: Call, callback: Callable[[], None]) -> None:
        """There is always room."""
        callback()

    def request_flush(self) -> None:
        """Nothing is written."""

    def apply_backpressure(self, call: StreamCall) -> None:
        """There is always room."""

    def forget_stream(self, call: StreamCall) -> None:
        """Nothing to clean up."""

    @property
    def _reads(self) -> bool:
        return self.node.runs and not self.node.frozen

    def _pass(self, send: Callable[[], None]) -> None:
        if self._reads and not self._unsent:
            send()
        else:
            self._unsent.append(send)

    def _start(self, call_id: int, path: str, message: bytes) -> None:
        method, handler = self._services.unary[path]
        call = self._open[call_id] = Call(self, call_id, method)
        if self.member.is_learner and not method.learner:
            call.fail(NOT_SUPPORTED_FOR_LEARNER)
        else:
            handler(call, message)

    def _abandon(self, call_id: int) -> None:
        self._answers.forget(call_id)
        self._open.pop(call_id).abandon(Status.CANCELLED)

    def _to_stream(self, call: StreamCall, do: Callable[[Stream], None]) -> None:
        def act() -> None:
            if call.stream is not None and not call.over:
                do(call.stream)

        self._pass(act)
