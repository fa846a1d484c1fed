"""One gRPC connection of a client: parses its bytes into calls, and writes their answers.

Answers are buffered. A call that has one asks for a flush (`request_flush`), and all answers of a
*turn* of the member's loop leave in one write. System calls therefore happen once per wakeup, not
once per call. The *codec* (`GrpcServer`) converts between bytes and calls, without I/O.

Backpressure on a client that reads slowly has two levels:

    HTTP/2 window closed     the stream's messages wait in the codec → this stream is paused
    socket buffer full       the kernel takes no more → all streams are paused and nothing is read,
                             so the client cannot request more than it fetches

A paused watch produces nothing. Its watchers catch up from history once the client reads again.
A client that sends faster than a stream can answer is not read until that stream has caught up.
A read that may have a large answer is deferred until neither limit applies and this pass of the
event loop has time for it (`when_writable`).

Input is handled within the time of the `Intake`. The socket is not read while input waits for it.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from conclave.failpoint import armed, failpoint
from conclave.node.api.call import Call, Kind, StreamCall, availability_error
from conclave.node.api.dispatch import receive, run_handler
from conclave.node.api.errors import NO_REQUEST, GrpcError
from conclave.node.api.identity import admit
from conclave.node.api.intake import SMALL_INPUT_BYTES
from conclave.node.api.port import Port
from conclave.node.api.service import messages_of
from conclave.node.machine.body import Part, flat
from conclave.node.machine.decoding import condense
from conclave.node.machine.steps import Steps
from conclave.transport.grpc import (
    CallCancelled,
    CallStarted,
    ConnectionClosed,
    Drained,
    GrpcServer,
    HalfClosed,
    MessageReceived,
    ServerEvent,
    Status,
    UnaryCall,
)
from conclave.transport.http2.limits import Limits as Http2Limits

HEADERS_BYTES_MAX = 512 * 1024
"""Headers of one call. etcd accepts 16 MiB, but their fields are checked in one step."""
HEADER_FRAMES_MAX = 256
STREAM_BACKLOG_SHARE = 8
"""One stream is paused when it holds 1/8 of the connection's backlog limit."""

SLICE_BYTES = 16 * 1024
"""Received bytes that are parsed in one step."""
CALLS_PER_STEP = 16
"""Small unary calls that are started in one step."""
CONDENSED_BYTES = 2 << 20
"""A larger message may have too many fields for its handler, which decodes it in one step. Only a
raised --max-request-bytes allows such a message."""
PART_BYTES = 512 * 1024
"""Bytes of large answers that one flush sends, and that may wait for a client's flow control."""
DEFERRED_PER_FLUSH = 256
"""Deferred reads that one flush resumes, so that one client cannot block a turn."""
POSTPONED_PING_SECONDS = 0.1
"""Longest wait of a Go client's bandwidth ping. The client sends no other such ping meanwhile,
which saves both sides a read and a write for most calls."""


class LongAnswer:
    """The answer of a unary call that is sent as fast as the client reads it."""

    def __init__(self, grpc: GrpcServer, call_id: int, parts: Sequence[Part], size: int) -> None:
        grpc.begin_reply(call_id, size)
        self._call_id = call_id
        self._pieces = deque(flat(parts))
        self.size = size
        """Bytes that are not sent yet."""

    @property
    def ended(self) -> bool:
        """Whether everything was sent."""
        return not self._pieces

    def send(self, grpc: GrpcServer, budget: int) -> int:
        """Send about `budget` bytes, or fewer if the client does not read. Returns their number."""
        sent = 0
        while self._pieces and sent < budget and grpc.buffered(self._call_id) < PART_BYTES:
            piece = self._pieces.popleft()
            sent += len(piece)
            grpc.send_part(self._call_id, piece)
        self.size -= sent
        if not self._pieces:
            grpc.end_reply(self._call_id)
        return sent


class GrpcConnection(asyncio.Protocol):
    """A client that speaks HTTP/2."""

    def __init__(self, port: Port, transport: asyncio.Transport, common_name: str = "") -> None:
        """Take over an open transport whose first bytes are an HTTP/2 preface.

        `common_name` is the verified name in the client's certificate; "" = none.
        """
        self.member = port.member
        self.intake = port.intake
        self.common_name = common_name
        limits = self.member.limits
        self.grpc = GrpcServer(
            unary=port.services.unary_paths,
            message_bytes_max=limits.message_bytes_max,
            limits=Http2Limits(
                streams_max=limits.max_concurrent_streams,
                header_list_bytes_max=HEADERS_BYTES_MAX,
                header_block_bytes_max=4 * HEADERS_BYTES_MAX,
                header_frames_max=HEADER_FRAMES_MAX,
                slice_bytes=SLICE_BYTES,
            ),
            ping_seconds_min=limits.grpc_keepalive_min_time_ms / 1000,
            postpones_pings=True,
        )
        self._port = port
        self.transport = transport
        self._services = port.services
        self._unary = port.services.unary
        self._new_call = port.services.new_call
        self._now: Callable[[], float] = self.member.now
        self._backlog_max = limits.watch_backlog_bytes_max
        self.unwritten = 0
        self._deferred: OrderedDict[int, tuple[Call, Callable[[], None]]] = OrderedDict()
        """Reads that wait in `when_writable`, by call ID."""
        self._long_answers: OrderedDict[int, LongAnswer] = OrderedDict()
        """Large answers that are being sent, by call."""
        self._flush_requested = False
        self._socket_full = False
        self._draining = False
        self._streams: dict[int, StreamCall] = {}
        self._congested: set[StreamCall] = set()
        """Streams with too many unhandled messages. The socket is not read while there is one."""
        self._input: deque[Steps[None]] = deque()
        """Unfinished work on received bytes, in order. The intake runs the first one."""
        self._input_paused = False
        """The socket is not read because of that work."""
        self._received_at = self._now()
        self._pinged_at = 0.0
        """When the last keep-alive ping was sent; 0.0 = never."""
        self._acknowledgement_due = False
        """A timer will acknowledge the client's postponed ping."""
        transport.set_write_buffer_limits(high=self._backlog_max)

    # Bytes in.

    def data_received(self, data: bytes) -> None:
        """Parse the bytes and start every call in them."""
        now = self._received_at = self._now()
        has_time = self.intake.has_time_for_small
        if self._input or len(data) > SMALL_INPUT_BYTES or not has_time():
            self._queue_input(self._parse(data))
        else:
            for event in self.grpc.receive(data, now):
                large = len(getattr(event, "message", b"")) > SMALL_INPUT_BYTES
                if self._input or large or not has_time():
                    self._queue_input(self._handle_in_steps([event]))
                elif type(event) is UnaryCall:
                    self._start_unary(event, now)
                elif steps := self._handle_event(event, now):
                    self._queue_input(steps)
            if self.grpc.has_input:
                self._queue_input(self._parse(b""))
        # The codec may have frames of its own to send: settings, window updates, ping answers.
        self.request_flush()
        # Many clients may send at the same moment; heartbeats must not wait for all of them.
        self.member.beat()

    def _queue_input(self, steps: Steps[None]) -> None:
        self._input.append(steps)
        if len(self._input) == 1:
            self.intake.run(self._work_off_input())
        if self._input:
            self._input_paused = True
            self.transport.pause_reading()

    def _work_off_input(self) -> Steps[None]:
        while self._input and not self.transport.is_closing():
            if next(self._input[0], True):
                self._input.popleft()
            else:
                yield
        self._input.clear()
        if self._input_paused:
            self._input_paused = False
            self._resume_reading()

    def _parse(self, data: bytes) -> Steps[None]:
        while data or self.grpc.has_input:
            now = self._received_at = self._now()
            events, data = self.grpc.receive(data, now), b""
            yield
            yield from self._handle_in_steps(events)

    def _handle_in_steps(self, events: list[ServerEvent]) -> Steps[None]:
        for count, event in enumerate(events, 1):
            if type(event) is UnaryCall and len(event.message) <= SMALL_INPUT_BYTES:
                self._start_unary(event, self._received_at)
                if count % CALLS_PER_STEP:
                    continue
            elif len(getattr(event, "message", b"")) <= CONDENSED_BYTES:
                yield from self._handle_event(event, self._received_at) or ()
            else:
                condensed = yield from self._condensed(event)
                yield from self._handle_event(condensed, self._received_at) or ()
            yield
        self.request_flush()

    def _condensed(self, event: ServerEvent) -> Steps[ServerEvent]:
        if isinstance(event, UnaryCall):
            method, _ = self._unary[event.path]
        elif isinstance(event, MessageReceived) and event.call_id in self._streams:
            method = self._streams[event.call_id].method
        else:
            return event
        request_type, _ = messages_of(method.service, method.name)
        message = yield from condense(request_type, event.message)
        yield
        return replace(event, message=message)

    def _resume_reading(self) -> None:
        paused = self._input_paused or self._congested or self._socket_full
        if not (paused or self.transport.is_closing()):
            self.transport.resume_reading()

    def _start_unary(self, event: UnaryCall, now: float) -> None:
        method, handler = self._unary[event.path]
        method.started += 1
        method.bytes_received += len(event.message)
        call = self._new_call(self, event.call_id, method)
        if event.timeout is not None:
            call.deadline = now + event.timeout
            self._port.timed.add(call)
        grpc_error = availability_error(self.member, method, event.metadata)
        if grpc_error is not None:
            call.fail(grpc_error)
            return
        if self.member.machine.auth.enabled:
            admit(call, event.metadata, partial(run_handler, handler, call, event.message))
        else:
            run_handler(handler, call, event.message)

    def _handle_event(self, event: ServerEvent, now: float) -> Steps[None] | None:
        """Returns the remaining work, which has to run before the next event."""
        match event:
            case UnaryCall():
                self._start_unary(event, now)
            case MessageReceived(call_id, message):
                return self._receive_message(call_id, message)
            case CallStarted():
                self._start_stream(event, now)
            case HalfClosed(call_id):
                self._half_close(call_id)
            case CallCancelled(call_id):
                call = self._streams.pop(call_id, None)
                if call is not None:
                    call.abandon(Status.CANCELLED)
                elif call_id in self._deferred:
                    self._deferred.pop(call_id)[0].abandon(Status.CANCELLED)
                else:
                    self._long_answers.pop(call_id, None)
            case Drained(call_id):
                call = self._streams.get(call_id)
                if call is not None:
                    self.apply_backpressure(call)
            case ConnectionClosed():
                pass  # flush() writes GOAWAY and closes
        return None

    def _half_close(self, call_id: int) -> None:
        call = self._streams.get(call_id)
        if call is None or call.stream is None:
            return
        if call.method.kind is Kind.SERVER_STREAM and not call.asked:
            call.fail(NO_REQUEST)
        else:
            call.stream.half_closed()

    def _start_stream(self, event: CallStarted, now: float) -> None:
        entry = self._services.streams.get(event.path)
        if entry is None:
            grpc_error = self._services.unserved(event.path)
            self.grpc.finish(event.call_id, grpc_error.status, grpc_error.text)
            return
        method, handler = entry
        call = self._services.new_stream(self, event.call_id, method, event.metadata)
        if event.timeout is not None:
            call.deadline = now + event.timeout
            self._port.timed.add(call)
        self._streams[event.call_id] = call
        self._port.streams.open(call, handler)

    def _receive_message(self, call_id: int, message: bytes) -> Steps[None] | None:
        call = self._streams.get(call_id)
        if call is None:
            return None  # the server has ended the call, or refused it
        steps = receive(call, message)
        if call not in self._congested and call.congested:
            self._congested.add(call)
            self.transport.pause_reading()
        return steps

    # Bytes out.

    def request_flush(self) -> None:
        """Request a flush at the end of the turn."""
        if not self._flush_requested:
            self._flush_requested = True
            self._port.queue_flush(self.flush)

    def flush(self) -> None:
        """Write all pending bytes, resume deferred reads, and close the connection if it is
        finished."""
        if armed:
            failpoint("client.before-flush")
        self._flush_requested = False
        if self._socket_full:
            return  # resume_writing flushes again
        if self._congested:
            self._congested = {call for call in self._congested if call.congested}
            self._resume_reading()
        if self._long_answers:
            self._send_long_answers()
        data = self.grpc.data_to_send()
        self.unwritten = 0
        if self.grpc.postponed_ping is not None and not self._acknowledgement_due:
            self._acknowledgement_due = True
            self._port.later(POSTPONED_PING_SECONDS, self._acknowledge_ping)
        if data:
            self._port.writes += 1
            self.transport.write(data)
        self._run_deferred()
        over = self.grpc.closed or (self._draining and not self.grpc.open_calls)
        if over and not self._flush_requested:  # a deferred read may just have been answered
            self.transport.close()
        if armed:
            failpoint("client.after-flush")

    def _acknowledge_ping(self) -> None:
        self._acknowledgement_due = False
        self.grpc.acknowledge_postponed()
        self.request_flush()

    def _send_long_answers(self) -> None:
        """Send the next parts of large answers, round robin."""
        budget = PART_BYTES
        for call_id, answer in list(self._long_answers.items()):
            budget -= answer.send(self.grpc, budget)
            if answer.ended:
                del self._long_answers[call_id]
            elif budget <= 0:
                self._long_answers.move_to_end(call_id)
                self._port.schedule(self.request_flush)
                return

    def _run_deferred(self) -> None:
        """Run deferred reads while the client takes their answers and this pass has time."""
        for _ in range(DEFERRED_PER_FLUSH):
            if not self._deferred or self._backlogged:
                return
            if not self._port.may_read():
                break
            _, (_, callback) = self._deferred.popitem(last=False)
            callback()
        self.request_flush()

    @property
    def _backlogged(self) -> bool:
        waiting = self.unwritten + self.grpc.buffered_total
        if self._long_answers:
            waiting += sum(answer.size for answer in self._long_answers.values())
        return self._socket_full or waiting > self._backlog_max

    def when_writable(self, call: Call, callback: Callable[[], None]) -> None:
        """Call `callback` now, in a later flush, or never if the client has cancelled the call.

        Each open call is deferred at most once, so the queue is bounded.
        """
        if not self.grpc.awaits(call.call_id):
            call.abandon(Status.CANCELLED)
        elif self._deferred or self._backlogged or not self._port.may_read():
            if len(self._deferred) > 2 * self.grpc.open_calls:  # some have timed out
                waiting = [item for item in self._deferred.items() if not item[1][0].over]
                self._deferred = OrderedDict(waiting)
            self._deferred[call.call_id] = (call, callback)
            self.request_flush()  # there may be no other reason for a flush
        else:
            callback()

    def send_parts(self, call: Call, parts: Sequence[Part], size: int) -> None:
        """Send a large answer, a part with each flush."""
        self._long_answers[call.call_id] = LongAnswer(self.grpc, call.call_id, parts, size)
        self.request_flush()

    def awaits(self, call: Call) -> bool:
        """Whether the client is connected and has not cancelled the call."""
        return not self.transport.is_closing() and self.grpc.awaits(call.call_id)

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call `callback` after a delay."""
        self._port.later(seconds, callback)

    def schedule(self, callback: Callable[[], None]) -> None:
        """Schedule a step of long work; see `ClientPort.schedule`."""
        self._port.schedule(callback)

    def apply_backpressure(self, call: StreamCall) -> None:
        """Pause a stream whose messages pile up unread. Resume it when all of them have left."""
        grpc = self.grpc
        waiting = grpc.buffered(call.call_id)
        if call.paused:
            full = self._socket_full or waiting > 0
        else:
            full = self._socket_full or (
                waiting > 0
                and (
                    waiting > self._backlog_max // STREAM_BACKLOG_SHARE
                    or grpc.buffered_total > self._backlog_max
                )
            )
        if full is not call.paused:
            call.set_paused(paused=full)

    def forget_stream(self, call: StreamCall) -> None:
        """Forget a stream that is over."""
        self._streams.pop(call.call_id, None)
        self._port.streams.forget(call)

    def pause_writing(self) -> None:
        """The socket buffer is full: stop reading and pause all streams."""
        self._socket_full = True
        self.transport.pause_reading()
        self._apply_backpressure_to_all()

    def resume_writing(self) -> None:
        """The socket buffer has room again."""
        self._socket_full = False
        self._resume_reading()
        self._apply_backpressure_to_all()
        self.request_flush()

    def _apply_backpressure_to_all(self) -> None:
        for call in list(self._streams.values()):
            self.apply_backpressure(call)

    # Closing.

    def drain(self, grpc_error: GrpcError) -> None:
        """Refuse new calls, and close after the open calls are answered."""
        self._draining = True
        self.grpc.goaway(grpc_error.text)
        self.request_flush()

    def keep_alive(self, now: float, interval: float, timeout: float) -> None:
        """Ping a client that has been silent for `interval` seconds. Disconnect it after `timeout`
        more.

        A client that does not read (`pause_writing`) is exempt, because its messages are not read
        either.
        """
        if self.grpc.expire(now):
            self.request_flush()
        elif self._pinged_at > self._received_at:
            if now - self._pinged_at >= timeout and not self._socket_full:
                self.transport.abort()
        elif now - self._received_at >= interval:
            self._pinged_at = now
            self.grpc.ping()
            self.request_flush()

    def eof_received(self) -> bool:
        """Close: HTTP/2 does not use half-open connections."""
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        """End all streams. Answers that come later are ignored."""
        self._socket_full = True
        self._deferred.clear()
        self._long_answers.clear()
        streams, self._streams = self._streams, {}
        for call in streams.values():
            call.abandon(Status.CANCELLED)
        self._port.forget_client(self.transport, self)
