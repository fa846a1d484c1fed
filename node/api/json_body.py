"""Reads the messages in the body of a gateway request, within the time of the `Intake`.

The body of a watch or a keep-alive may stay open for ever. Each message is passed on as soon as it
is complete. The limits on size and memory apply to one message, not to the body.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Final

from google.protobuf.message import Message

from conclave.node.api.intake import SMALL_INPUT_BYTES
from conclave.node.api.json_message import BadRequest, TooLarge, documents, fill
from conclave.node.api.json_reader import JsonReader
from conclave.node.api.json_request import read_message
from conclave.node.api.port import Port
from conclave.node.machine.steps import Steps
from conclave.transport.http1 import Responder

BASE64_GROWTH: Final = 2
"""JSON is at most this much larger than the message: a third for values, more for names."""
CONGESTED_SECONDS: Final = 0.02
"""Pause of a body whose stream has too many unanswered messages."""
FREE_STEPS: Final = 3
"""Steps that do not wait for the intake after a small input: enough for one message."""


class JsonBody:
    """The body of one request. Call either `read_first` or `read_each`."""

    def __init__(
        self,
        port: Port,
        responder: Responder,
        request_type: type[Message],
        refuse: Callable[[BadRequest], None],
    ) -> None:
        """`refuse` is called for a message that is malformed or too large. No message follows."""
        self._port = port
        self._responder = responder
        self._request_type = request_type
        self._refuse = refuse
        self._bytes_max = port.member.limits.message_bytes_max
        self._steps: Steps[None] | None = None
        self._congested: Callable[[], bool] = lambda: False
        self._received = 0
        self._message_at: int | None = None
        """About where the current message begins in the body; None = between two messages."""

    @cached_property
    def _reader(self) -> JsonReader:
        return JsonReader()  # a small unary request needs none

    def read_first(self, body: bytes, take: Callable[[bytes], None]) -> None:
        """Pass on the first message of a complete body; an empty message if there is none."""
        if len(body) > SMALL_INPUT_BYTES:
            self._steps, self._message_at = self._first(take), 0
            self._reader.end()
            self._on_data(body)
            return
        message = self._request_type()
        try:
            fill(message, next(documents(body), {}))
            take(self._checked(message.SerializeToString()))
        except BadRequest as error:
            self._refuse(error)

    def read_each(
        self,
        take: Callable[[bytes], Steps[None] | None],
        end: Callable[[], None],
        congested: Callable[[], bool],
    ) -> None:
        """Pass on each message of an open body as it arrives, but none while `congested`.

        `take` may return steps, which run before the next message is read.
        """
        self._steps, self._congested = self._each(take, end), congested
        self._responder.on_body = self._on_data
        self._responder.on_body_end = self._on_end

    def discard(self) -> None:
        """Free what has been read, and ignore the rest of the body."""
        self._steps = self._message_at = None
        self._responder.on_body = self._responder.on_body_end = None

    def _first(self, take: Callable[[bytes], None]) -> Steps[None]:
        message = yield from read_message(self._reader, self._request_type)
        yield
        take(self._checked(message))

    def _each(
        self, take: Callable[[bytes], Steps[None] | None], end: Callable[[], None]
    ) -> Steps[None]:
        try:
            while (yield from self._reader.peek()):
                self._message_at = self._reader.bytes_read
                message = yield from read_message(self._reader, self._request_type)
                yield from take(self._checked(message)) or ()
                self._message_at = None
                yield
        except UnicodeDecodeError as error:
            raise BadRequest(f"invalid JSON: {error}") from None
        end()

    def _checked(self, message: bytes) -> bytes:
        """Apply the gRPC server's size limit, because etcd's gateway is a client of that server."""
        if len(message) > self._bytes_max:
            raise TooLarge.of(len(message), self._bytes_max)
        return message

    def _on_data(self, data: bytes) -> None:
        self._received += len(data)
        self._reader.add(data)
        self._advance(FREE_STEPS if len(data) <= SMALL_INPUT_BYTES else 0)

    def _on_end(self) -> None:
        self._reader.end()
        self._advance(FREE_STEPS)

    def _advance(self, free_steps: int = 0) -> None:
        """Read what has arrived. If that has to pause, the connection pauses too."""
        paused = False
        while self._steps is not None and not self._reader.starved and not paused:
            if not self._responder.connected:
                self.discard()
            elif paused := self._message_at is None and self._congested():
                self._port.later(CONGESTED_SECONDS, self._advance)
            elif paused := free_steps <= 0 and not self._port.intake.has_time():
                self._port.intake.defer(self._advance)
            else:
                free_steps -= 1
                self._step(self._steps)
        kept = 0 if self._message_at is None else self._received - self._message_at
        self._responder.keep_body(kept, paused=paused)

    def _step(self, steps: Steps[None]) -> None:
        try:
            if next(steps, True):
                self.discard()
            elif self._message_at is not None:
                size = self._reader.bytes_read - self._message_at
                if size > BASE64_GROWTH * self._bytes_max:
                    raise TooLarge.of(size, self._bytes_max)
        except BadRequest as error:
            self.discard()
            self._refuse(error)
