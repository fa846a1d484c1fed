"""Passes the open body of a request to the stages of its call, message by message.

Each message keeps its bytes. From the first one that is malformed or too large, the body passes
unread, so that the member is the one to refuse it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from google.protobuf.message import DecodeError

from conclave.cluster.traffic.call import DECODED_REQUEST_BYTES_MAX, Message, Stage
from conclave.node.api.json_body import CONGESTED_SECONDS
from conclave.node.api.json_message import BadRequest, TooLarge
from conclave.node.api.json_reader import JsonReader
from conclave.node.api.json_request import read_message
from conclave.node.machine.steps import Steps
from conclave.transport.http1 import Responder

STEPS_PER_PASS: Final = 32
"""After these, other connections have their turn."""


class OpenBody:
    """The body of one request.

    Args:
        request_type: the class of its messages; None = it is one message, too large to decode.
        congested: whether too much waits for the member. The body then pauses.
        refuse: set for a target, which gets only decoded messages. It is called for any other.
    """

    def __init__(
        self,
        responder: Responder,
        stage: Stage,
        request_type: Any,
        congested: Callable[[], bool],
        refuse: Callable[[BadRequest], None] | None,
    ) -> None:
        self._responder = responder
        self._stage = stage
        self._congested = congested
        self._refuse = refuse
        self._reader = JsonReader()
        self._waiting = bytearray()
        """Bytes that the reader has not got yet."""
        self._wire = bytearray()
        """Bytes that it has got since the last message."""
        self._ended = False
        self._steps = self._messages(request_type) if request_type else None
        """None = the rest passes unread."""

    def begin(self) -> None:
        """Take the body as it arrives."""
        self._responder.on_body, self._responder.on_body_end = self._on_data, self._on_end
        if self._steps is None:
            self._stage.request(Message(b""))

    def _on_data(self, data: bytes) -> None:
        self._waiting += data
        self._advance()

    def _on_end(self) -> None:
        self._ended = True
        self._reader.end()
        self._advance()

    def _advance(self) -> None:
        for _ in range(STEPS_PER_PASS):
            if not self._responder.connected:
                return
            if self._congested():
                self._pause(CONGESTED_SECONDS)
                return
            if not self._step():
                self._responder.keep_body(0, paused=False)
                return
        self._pause(0.0)

    def _pause(self, seconds: float) -> None:
        self._responder.keep_body(0, paused=True)
        asyncio.get_running_loop().call_later(seconds, self._advance)

    def _step(self) -> bool:
        """Returns False if there is nothing more to do."""
        if self._steps is None:
            self._pass_rest()
            return False
        if not self._reader.starved:
            self._read(self._steps)
            return True
        if not self._waiting:
            return False
        # A message ends with a brace, so the reader gets no byte of the next one.
        piece = bytes(self._waiting[: self._waiting.find(b"}") + 1 or None])
        del self._waiting[: len(piece)]
        self._wire += piece
        self._reader.add(piece)
        return True

    def _read(self, steps: Steps[None]) -> None:
        try:
            if len(self._wire) > DECODED_REQUEST_BYTES_MAX:
                self._give_up(TooLarge.of(len(self._wire), DECODED_REQUEST_BYTES_MAX))
            elif next(steps, True):
                self._steps = None
        except BadRequest as error:
            self._give_up(error)
        except (UnicodeDecodeError, DecodeError) as error:
            self._give_up(BadRequest(f"invalid JSON: {error}"))

    def _messages(self, request_type: Any) -> Steps[None]:
        while (yield from self._reader.peek()):
            content = request_type.FromString((yield from read_message(self._reader, request_type)))
            wire, self._wire = bytes(self._wire), bytearray()
            self._stage.request(Message.of(content, None if self._refuse else wire))
            yield

    def _give_up(self, error: BadRequest) -> None:
        self._steps = None
        if self._refuse is None:
            self._stage.request(Message(b""))
        else:
            self._refuse(error)

    def _pass_rest(self) -> None:
        rest = bytes(self._wire + self._waiting)
        self._wire, self._waiting = bytearray(), bytearray()
        if rest and self._refuse is None:
            self._stage.unread(rest)
        if self._ended:
            self._stage.half_close()
