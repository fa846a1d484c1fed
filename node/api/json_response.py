"""Writes the HTTP response of one gateway call, in short steps and as fast as the client reads.

    unary call   {…}              with a length if it is short, else in chunks
    stream       {"result":{…}}   one line for each message
                 {"error":{…}}    the last line, if the stream fails

Each line of a stream is exactly one HTTP chunk, as in etcd: etcd3gw parses each chunk as a JSON
document. A chunk begins with its size, so a line is converted completely before it is written.

Errors have the keys of both generations of etcd's gateway; `error` is the older one.
Source: grpc-gateway runtime (handler.go, errors.go).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import msgspec
from google.protobuf.message import Message

from conclave.node.api.errors import GrpcError
from conclave.node.api.json_events import JsonEvents
from conclave.node.api.json_message import encode
from conclave.node.api.json_stream import SLICE_BYTES, json_pieces
from conclave.node.api.steps import STEP_SECONDS, Scheduler
from conclave.node.machine.body import Part
from conclave.node.machine.steps import Steps
from conclave.node.proto import rpc
from conclave.transport.grpc.status import Status
from conclave.transport.http1 import Headers, Responder

HTTP_STATUS: Final[dict[int, int]] = {
    Status.OK: 200,
    Status.CANCELLED: 499,
    Status.UNKNOWN: 500,
    Status.INVALID_ARGUMENT: 400,
    Status.DEADLINE_EXCEEDED: 504,
    Status.NOT_FOUND: 404,
    Status.ALREADY_EXISTS: 409,
    Status.PERMISSION_DENIED: 403,
    Status.RESOURCE_EXHAUSTED: 429,
    Status.FAILED_PRECONDITION: 400,
    Status.ABORTED: 409,
    Status.OUT_OF_RANGE: 400,
    Status.UNIMPLEMENTED: 501,
    Status.INTERNAL: 500,
    Status.UNAVAILABLE: 503,
    Status.DATA_LOSS: 500,
    Status.UNAUTHENTICATED: 401,
}

WHOLE_BYTES_MAX: Final = 64 << 10
"""The response of a unary call has a Content-Length if its message is at most this large."""
WRITE_BYTES: Final = 256 << 10
"""Pieces of JSON are joined to about this size for one write."""
WAITING_BYTES_MAX: Final = 256 << 10
"""With more bytes of unwritten messages, a stream is `full`."""
WAITING_MESSAGES_MAX: Final = 10_000
"""With more unwritten messages, a stream is `congested`."""

_JSON: Final[Headers] = (("Content-Type", "application/json"),)
_RESULT: Final[Headers] = (*_JSON, ("Grpc-Metadata-Content-Type", "application/grpc"))


class JsonResponse:
    """The response to one request: `reply` once, or `send` repeatedly and then `end`."""

    def __init__(
        self,
        responder: Responder,
        message_type: type[Message],
        scheduler: Scheduler,
        now: Callable[[], float],
        events: JsonEvents,
    ) -> None:
        self._responder = responder
        self._message_type = message_type
        self._scheduler = scheduler
        self._now = now
        self._events = events
        self._jobs: deque[Steps[None]] = deque()
        """Unfinished writes, in order. While there are any, `_step` is scheduled or the client has
        to read first."""
        self._waiting_bytes = 0
        self._started = False
        self._writable = True
        self.on_room: Callable[[], None] | None = None
        """Called when the client has caught up with all messages of a stream."""
        responder.on_drain = self._on_drain

    @property
    def full(self) -> bool:
        """Whether the stream has to pause until `on_room`."""
        return not self._writable or self._waiting_bytes > WAITING_BYTES_MAX

    @property
    def congested(self) -> bool:
        """Whether the client has to read before it may send more requests."""
        return len(self._jobs) > WAITING_MESSAGES_MAX

    def reply(self, parts: Sequence[Part], size: int) -> None:
        """Send the response of a unary call, `size` bytes in parts."""
        self._responder.complete()
        if len(parts) == 1 and size <= SLICE_BYTES and isinstance(parts[0], bytes):
            self._responder.respond(200, _RESULT, encode(self._message_type.FromString(parts[0])))
        else:
            self._queue(self._write_body(parts, size))

    def send(self, message: bytes) -> None:
        """Send one message of a stream.

        A short first message, such as the renewal of a lease, does not wait for other long work.
        All others do, because one write may cause events for thousands of watchers.
        """
        if self._started or self._jobs or len(message) > SLICE_BYTES:
            self._waiting_bytes += len(message)
            self._queue(self._write_line(message))
        else:
            self._write_short_line(message)

    def end(self, status: int, text: str) -> None:
        """End a stream after its messages, with an error unless `status` is OK."""
        self.on_room = None
        self._responder.complete()
        if self._jobs:
            self._queue(self._write_end_in_turn(status, text))
        else:
            self._write_end(status, text)

    def discard(self) -> None:
        """Free all that is unwritten, because the client has disconnected."""
        self.on_room = None
        self._jobs.clear()

    def _queue(self, job: Steps[None]) -> None:
        self._jobs.append(job)
        if len(self._jobs) == 1 and self._writable:
            self._scheduler.schedule(self._step)

    def _step(self) -> None:
        until = self._now() + STEP_SECONDS
        while self._jobs and self._writable:
            if self._now() > until:
                self._scheduler.schedule(self._step)
                return
            if next(self._jobs[0], True) and self._jobs:  # a write may detect a disconnect
                self._jobs.popleft()
        if self._writable and self.on_room is not None:
            self.on_room()

    def _on_drain(self) -> None:
        if not self._writable:
            self._writable = True
            if self._jobs:
                self._scheduler.schedule(self._step)
            elif self.on_room is not None:
                self.on_room()

    def _write_body(self, parts: Sequence[Part], size: int) -> Steps[None]:
        blocks = _joined(json_pieces(self._message_type.DESCRIPTOR, parts))
        if size <= WHOLE_BYTES_MAX:
            body = yield from _collect(blocks)
            self._responder.respond(200, _RESULT, b"".join(body))
            return
        self._start(200)
        for block in blocks:
            if block:
                self._write(block)
            yield
        self._responder.end()

    def _write_line(self, message: bytes) -> Steps[None]:
        size = len(message)
        if size <= SLICE_BYTES:
            self._write_short_line(message)
        else:
            pieces = self._pieces(message)
            del message  # a client that does not read keeps only the JSON in memory
            blocks = yield from _collect(_joined(_in_result_line(pieces)))
            self._start(200)
            self._responder.begin_chunk(sum(map(len, blocks)))
            while blocks:
                self._write(blocks.popleft())
                yield
        self._waiting_bytes -= size

    def _write_short_line(self, message: bytes) -> None:
        self._start(200)
        self._write(b"".join(_in_result_line(self._pieces(message))))

    def _pieces(self, message: bytes) -> Iterator[bytes]:
        if self._message_type is rpc.WatchResponse:
            return self._events.pieces(message)
        return json_pieces(self._message_type.DESCRIPTOR, [message])

    def _write_end_in_turn(self, status: int, text: str) -> Steps[None]:
        yield
        self._write_end(status, text)

    def _write_end(self, status: int, text: str) -> None:
        self._start(HTTP_STATUS[status])
        if status != Status.OK:
            self._write(error_line(status, text))
        self._responder.end()

    def _start(self, status: int) -> None:
        if not self._started:
            self._started = True
            self._responder.start(status, _RESULT if status == 200 else _JSON)

    def _write(self, data: bytes) -> None:
        self._writable = self._responder.write(data)


def refuse(responder: Responder, grpc_error: GrpcError) -> None:
    """Respond with an error."""
    headers = _JSON
    if grpc_error.status == Status.UNAUTHENTICATED:
        headers = (*headers, ("Www-Authenticate", grpc_error.text))
    body = msgspec.json.encode(_error_document(grpc_error.status, grpc_error.text))
    responder.respond(HTTP_STATUS[grpc_error.status], headers, body)


def refuse_stream(responder: Responder, status: int, text: str) -> None:
    """Respond to a stream with an error as its only line."""
    responder.start(HTTP_STATUS[status], _JSON)
    responder.write(error_line(status, text))
    responder.end()


def error_line(status: int, text: str) -> bytes:
    """Return the last line of a stream that fails."""
    return msgspec.json.encode({"error": _error_document(status, text)}) + b"\n"


def _error_document(status: int, text: str) -> dict[str, Any]:
    return {"error": text, "code": int(status), "message": text}


def _in_result_line(pieces: Iterator[bytes]) -> Iterator[bytes]:
    yield b'{"result":'
    yield from pieces
    yield b"}\n"


def _joined(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Join pieces to blocks of about `WRITE_BYTES`. Yields b"" for each piece that does not
    complete a block, so that the caller can pause there."""
    block = bytearray()
    for piece in pieces:
        block += piece
        if len(block) < WRITE_BYTES:
            yield b""
        else:
            yield bytes(block)
            block.clear()
    yield bytes(block)


def _collect(blocks: Iterator[bytes]) -> Steps[deque[bytes]]:
    collected: deque[bytes] = deque()
    for block in blocks:
        if block:
            collected.append(block)
        yield
    return collected
