"""An asyncio transport that applies injected link faults (impairments) to an open connection.

    socket ◄──► ImpairedTransport ◄──► protocol
                  │ incoming, outgoing: `ImpairedStream`, while a link has a fault

Without a fault, the socket's transport gives data directly to the protocol, so reading costs
nothing. Writing costs one extra call.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, TypeAlias, cast
from weakref import WeakSet

from conclave.transport.impaired_stream import ImpairedStream, StreamFaults

Connect: TypeAlias = Callable[[], asyncio.Protocol]
GONE: Final = asyncio.Protocol()
"""Replaces a protocol whose connection is lost, so that it and its transport can be freed."""
BothWays: TypeAlias = tuple[StreamFaults | None, StreamFaults | None]
"""The faults of data from the client, and of data to the client; None = no faults."""
FaultsOf: TypeAlias = Callable[[Sequence[asyncio.Transport]], list[BothWays]]
"""Returns the faults of each connection."""


def round_trip_s(faults: BothWays) -> float:
    """The sum of the delays in both directions."""
    return sum(way.impairment.delay_ms for way in faults if way is not None) / 1e3


class ImpairedConnections:
    """All connections of a port."""

    def __init__(self) -> None:
        """Begin without faults."""
        self._faults_of: FaultsOf | None = None
        self._transports: WeakSet[ImpairedTransport] = WeakSet()
        self._new: list[ImpairedTransport] = []

    @property
    def impaired(self) -> bool:
        """Whether there are faults."""
        return self._faults_of is not None

    def impairable(self, connect: Connect) -> Connect:
        """Return a factory of the same protocols behind impairable transports."""
        return lambda: cast(asyncio.Protocol, ImpairedTransport(self, connect()))

    def impair(self, faults_of: FaultsOf | None) -> None:
        """Set the faults of each connection, including later ones."""
        if faults_of is None and self._faults_of is None:
            return
        self._faults_of = faults_of
        transports = list(self._transports)
        ways = [(None, None)] * len(transports) if faults_of is None else faults_of(transports)
        for transport, faults in zip(transports, ways, strict=True):
            transport.impair(faults)

    def add(self, transport: ImpairedTransport) -> None:
        self._transports.add(transport)
        if self._faults_of is not None:
            # New connections are looked up in one batch: `faults_of` may search processes.
            transport.keep_early_data()
            if not self._new:
                asyncio.get_running_loop().call_soon(self._impair_new)
            self._new.append(transport)

    def _impair_new(self) -> None:
        transports, self._new = self._new, []
        if self._faults_of is not None:
            for transport, faults in zip(transports, self._faults_of(transports), strict=True):
                transport.impair(faults, new=True)


class ImpairedTransport(asyncio.Transport, asyncio.BaseProtocol):
    """One connection: a transport for its protocol, and a protocol for its socket."""

    def __init__(self, connections: ImpairedConnections, protocol: asyncio.Protocol) -> None:
        """Stand between the protocol and a socket that is about to be connected."""
        super().__init__()
        self._connections = connections
        self._protocol = protocol
        self.data_received: Callable[[bytes], None] = protocol.data_received
        """Called by the socket's transport. uvloop reads it in `set_protocol` only."""
        self._incoming: ImpairedStream | None = None
        self._outgoing: ImpairedStream | None = None
        self._wanted = True
        """Whether the protocol wants to read."""
        self._incoming_full = False
        self._reading = True
        self._socket_full = self._outgoing_full = False
        self._writing = True
        """False between the calls of the protocol's `pause_writing` and `resume_writing`."""
        self._closed = False
        """The protocol has closed the connection."""
        self._early: list[bytes] = []
        """Data that arrived before the faults of this connection were known."""

    def keep_early_data(self) -> None:
        """Keep data until `impair` is called."""
        self.data_received = self._early.append
        self._socket_transport.set_protocol(self)

    def impair(self, faults: BothWays, *, new: bool = False) -> None:
        """Set the faults of both directions."""
        if self._protocol is GONE:
            return
        incoming, outgoing = faults
        if incoming is not None and self._incoming is None:
            self._incoming = ImpairedStream(self._receive, self._allow_client)
            self._incoming.accept(self._wanted)
        if outgoing is not None and self._outgoing is None:
            self._outgoing = ImpairedStream(self._send, self._allow_protocol)
        if new and self._incoming is not None:
            self._incoming.delay_by_handshake(round_trip_s(faults))
        if self._incoming is not None:
            self._incoming.impair(incoming)
            self._incoming = None if self._incoming.idle else self._incoming
        self._route_incoming()
        if self._outgoing is not None:
            self._outgoing.impair(outgoing)
            self._outgoing = None if self._outgoing.idle else self._outgoing
        self._pass_early_data_on()

    def _pass_early_data_on(self) -> None:
        early, self._early = self._early, []
        if early:
            self._route_incoming()
        for data in early:
            self.data_received(data)

    def _route_incoming(self) -> None:
        incoming = self._incoming
        self.data_received = self._protocol.data_received if incoming is None else incoming.pass_on
        if not self._socket_transport.is_closing():
            self._socket_transport.set_protocol(self)

    def _receive(self, data: bytes) -> None:
        if not self._closed:
            self._protocol.data_received(data)

    def _send(self, data: bytes) -> None:
        if not self._socket_transport.is_closing():
            self._socket_transport.write(data)

    # Flow control: the client and the protocol wait while too much data is held back.

    def _allow_client(self, allowed: bool) -> None:
        self._incoming_full = not allowed
        self._regulate_reading()

    def _regulate_reading(self) -> None:
        reading = self._wanted and not self._incoming_full and not self._closed
        if reading is not self._reading and not self._socket_transport.is_closing():
            self._reading = reading
            (
                self._socket_transport.resume_reading
                if reading
                else self._socket_transport.pause_reading
            )()

    def _allow_protocol(self, allowed: bool) -> None:
        self._outgoing_full = not allowed
        self._regulate_writing()

    def _regulate_writing(self) -> None:
        writing = not self._outgoing_full and not self._socket_full
        if writing is not self._writing:
            self._writing = writing
            (self._protocol.resume_writing if writing else self._protocol.pause_writing)()

    # The interface for the socket's transport.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not inherit from asyncio.Transport.
        self._socket_transport = cast(asyncio.Transport, transport)
        self._connections.add(self)
        self._protocol.connection_made(self)

    def eof_received(self) -> bool | None:
        """The client sends no more."""
        self._pass_early_data_on()
        if self._incoming is None:
            return self._protocol.eof_received()
        self._incoming.finish(self._pass_eof_on)
        return True

    def _pass_eof_on(self) -> None:
        if not self._closed and not self._protocol.eof_received():
            self.close()

    def connection_lost(self, error: Exception | None) -> None:
        """The connection has ended. The protocol first gets the data that is held back."""
        self._pass_early_data_on()
        if self._incoming is None or self._closed:
            self._end(error)
        else:
            self._incoming.finish(partial(self._end, error))

    def _end(self, error: Exception | None) -> None:
        protocol, self._protocol = self._protocol, GONE
        self.data_received = GONE.data_received
        for stream in (self._incoming, self._outgoing):
            if stream is not None:
                stream.cancel()
        protocol.connection_lost(error)

    def pause_writing(self) -> None:
        """The client reads slowly."""
        self._socket_full = True
        self._regulate_writing()

    def resume_writing(self) -> None:
        """The client reads again."""
        self._socket_full = False
        self._regulate_writing()

    # The interface for the protocol.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send data, now or later."""
        if self._outgoing is None:
            self._socket_transport.write(data)
        else:
            self._outgoing.pass_on(data)

    def close(self) -> None:
        """Close the connection after all data is sent."""
        self._finish(self._socket_transport.close)

    def abort(self) -> None:
        """Close the connection at once, or after the data that is held back."""
        self._finish(self._socket_transport.abort)

    def _finish(self, end: Callable[[], None]) -> None:
        self._closed = True
        if self._outgoing is None:
            end()
        else:
            self._regulate_reading()
            self._outgoing.finish(end)

    def is_closing(self) -> bool:
        """Whether the connection is closed or will be."""
        return self._closed or self._socket_transport.is_closing()

    def pause_reading(self) -> None:
        self._set_reading(False)

    def resume_reading(self) -> None:
        self._set_reading(True)

    def _set_reading(self, wanted: bool) -> None:
        self._wanted = wanted
        if self._incoming is not None:
            self._incoming.accept(wanted)
        self._regulate_reading()

    def get_write_buffer_size(self) -> int:
        """Bytes that were written but not sent yet."""
        held_bytes = 0 if self._outgoing is None else self._outgoing.held_bytes
        return held_bytes + self._socket_transport.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the limits of the socket's own transport."""
        self._socket_transport.set_write_buffer_limits(high, low)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = cast(asyncio.Protocol, protocol)
        self._route_incoming()

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._socket_transport.get_extra_info(name, default)
