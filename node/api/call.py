"""The state of one unary or streaming call of a client, and the gRPC method that it calls.

A unary `Call` ends with `reply` (a response), `refuse` (an error of the state machine) or `fail` (a
gRPC error). A `StreamCall` sends any number of messages, until `finish` or an error. Its handler
is a `Stream`, which receives the client's messages. A call that has ended is *over*.

The first event that ends a call wins. Later answers are ignored, for example after the deadline or
a cancellation, so handlers need not check. A `Call` is its own callback for `Member.propose`
(`done`): the hot path allocates one object per request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from enum import Enum
from typing import Protocol

from google.protobuf.message import Message

from conclave.failpoint import armed, failpoint
from conclave.node.api.errors import (
    CORRUPT,
    NO_LEADER,
    NOT_SUPPORTED_FOR_LEARNER,
    GrpcError,
    error_of,
    too_large_to_send,
)
from conclave.node.api.intake import Intake
from conclave.node.api.member import Member, Outcome
from conclave.node.api.steps import Scheduler
from conclave.node.machine.answer import Answer
from conclave.node.machine.body import Part, size_of
from conclave.node.machine.envelope import Credential
from conclave.node.machine.errors import Refusal
from conclave.node.machine.steps import Steps
from conclave.node.metrics.counters import Histogram
from conclave.transport.grpc import Metadata

DURATION_BOUNDS_SECONDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Buckets of etcd's metric."""

MESSAGE_BYTES_MAX = (1 << 31) - 1
"""Largest response, as in grpc-go. etcd does not limit it further."""


class Kind(Enum):
    """How messages flow. The values are the labels of gRPC metrics."""

    UNARY = "unary"
    SERVER_STREAM = "server_stream"
    BIDI_STREAM = "bidi_stream"


class Right(Enum):
    """What a method requires of the client while authentication is enabled."""

    NONE = "none"
    """Nothing. The token is ignored."""
    OPTIONAL = "judged"
    """A token is optional but must be valid. The handler or the state machine checks the
    permissions."""
    USER = "user"
    """A known user."""
    ROOT = "root"
    """A user with the role root."""


class Meter(Protocol):
    """Attributes work to calls; see `node.api.callers`."""

    def received(self, call: Call | StreamCall, message: bytes) -> None:
        """A handler gets a request."""

    def replied(self, call: Call, size: int) -> None:
        """A unary call ends with a response of `size` bytes."""

    def streamed(self, call: StreamCall, message: bytes) -> None:
        """A stream sends a message."""

    def worked(self, call: Call | StreamCall, seconds: float) -> None:
        """A step of a read has taken this CPU time."""


class Method:
    """A method of a service, with its counters.

    The counters are plain numbers, because a prometheus counter costs as much as a whole put. A
    collector reads them for each scrape.
    """

    __slots__ = (
        "allowed_if_corrupt",
        "bytes_received",
        "bytes_sent",
        "durations",
        "handled",
        "kind",
        "learner",
        "meter",
        "name",
        "received",
        "right",
        "sent",
        "service",
        "started",
    )

    def __init__(
        self,
        service: str,
        name: str,
        kind: Kind,
        right: Right = Right.OPTIONAL,
        *,
        learner: bool = False,
        allowed_if_corrupt: bool = False,
    ) -> None:
        """`learner`: a member without a vote may answer.

        `allowed_if_corrupt`: a member with a corrupt state may answer, because the answer does
        not depend on the keys.
        """
        self.service = service
        self.name = name
        self.kind = kind
        self.right = right
        self.learner = learner
        self.allowed_if_corrupt = allowed_if_corrupt
        self.started = 0
        self.received = 0
        """Messages of streams. For unary calls, `started` counts them."""
        self.sent = 0
        """Messages of streams. For unary calls, `handled[0]` counts them."""
        self.bytes_received = 0
        """Encoded size of messages."""
        self.bytes_sent = 0
        self.handled = [0] * 17
        """Finished calls by gRPC status."""
        self.durations = Histogram(DURATION_BOUNDS_SECONDS)
        """Duration of calls, if it is measured; see `node.api.timed_call`."""
        self.meter: Meter | None = None
        """None = no client waits for /debug/callers."""

    @property
    def messages_received(self) -> int:
        """Messages from clients, for all kinds of methods."""
        return self.started if self.kind is Kind.UNARY else self.received

    @property
    def messages_sent(self) -> int:
        """Messages to clients, for all kinds of methods. As in etcd, a unary error counts."""
        return sum(self.handled) if self.kind is Kind.UNARY else self.sent

    @property
    def path(self) -> str:
        """The HTTP/2 path of the method."""
        return f"/{self.service}/{self.name}"


class ResponseSender(Protocol):
    """Sends the answers of calls: a `GrpcServer`, or the JSON gateway."""

    @property
    def buffered_total(self) -> int:
        """Bytes of all calls that wait for gRPC's flow control."""

    def reply(self, call_id: int, message: bytes) -> None:
        """End a unary call with its response."""

    def send(self, call_id: int, message: bytes) -> None:
        """Send one message of a stream."""

    def finish(self, call_id: int, status: int = ..., text: str = ...) -> None:
        """End a call with a status."""


class ClientConnection(Scheduler, Protocol):
    """The connection of a call, as the call uses it: gRPC or the JSON gateway."""

    @property
    def grpc(self) -> ResponseSender:
        """Sends the answers."""

    @property
    def member(self) -> Member:
        """The member that answers."""

    @property
    def transport(self) -> asyncio.Transport | None:
        """The connection to the client; None = it has disconnected."""

    intake: Intake
    common_name: str
    """Name in the client's verified certificate. With required client certificates, it names the
    user of calls without a token. "" = no certificate, none required, or a call through the JSON
    gateway.
    Source: etcd server/auth/store.go (AuthInfoFromTLS)."""
    unwritten: int
    """Bytes of answers that wait for a flush."""

    def when_writable(self, call: Call, callback: Callable[[], None]) -> None:
        """Call `callback` now, or when the client has read most of its earlier answers.

        For potentially large answers: a client that does not read must not fill the memory.
        """

    def send_parts(self, call: Call, parts: Sequence[Part], size: int) -> None:
        """Send the answer of a unary call, `size` bytes in parts."""

    def awaits(self, call: Call) -> bool:
        """Whether the client still waits for the answer of a unary call."""

    def request_flush(self) -> None:
        """Request a flush at the end of the turn."""

    def apply_backpressure(self, call: StreamCall) -> None:
        """Pause the stream if its client does not read. Called after each message that is sent."""

    def forget_stream(self, call: StreamCall) -> None:
        """Forget a stream that is over."""


class Call:
    """A unary call. `deadline` is in the member's monotonic seconds."""

    __slots__ = (
        "call_id",
        "connection",
        "credential",
        "deadline",
        "method",
        "over",
        "request_head",
    )

    def __init__(self, connection: ClientConnection, call_id: int, method: Method) -> None:
        self.connection = connection
        self.call_id = call_id
        self.method = method
        self.deadline = 0.0
        """When the client stops waiting; 0.0 = never."""
        self.over = False
        self.credential: Credential | None = None
        """The authenticated client; see `node.api.identity`."""
        self.request_head = b""
        """The beginning of the request, if a `Meter` has seen it."""

    def done(self, outcome: Outcome) -> None:
        """End the call with the outcome of the state machine."""
        if not isinstance(outcome, Answer):
            self.fail(error_of(outcome))
            return
        body = self.connection.member.header(outcome.revision) + outcome.body
        if outcome.rest:
            self.reply_in_parts([body, *outcome.rest])
        else:
            self.reply(body)

    def reply(self, message: bytes) -> None:
        """End the call with an encoded response."""
        if self.over:
            return
        if armed:
            failpoint("client.before-answer")
        self.over = True
        method = self.method
        method.handled[0] += 1
        method.bytes_sent += len(message)
        if method.meter is not None:
            method.meter.replied(self, len(message))
        connection = self.connection
        connection.unwritten += len(message)
        connection.grpc.reply(self.call_id, message)
        connection.request_flush()

    def reply_in_parts(self, parts: Sequence[Part]) -> None:
        """End the call with a large response, which is sent as fast as the client reads it."""
        size = size_of(parts)
        if size > MESSAGE_BYTES_MAX:
            self.fail(too_large_to_send(size, MESSAGE_BYTES_MAX))
        elif not self.over:
            self.over = True
            self.method.handled[0] += 1
            self.method.bytes_sent += size
            if self.method.meter is not None:
                self.method.meter.replied(self, size)
            self.connection.send_parts(self, parts, size)

    def respond(self, response: Message, revision: int | None = None) -> None:
        """End the call with a response, to which the header is added.

        `revision` None = the current one; 0 = no revision in the header.
        """
        member = self.connection.member
        if revision is None:
            revision = member.machine.revision
        self.reply(member.header(revision) + response.SerializeToString())

    def refuse(self, refusal: Refusal) -> None:
        """End the call with etcd's error for a refusal."""
        self.fail(error_of(refusal))

    def fail(self, grpc_error: GrpcError) -> None:
        """End the call with an error."""
        if self.over:
            return
        self.over = True
        self.method.handled[grpc_error.status] += 1
        self.connection.grpc.finish(self.call_id, grpc_error.status, grpc_error.text)
        self.connection.request_flush()

    @property
    def awaited(self) -> bool:
        """Whether the client still waits for the answer."""
        return not self.over and self.connection.awaits(self)

    def abandon(self, status: int) -> None:
        """End the call without an answer, because the client has left."""
        if not self.over:
            self.over = True
            self.method.handled[status] += 1


class Stream:
    """The handler of a streaming call. By default it ignores everything but messages."""

    ends_with_leader = True
    """The stream ends without a leader if its client requires one."""

    @property
    def congested(self) -> bool:
        """Whether so many messages wait that the client has to be slowed down."""
        return False

    def received(self, message: bytes) -> Steps[None] | None:
        """Handle a message of the client. Raises DecodeError if it is malformed.

        A bidirectional stream may return the work as steps. They run before its next message.
        """
        raise NotImplementedError

    def half_closed(self) -> None:
        """The client sends no more messages, but still reads."""

    def pause(self) -> None:
        """The client does not read: produce only what cannot wait."""

    def resume(self) -> None:
        """The client reads again."""

    def closed(self) -> None:
        """The call is over: release all resources. Called exactly once, and last."""


class StreamCall:
    """A streaming call: messages both ways until `finish`."""

    __slots__ = (
        "asked",
        "call_id",
        "connection",
        "credential",
        "deadline",
        "metadata",
        "method",
        "over",
        "paused",
        "request_head",
        "stream",
    )

    def __init__(
        self, connection: ClientConnection, call_id: int, method: Method, metadata: Metadata
    ) -> None:
        """The caller sets `stream` after it has opened the handler."""
        self.connection = connection
        self.call_id = call_id
        self.method = method
        self.metadata = metadata
        self.deadline = 0.0
        self.over = False
        self.asked = False
        """The client has sent a message."""
        self.paused = False
        self.credential: Credential | None = None
        self.request_head = b""
        self.stream: Stream | None = None

    def send(self, message: bytes) -> None:
        """Send one encoded response."""
        if self.over:
            return
        method = self.method
        method.sent += 1
        method.bytes_sent += len(message)
        if method.meter is not None:
            method.meter.streamed(self, message)
        connection = self.connection
        connection.grpc.send(self.call_id, message)
        connection.request_flush()
        connection.apply_backpressure(self)

    @property
    def congested(self) -> bool:
        """See `Stream.congested`."""
        return self.stream is not None and self.stream.congested

    def set_paused(self, *, paused: bool) -> None:
        """Pause or resume the handler, unless it is in that state already."""
        if paused is not self.paused and self.stream is not None:
            self.paused = paused
            if paused:
                self.stream.pause()
            else:
                self.stream.resume()

    def refuse(self, refusal: Refusal) -> None:
        """End the stream with etcd's error for a refusal."""
        self.fail(error_of(refusal))

    def fail(self, grpc_error: GrpcError) -> None:
        """End the stream with an error."""
        self._finish(grpc_error.status, grpc_error.text)

    def finish(self) -> None:
        """End the stream with status OK."""
        self._finish(0, "")

    def abandon(self, status: int) -> None:
        """End the stream without a message, because the client has left."""
        if self.over:
            return
        self.over = True
        self.method.handled[status] += 1
        self.connection.forget_stream(self)
        # Break the reference cycle. The garbage collector runs rarely here, and would keep the
        # connection with all its buffers until then.
        stream, self.stream = self.stream, None
        if stream is not None:
            stream.closed()

    def _finish(self, status: int, text: str) -> None:
        if self.over:
            return
        connection = self.connection
        connection.grpc.finish(self.call_id, status, text)
        connection.request_flush()
        self.abandon(status)


def availability_error(member: Member, method: Method, metadata: Metadata) -> GrpcError | None:
    """The error for a call that this member cannot serve at the moment; None = it can."""
    if member.is_learner and not method.learner:
        return NOT_SUPPORTED_FOR_LEARNER
    if member.corrupt and not method.allowed_if_corrupt:
        return CORRUPT
    if requires_leader(metadata) and not member.has_leader:
        return NO_LEADER
    return None


def requires_leader(metadata: Metadata) -> bool:
    """Whether the client prefers an error to waiting for a leader (an option of clientv3)."""
    return bool(metadata) and metadata.get(b"hasleader") == b"true"


UnaryHandler = Callable[[Call, bytes], None]
StreamHandler = Callable[[StreamCall], Stream]
