"""An HTTP/1.1 server for one connection, as an asyncio Protocol over h11.

It serves the plain HTTP endpoints of the client port and the management socket. `handle` gets one
request at a time, with a `Responder`. Pipelined requests wait in the connection. Bodies are
collected completely, with a limit for each request and one for all connections that share
`RequestMemory`. Timeouts are the caller's task.

    idle ──complete request──► handling ──answer ended──► idle (keep-alive) or closed

An *open body* is not collected, and has no limit on its size or duration. `handle` gets the request
after its head, and the `Responder` passes on the body as it arrives.

Errors of the client are answered here and end the connection: 400 (not HTTP), 408 (other requests
need its memory), 413 (body), 414 (first line), 431 (head), 501 (transfer coding, CONNECT).

While a request is handled, the socket is still read, up to `SMALL_BYTES`, to detect that the client
has disconnected.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from http import HTTPStatus
from typing import cast
from urllib.parse import parse_qs, unquote, urlsplit

import h11
import msgspec

from conclave.transport.request_memory import RequestMemory

Headers = Sequence[tuple[str, str]]
SMALL_BYTES = 16 * 1024
"""Bytes that each connection may buffer for incomplete or pipelined requests."""
EVENTS_PER_PASS = 1_000
"""Limit per pass, so that a body in chunks of one byte does not block other connections."""
HEAD_LINES_MAX = 4_096
BLANKS_MAX = 1_024
"""Lines, and consecutive blanks, in a head or in trailers. h11 parses those in one step, and its
time grows with the square of the blanks."""
SILENCE_S = 0.5
"""A client that sends nothing for this long has stopped sending an unwanted body."""
REASONS = {status.value: status.phrase for status in HTTPStatus} | {
    413: "Request Entity Too Large",
    414: "Request URI Too Long",
}
"""The text of each status, as Go's servers write it. Shell scripts search for `200 OK`."""


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits of one connection."""

    body_bytes_max: int = 1 << 20
    head_bytes_max: int = 16 * 1024
    query_fields_max: int = 64
    slice_bytes: int = sys.maxsize
    """Bytes of heads and chunks that are parsed in one step."""
    linger_s: float = 0.0
    """Time for which the rest of a body is read and dropped after an early answer. Many clients
    read nothing before they have sent it all."""

    @property
    def request_bytes_max(self) -> int:
        """Limit of a complete request."""
        return self.head_bytes_max + self.body_bytes_max


class Request(msgspec.Struct, frozen=True):
    """A request with its complete body, or with none if the body is open."""

    method: str
    target: str
    path: str
    """The target without its query, percent-decoded."""
    query: Mapping[str, list[str]]
    headers: Mapping[str, str]
    """By lower-case name. Values of a repeated header are joined by a comma."""
    body: bytes
    header_lines: Sequence[tuple[bytes, bytes]] = ()
    """The headers as they were sent, with lower-case names."""


class Responder:
    """Answers one request: call `respond` once, or `start`, then `write` repeatedly, then `end`."""

    def __init__(self, protocol: Http1Protocol) -> None:
        self._protocol: Http1Protocol | None = protocol
        self.on_disconnect: Callable[[], None] | None = None
        """Called once if the client disconnects before the answer has ended."""
        self.on_drain: Callable[[], None] | None = None
        """Called when the client has read enough after `write` returned False."""
        self.may_wait = False
        """The answer may take long. The end of the client's input then counts as a disconnect."""
        self.always: Headers = ()
        """Headers added to every answer of this request."""
        self.on_body: Callable[[bytes], None] | None = None
        """Called with each part of an open body."""
        self.on_body_end: Callable[[], None] | None = None
        """Called when an open body has ended."""

    def keep_body(self, size: int, *, paused: bool) -> None:
        """Report that the handler keeps `size` bytes of the body, which count as request memory.
        While it is `paused`, it gets nothing more of an open body."""
        if self._protocol is not None:
            self._protocol.keep_body(size, paused=paused)

    def respond(self, status: int, headers: Headers = (), body: bytes = b"") -> None:
        """Send a complete answer and add content-length. Ignored after a disconnect, as in all
        methods."""
        if self._protocol is not None:
            length = ("Content-Length", str(len(body)))
            self._protocol.send_answer(status, [*headers, *self.always, length], body)

    def start(self, status: int, headers: Headers = ()) -> None:
        """Begin a streamed answer. Without a Content-Length in `headers` it is chunked, or lasts
        until the connection ends for HTTP/1.0."""
        if self._protocol is not None:
            self._protocol.send_head(status, [*headers, *self.always])

    def complete(self) -> None:
        """Note that the rest of the answer is known, and waits only for the client to read it."""
        if self._protocol is not None:
            self._protocol.complete_answer()

    def begin_chunk(self, size: int) -> None:
        """Make one chunk of the next writes, which must add up to exactly `size` bytes."""
        if self._protocol is not None:
            self._protocol.begin_chunk(size)

    def write(self, chunk: bytes) -> bool:
        """Send a part; False = the client reads too slowly, wait for `on_drain`."""
        return self._protocol is not None and self._protocol.send_chunk(chunk)

    def end(self) -> None:
        """End a streamed answer."""
        if self._protocol is not None:
            self._protocol.send_end()

    @property
    def connected(self) -> bool:
        """False once the answer has ended or the client has disconnected."""
        return self._protocol is not None

    @property
    def transport(self) -> asyncio.Transport | None:
        """The connection of the request; None once the answer has ended."""
        return None if self._protocol is None else self._protocol._transport

    def detach(self, *, disconnected: bool) -> None:
        """End the connection between responder and client. Called by `Http1Protocol` only."""
        self._protocol = self.on_body = self.on_body_end = None
        on_disconnect, self.on_disconnect, self.on_drain = self.on_disconnect, None, None
        if disconnected and on_disconnect is not None:
            on_disconnect()

    def drained(self) -> None:
        """Report that the client has read. Called by `Http1Protocol` only."""
        if self.on_drain is not None:
            self.on_drain()


Handle = Callable[[Request, Responder], None]


class Http1Protocol(asyncio.Protocol):
    """One connection. Answers invalid requests itself."""

    def __init__(
        self,
        handle: Handle,
        limits: Limits | None = None,
        memory: RequestMemory | None = None,
        has_open_body: Callable[[Request], bool] = lambda _: False,
    ) -> None:
        """`memory` is shared with other connections; None = memory for one request.

        `has_open_body` decides by the head of a request whether its body is open.
        """
        self._handle = handle
        self._has_open_body = has_open_body
        self._limits = limits or Limits()
        self._memory = memory or RequestMemory(self._limits.request_bytes_max)
        self._small_bytes = min(SMALL_BYTES, self._limits.head_bytes_max)
        self._expected_bytes = 0
        """Size of the body that is arriving."""
        self._parser = h11.Connection(
            h11.SERVER, max_incomplete_event_size=self._limits.head_bytes_max
        )
        self._unparsed = bytearray()
        """Received bytes that the parser has not got yet."""
        self._input_ended = False
        self._head: Request | None = None
        """The request whose body is being collected."""
        self._body = bytearray()
        self._body_left = 0
        """Missing bytes of a body with a Content-Length."""
        self._kept_bytes = 0
        self._body_paused = False
        """See `Responder.keep_body` for both."""
        self._linger_timer: asyncio.TimerHandle | None = None
        self._silent = False
        """Nothing has arrived since that timer was set."""
        self._deferred = False
        """Parsing continues in a later pass of the event loop."""
        self._responder: Responder | None = None
        self._bodiless = False
        """The request was HEAD: the answer has the headers of a body, but no body."""
        self._streaming = False
        """An answer is being streamed."""
        self._complete = False
        """The rest of the answer is known; see `Responder.complete`."""
        self._chunk_left = 0
        """Missing bytes of a chunk that is written in parts."""
        self._chunk_end = b""
        self._writable = True
        self._advancing = False
        self._finishing = False

    @property
    def busy(self) -> bool:
        """Whether a request is being handled or its answer streamed."""
        return self._responder is not None

    @property
    def waits_for_client(self) -> bool:
        """Whether an answer is complete, but the client has not read all of it."""
        return self._complete or self._responder is None

    @property
    def waits_for_server(self) -> bool:
        """Whether received bytes wait for the parser or the handler."""
        return self._deferred or self._body_paused

    def has_time(self, events: int) -> bool:
        """Whether parsing may continue after this many events. A subclass may ask a clock."""
        return events < EVENTS_PER_PASS

    def defer(self, resume: Callable[[], None]) -> None:
        """Call `resume` when there is time for parsing again."""
        asyncio.get_running_loop().call_soon(resume)

    def refuse_large_body(self, request: Request, responder: Responder, size: int) -> None:
        """Answer a request whose body has at least `size` bytes, which exceeds the limit."""
        responder.respond(413, (), b"request body too large\n")

    def finish(self) -> None:
        """Accept no more requests, and close after the current answer."""
        self._finishing = True
        if self._responder is None:
            self._transport.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the transport for the answers."""
        self._transport = cast(asyncio.Transport, transport)

    def feed_initial(self, data: bytes) -> None:
        """Process bytes that were read before this protocol was chosen (after
        `connection_made`)."""
        self.data_received(data)

    def data_received(self, data: bytes) -> None:
        """Pass bytes to the parser, and continue if no request is being handled."""
        if not self._transport.is_closing():
            self._silent = False
            if self._unparsed or self._unread_bytes() + len(data) > self._limits.slice_bytes:
                self._unparsed += data
            else:
                self._parser.receive_data(data)
            self._advance()

    def eof_received(self) -> bool:
        """Finish the pending answer. An incomplete request gets none.

        For an answer that is streamed or may take long, the end of the input counts as a
        disconnect. Such an answer might never end, and a client that waits keeps its side open.
        """
        self._input_ended = True
        if self._responder is None:
            return self._deferred
        return self._complete or not (self._streaming or self._responder.may_wait)

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the reserved memory, and tell the responder that the client has disconnected."""
        self._memory.release(self)
        self._stop_lingering()
        responder, self._responder = self._responder, None
        if responder is not None:
            responder.detach(disconnected=True)

    def pause_writing(self) -> None:
        """Make `write` return False."""
        self._writable = False

    def resume_writing(self) -> None:
        """Continue a streamed answer."""
        self._writable = True
        if self._responder is not None:
            self._responder.drained()
        elif not self._transport.is_closing():
            self._advance()

    def _advance(self) -> None:
        """Process events until the parser needs more bytes or the current request needs its answer.

        An answer sent within `handle` calls this method again; the outer call then continues. No
        request is processed while the client does not read answers, because they would accumulate
        here.
        """
        if self._advancing or self._deferred:
            return
        self._advancing = True
        events = 0
        try:
            while not self._deferred and self._may_parse() and self._step():
                events += 1
                self._deferred = not self.has_time(events)
        except h11.RemoteProtocolError as error:
            self._refuse(error.error_status_hint, str(error))
        finally:
            self._advancing = False
        if self._transport.is_closing():
            return
        if self._deferred:
            self._transport.pause_reading()
            self.defer(self._resume)
        else:
            self._apply_backpressure()

    def _resume(self) -> None:
        self._deferred = False
        self._advance()
        if self._input_ended and not self.eof_received():
            self._transport.close()

    def _may_parse(self) -> bool:
        if self._transport.is_closing():
            return False
        if self._parser.their_state is h11.SEND_BODY and self._head is None:
            return not self._body_paused  # the body is open, or is being dropped
        return self._responder is None and self._writable

    def _step(self) -> bool:
        """Process one event; False = none is available now."""
        event = self._parser.next_event()
        if event is h11.NEED_DATA:
            self._send_continue()
            return self._feed_parser()
        if event is h11.PAUSED or isinstance(event, h11.ConnectionClosed):
            self._transport.close()
            return False
        if isinstance(event, h11.Request):
            return self._take_head(event)
        if isinstance(event, h11.Data):
            self._take_data(event.data)
        elif isinstance(event, h11.EndOfMessage):
            self._take_end()
        return True

    def _send_continue(self) -> None:
        if self._parser.they_are_waiting_for_100_continue:
            self._write(h11.InformationalResponse(status_code=100, headers=[], reason=REASONS[100]))

    def _feed_parser(self) -> bool:
        """Give the parser its next slice, or the end of the input; False = there is neither."""
        if not (self._unparsed or self._input_ended):
            return False
        begun = self._parser.trailing_data[0]  # of a head, the size of a chunk, or trailers
        if begun.count(b"\n") > HEAD_LINES_MAX or b" " * BLANKS_MAX in begun.replace(b"\t", b" "):
            self._refuse(431, "too many lines or blanks in the headers")
            return False
        size = max(self._limits.slice_bytes, self._body_left)
        self._parser.receive_data(bytes(self._unparsed[:size]))
        del self._unparsed[:size]
        return True

    def _take_head(self, head: h11.Request) -> bool:
        """Begin a request; False = it was refused.

        CONNECT is refused: h11 would treat the connection as a tunnel after a status of 200, and an
        answer cannot end in a tunnel.
        """
        self._body.clear()
        self._memory.release(self)  # the body may need more memory
        # Set before any refusal, because the refusal of a HEAD request has no body either.
        self._bodiless = head.method == b"HEAD"
        if head.method == b"CONNECT":
            self._refuse(501, "CONNECT is not supported")
            return False
        try:
            request = _parse_request(head, self._limits)
        except ValueError:
            self._refuse(400, "malformed request target")
            return False
        length = self._body_left = _length_of(head)
        limit = self._limits.body_bytes_max
        self._expected_bytes = min(length, limit) or limit
        if self._has_open_body(request):
            self._send_continue()
            self._handle(request, self._begin_answer())
        elif length > limit:
            self._refuse_body(request, length)
        else:
            self._head = request
        return True

    def _take_data(self, data: bytes) -> None:
        self._body_left = max(self._body_left - len(data), 0)
        if self._head is not None:
            self._body += data
            if len(self._body) > self._limits.body_bytes_max:
                self._refuse_body(self._head, len(self._body))
        elif self._responder is not None and self._responder.on_body is not None:
            self._responder.on_body(bytes(data))

    def _take_end(self) -> None:
        if self._head is not None:
            request = msgspec.structs.replace(self._head, body=bytes(self._body))
            self._handle(request, self._begin_answer())
        elif self._responder is None:
            self._end_exchange()
        elif self._responder.on_body_end is not None:
            self._responder.on_body_end()

    def _begin_answer(self) -> Responder:
        self._head = None
        self._body.clear()
        self._responder = Responder(self)
        return self._responder

    def _refuse_body(self, request: Request, size: int) -> None:
        responder = self._begin_answer()
        responder.always = (("Connection", "close"),)
        self.refuse_large_body(request, responder, size)

    def keep_body(self, size: int, *, paused: bool) -> None:
        """Note what the handler does with the body. Called by the responder."""
        if size < self._kept_bytes:  # each message of an open body gets its own reservation
            self._memory.release(self)
        self._kept_bytes, self._body_paused = size, paused
        self._advance()

    def _unread_bytes(self) -> int:
        return len(self._parser.trailing_data[0]) + len(self._unparsed)

    def _apply_backpressure(self) -> None:
        """Pause reading while too much is pipelined, while the client does not read answers, while
        the handler is paused, or while a large request waits for memory."""
        unread = self._unread_bytes()
        if self._responder is not None and self._kept_bytes <= self._small_bytes:
            self._memory.release(self)
        if self._body_paused:
            go_on = False
        elif not self._may_parse():
            go_on = unread <= self._small_bytes
        elif self._parser.their_state is h11.SEND_BODY:
            kept = len(self._body) + self._kept_bytes
            go_on = kept <= self._small_bytes or self._memory.reserve(self, self._expected_bytes)
        elif unread > self._small_bytes and not self._first_line_fits():
            self._refuse(414, "request line too long")
            return
        else:
            go_on = unread <= self._small_bytes or self._memory.reserve(
                self, self._limits.head_bytes_max
            )
        if go_on:
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    def _first_line_fits(self) -> bool:
        """Whether the request line ends within the first `_small_bytes`."""
        return b"\n" in self._parser.trailing_data[0][: self._small_bytes]

    def memory_reserved(self) -> None:
        """Continue reading: memory for the request is available. Called by `RequestMemory` only."""
        if not self._transport.is_closing():
            self._transport.resume_reading()

    def memory_expired(self) -> None:
        """Refuse a request that stopped in the middle. Called by `RequestMemory` only."""
        if not self._transport.is_closing():
            self._refuse(
                408, "timed out reading the request while the server is low on request memory"
            )

    def _refuse(self, status: int, reason: str) -> None:
        """Send an error, then close the connection."""
        responder, self._responder = self._responder, None
        if responder is not None:
            responder.detach(disconnected=True)
        if self._parser.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            body = reason.encode() + b"\n"
            headers = [("Content-Length", str(len(body))), ("Connection", "close")]
            self.send_answer(status, headers, body)
        self._transport.close()

    def send_answer(self, status: int, headers: Headers, body: bytes) -> None:
        """Write a complete answer. Called by the responder."""
        data = h11.Data(data=b"" if self._bodiless else body)
        self._transport.write(self._encode_head(status, headers) + self._parser.send(data))
        self.send_end()

    def send_head(self, status: int, headers: Headers) -> None:
        """Write the head of an answer. Called by the responder."""
        self._streaming = True
        self._transport.write(self._encode_head(status, headers))

    def complete_answer(self) -> None:
        """Note that the rest of the answer is known. Called by the responder."""
        self._complete = True

    def begin_chunk(self, size: int) -> None:
        """Write the beginning of a chunk. Called by the responder."""
        if self._bodiless:
            return
        content = cast(bytes, range(size))  # h11 needs only its length, and passes it through
        framed = self._parser.send_with_data_passthrough(h11.Data(data=content)) or []
        place = framed.index(content)
        self._chunk_left, self._chunk_end = size, b"".join(framed[place + 1 :])
        self._transport.write(b"".join(framed[:place]))

    def send_chunk(self, chunk: bytes) -> bool:
        """Write a part of a streamed answer. Called by the responder."""
        if self._chunk_left:
            self._chunk_left -= len(chunk)
            self._transport.write(chunk if self._chunk_left else chunk + self._chunk_end)
        elif not self._bodiless:
            self._write(h11.Data(data=chunk))
        return self._writable

    def send_end(self) -> None:
        """End an answer and continue with the next request. Called by the responder."""
        self._write(h11.EndOfMessage())
        self._streaming = self._complete = self._bodiless = False
        responder, self._responder = self._responder, None
        if responder is not None:
            responder.detach(disconnected=False)
        self._kept_bytes, self._body_paused = 0, False
        self._memory.release(self)
        if responder and self._parser.their_state is h11.SEND_BODY and not self._finishing:
            self._silent = False
            self._linger(self._limits.linger_s)
            self._advance()
        else:
            self._end_exchange()

    def _linger(self, left_s: float) -> None:
        """Keep the connection open while the body of an answered request is still arriving."""
        if left_s <= 0 or (self._silent and not self._deferred):
            self._transport.close()
        else:
            self._silent = True
            loop = asyncio.get_running_loop()
            self._linger_timer = loop.call_later(SILENCE_S, self._linger, left_s - SILENCE_S)

    def _stop_lingering(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
            self._linger_timer = None

    def _end_exchange(self) -> None:
        self._stop_lingering()
        done = self._parser.our_state is h11.DONE and self._parser.their_state is h11.DONE
        if done and not self._finishing:
            self._parser.start_next_cycle()
            self._advance()
        else:
            self._transport.close()

    def _write(self, event: h11.Event) -> None:
        self._transport.write(self._parser.send(event) or b"")

    def _encode_head(self, status: int, headers: Headers) -> bytes:
        headers = [*headers, ("Date", _http_date(int(time.time())))]
        if self._finishing:
            headers.append(("Connection", "close"))
        reason = REASONS.get(status, f"status code {status}")
        head = h11.Response(status_code=status, headers=_encode(headers), reason=reason)
        encoded = self._parser.send(head)
        if self._parser.their_http_version == b"1.0":  # h11 always writes 1.1, unlike Go
            return encoded.replace(b"HTTP/1.1", b"HTTP/1.0", 1)
        return encoded


def split_target(target: str) -> tuple[str, str]:
    """Return the path and the query of a request target, both still percent-encoded.

    A target that begins with a slash contains no host, however many slashes follow.

    Raises:
        ValueError: the target is not a URL.
    """
    if target.startswith("/"):
        path, _, query = target.partition("?")
        return path, query
    parts = urlsplit(target)
    return parts.path, parts.query


def _length_of(head: h11.Request) -> int:
    """The announced length of the body. The parser has already checked the header."""
    return max((int(value) for name, value in head.headers if name == b"content-length"), default=0)


@lru_cache(maxsize=1)
def _http_date(seconds: int) -> str:
    weekday, month, day, clock, year = time.asctime(time.gmtime(seconds)).split()  # in English
    return f"{weekday}, {int(day):02} {month} {year} {clock} GMT"


def _encode(headers: Headers) -> list[tuple[bytes, bytes]]:
    return [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers]


def _parse_request(head: h11.Request, limits: Limits) -> Request:
    """Interpret the head of a request.

    Raises:
        ValueError: the target is not a URL.
    """
    headers: dict[str, str] = {}
    for raw_name, raw_value in head.headers:
        name, value = raw_name.decode("latin-1"), raw_value.decode("latin-1")
        headers[name] = f"{headers[name]},{value}" if name in headers else value
    target = head.target.decode("latin-1")
    path, query = split_target(target)
    return Request(
        head.method.decode("latin-1"),
        target,
        unquote(path),
        parse_qs(query, keep_blank_values=True, max_num_fields=limits.query_fields_max),
        headers,
        b"",
        head.headers,
    )
