"""One connection through the relay, the proxy that applies link faults to real etcds.

    client or peer ◄──► End `dialler` ◄──► End `listener` ◄──► member

Each `End` applies the faults to the data that it receives, as `transport.impaired_stream`
describes.

A member that connects to another names itself in the header of its first request
(`X-Server-From`). Earlier requests only ask for versions or probe, and get no faults. One port per
pair of members would be simpler, but a member has one URL for all peers.

A one-way cut loses the messages of one member only: etcd sends on streams that its peer has opened,
and these stay open. After 5 s without data, etcd closes a stream and sends single requests, which
arrive although the cut holds back their answers.

Source: etcd server/etcdserver/api/rafthttp (stream.go, pipeline.go, http.go).
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from email.parser import BytesHeaderParser
from functools import partial
from typing import Final, TypeAlias, cast

from conclave.node.access.refusal import forbidden
from conclave.node.api.browser import PageRules
from conclave.transport.impaired_stream import ImpairedStream
from conclave.transport.impaired_transport import BothWays, round_trip_s
from conclave.transport.sniff import protocol_of

DIALLER: Final = b"X-Server-From: "
UNKNOWN: Final = 0
"""A connecting member that has not named itself."""
END_OF_HEAD: Final = re.compile(rb"\n\r?\n")
HEAD_BYTES_MAX: Final = 1 << 20
"""As in etcd."""
_HEADERS: Final = BytesHeaderParser()


class RelayedConnection:
    """The two ends of a connection."""

    def __init__(self, faults_of: FaultsOf, *, named: bool) -> None:
        """`named`: the dialler is a member, which will name itself."""
        self.sender = UNKNOWN
        """The member that has connected."""
        self._faults_of = faults_of
        self.dialler = End(self._look_for_name if named else None)
        self.listener = End(None)
        self._ends = self.dialler, self.listener

    def impair(self, *, new: bool = False) -> None:
        """Apply the active faults. `new`: the dialler has just connected."""
        if self.dialler.transport is not None:
            ways = self._faults_of(self)
            if new:
                self.dialler.stream.delay_by_handshake(round_trip_s(ways))
            for end, faults in zip(self._ends, ways, strict=True):
                end.stream.impair(faults)
                end.bind()

    def join(self) -> None:
        """Begin to pass data on. If either end is closed, close both."""
        closed = any(end.transport is None for end in self._ends)
        for end, other in zip(self._ends, reversed(self._ends), strict=True):
            if closed:
                end.close()
            else:
                end.join(other)

    def check_pages(self, rules: PageRules) -> None:
        """Refuse the connection if a foreign web page has opened it. Only the first request is
        read, because browsers keep the connections of different sites apart."""
        self.dialler.look = partial(self._look_for_page, rules, bytearray())

    def _look_for_page(self, rules: PageRules, head: bytearray, data: bytes) -> None:
        """etcd acts on no request before the end of its head, which is held back if it is wrong."""
        head += data
        protocol, is_whole = protocol_of(bytes(head[:4])), END_OF_HEAD.search(head)
        if protocol == "http1" and (is_whole or len(head) > HEAD_BYTES_MAX):
            fields = head[: is_whole.end() if is_whole else 0].partition(b"\n")[2]
            headers = {
                name.lower(): str(text) for name, text in _HEADERS.parsebytes(fields).items()
            }
            if not is_whole:
                self.dialler.refuse(forbidden("the request's headers are too large\n"))
            elif refusal := rules.refusal(headers, secure=False):
                self.dialler.refuse(forbidden(refusal))
        elif protocol in ("http1", "unknown-yet"):
            return
        self.dialler.look = None
        self.dialler.bind()

    def _look_for_name(self, data: bytes) -> None:
        _, found, rest = data.partition(DIALLER)
        if found:
            self.dialler.look = None
            self.sender = int(rest.split(b"\r\n", 1)[0], 16)
            self.impair()


FaultsOf: TypeAlias = Callable[[RelayedConnection], BothWays]
"""The faults on the way to the member, and on the way back."""


class End(asyncio.BaseProtocol):
    """One end of a connection. Data received here is sent at the other end, without any Python code
    while there are no faults."""

    def __init__(self, look: Callable[[bytes], None] | None) -> None:
        """`look` sees all data before it is passed on, until it is set to None."""
        self.transport: asyncio.Transport | None = None
        """None = not connected yet, or closed."""
        self.stream = ImpairedStream(self._pass_on, self._allow_reading)
        self.stream.accept(False)
        self.on_connected: Callable[[], object] = lambda: None
        self.on_closed: Callable[[], object] = lambda: None
        self.on_ending: Callable[[], object] = lambda: None
        """Called before the other end learns that this one sends no more, unless it ended first."""
        self.look = look
        self.data_received: Callable[[bytes], None] = self._take
        """Called by the transport. uvloop reads it in `set_protocol` only."""
        self._other: End | None = None
        self._is_refused = False
        self._has_ended = False
        """This side sends no more, and all its data was passed on."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.on_connected()

    def join(self, other: End) -> None:
        """Set the other end."""
        self._other = other
        self.accept(True)

    def accept(self, accepting: bool) -> None:
        """Set whether the other end takes data."""
        self.stream.accept(accepting)
        self.bind()

    def bind(self) -> None:
        """Send received data straight to the other end if possible, else through `stream`."""
        if self.transport is None or self.transport.is_closing():
            return
        other = None if self._other is None else self._other.transport
        direct = other is not None and self.look is None and self.stream.passes_all
        self.data_received = other.write if other is not None and direct else self._take
        self.transport.set_protocol(self)

    def _take(self, data: bytes) -> None:
        if self.look is not None:
            self.look(data)
        if not self._is_refused:
            self.stream.pass_on(data)

    def refuse(self, response: bytes) -> None:
        """Respond in place of the other end, which gets no more data, and close."""
        self._is_refused = True
        if self.transport is not None:
            self.transport.write(response)
            self.transport.close()

    def eof_received(self) -> bool:
        """This side sends no more, but may still receive."""
        self._announce_end()
        self.stream.finish(self._pass_eof_on)
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """Close the other end, after the data for it."""
        self.transport = None
        self._announce_end()
        self.stream.finish(self._close_other)
        self.on_closed()

    def _announce_end(self) -> None:
        if self._other is None or not self._other._has_ended:
            self.on_ending()

    def close(self) -> None:
        """Close the connection at this end."""
        if self.transport is not None:
            self.transport.close()

    def _pass_on(self, data: bytes) -> None:
        if self._other is not None and self._other.transport is not None:
            self._other.transport.write(data)

    def _pass_eof_on(self) -> None:
        self._has_ended = True
        if self._other is not None and self._other._has_ended:  # no transport closes by itself
            self._other.close()
            self.close()
        elif self._other is not None and self._other.transport is not None:
            self._other.transport.write_eof()

    def _close_other(self) -> None:
        if self._other is not None:
            self._other.close()

    # Backpressure: while the receiver reads slowly, nothing is read from the sender.

    def _allow_reading(self, allowed: bool) -> None:
        if self.transport is not None:
            (self.transport.resume_reading if allowed else self.transport.pause_reading)()

    def pause_writing(self) -> None:
        """The process at this end reads slowly."""
        if self._other is not None:
            self._other.accept(False)

    def resume_writing(self) -> None:
        """The process at this end has caught up."""
        if self._other is not None:
            self._other.accept(True)
