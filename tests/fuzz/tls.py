"""The fuzz target for TLS: a client that mixes valid records, tampered records and random bytes.

An input is a list of steps. The first byte of each chooses the action. Valid records come from a
real TLS client, so that mutations reach the code behind the handshake.
"""

from __future__ import annotations

import asyncio
import ssl
import tempfile
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path

from conclave.transport.tls.connection import TlsConnection
from conclave.transport.tls.context import client_context, server_context
from tests.fuzz.target import Tape, Target, block
from tests.support.certificates import ServerCertificates
from tests.support.tls_client import Socket, TlsClient

RECORD_BYTES_MAX = 16_384 + 256 + 5
HANDSHAKE_BYTES_MAX = 16 * 1024
STEPS_MAX = 64
STEP, SAY, TAMPER, RAW, ANSWER, FAREWELL, FULL, HELD, LATER, EOF, CLOSE, ABORT, EXPIRE = range(13)


@cache
def contexts() -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """The server's and the client's; their files are read, and gone again."""
    with tempfile.TemporaryDirectory() as directory:
        certificates = ServerCertificates(Path(directory, "certificates"))
        server = server_context(certificates.server_files(client_cert_auth=True))
        return server, client_context(certificates.client_files())


class RecordingProtocol(asyncio.Protocol):
    """The plain protocol above TLS. Records the data that it gets."""

    def __init__(self) -> None:
        self.heard = b""
        self.ended = 0

    def data_received(self, data: bytes) -> None:
        assert data
        self.heard += data

    def eof_received(self) -> bool:
        """Stay, as an answer may be due."""
        self.ended += 1
        return True


class Scheduler:
    """Counts, and puts off every other step of a handshake."""

    def __init__(self) -> None:
        self.line: list[Callable[[], None]] = []
        self.over = 0
        self._turn = 0

    def admit(self, go_on: Callable[[], None], *, begun: bool) -> None:
        """Now or later."""
        self._turn += 1
        if self._turn % 2:
            go_on()
        else:
            self.line.append(go_on)

    def succeeded(self) -> None:
        self.over += 1

    def failed(self, connection: TlsConnection, cause: str, detail: str) -> None:
        assert cause
        self.over += 1


class Harness:
    """One `TlsConnection`, and the data that its client has sent."""

    def __init__(self) -> None:
        server, client = contexts()
        self.above, self.scheduler, self.socket = RecordingProtocol(), Scheduler(), Socket()
        self.connection = TlsConnection(server, self.above, self.scheduler)
        self.connection.connection_made(self.socket)
        self.client = TlsClient(client, self.connection, self.socket)
        self.said = b""
        self.answered = self.given = 0

    def give(self, sealed: bytes) -> None:
        """Deliver bytes to the server, but only while it reads."""
        if sealed and self.socket.reading and not self.socket.closed:
            self.given += len(sealed)
            self.connection.data_received(sealed)

    def shake(self) -> None:
        """Do one step of the client's handshake."""
        self.client.incoming.write(self.socket.take())
        with suppress(ssl.SSLError):
            self.client.tls.do_handshake()
        self.give(self.client.outgoing.read())

    def seal(self, text: bytes) -> bytes:
        """Encrypt data as the client. Does nothing before the handshake is complete."""
        with suppress(ssl.SSLError):
            self.client.tls.write(text)
            self.said += text
        return self.client.outgoing.read()

    def tamper(self, text: bytes, at: int) -> None:
        """Send a record with one flipped bit."""
        said, sealed = self.said, bytearray(self.seal(text))
        if sealed:
            self.said = said
            sealed[at % len(sealed)] ^= 1 << at % 8
            self.give(bytes(sealed))

    def answer(self, text: bytes) -> None:
        """Write data from the server to the client."""
        self.answered += len(text)
        self.connection.write(text)

    def farewell(self) -> None:
        """Send the client's close_notify."""
        with suppress(ssl.SSLError):
            self.client.tls.unwrap()
        self.give(self.client.outgoing.read())

    def later(self) -> None:
        """Run the deferred steps of the handshake."""
        line, self.scheduler.line = self.scheduler.line, []
        for go_on in line:
            go_on()

    def judge(self) -> None:
        """Check the invariants. Called after every step."""
        connection, socket = self.connection, self.socket
        assert self.said.startswith(self.above.heard), "it received what was not sent"
        assert self.scheduler.over <= 1
        assert self.above.ended <= 1
        assert not self.above.heard or connection._established
        if connection._established and not socket.closed:
            assert connection._incoming.pending <= RECORD_BYTES_MAX
        assert connection._outgoing.pending == 0
        overhead = 64 * (self.answered // 16_384 + STEPS_MAX)
        assert len(socket.sent) <= HANDSHAKE_BYTES_MAX + self.answered + overhead + self.given


def fuzz_tls(data: bytes) -> None:
    """The server raises nothing, delivers only what the client sent, and buffers a bounded
    amount."""
    tape, scene = Tape(data), Harness()
    full = held = False
    for _ in range(STEPS_MAX):
        if not tape.left:
            break
        match tape.octet() % 13:
            case 1:
                scene.give(scene.seal(tape.block()))
            case 2:
                scene.tamper(tape.block(), tape.number(2))
            case 3:
                scene.give(tape.block())
            case 4:
                scene.answer(tape.block() * (1 + tape.octet()))
            case 5:
                scene.farewell()
            case 6:
                full = not full
                (scene.connection.pause_writing if full else scene.connection.resume_writing)()
            case 7:
                held = not held
                (scene.connection.pause_reading if held else scene.connection.resume_reading)()
            case 8:
                scene.later()
            case 9 if scene.socket.reading and not scene.connection.eof_received():
                scene.connection.close()
            case 10:
                scene.connection.close()
            case 11:
                scene.connection.abort()
            case 12:
                scene.connection.expire()
            case _:
                scene.shake()
        scene.judge()
    scene.connection.connection_lost(None)
    scene.later()
    scene.judge()
    assert scene.scheduler.over <= 1


def tls_seeds() -> Iterator[bytes]:
    """Typical sessions of a client."""
    hello = bytes((STEP, LATER, STEP, LATER, STEP, LATER))
    for more in (
        bytes((SAY,)) + block(b"request") + bytes((ANSWER,)) + block(b"answer") + b"\x03",
        bytes((SAY,)) + block(bytes(40_000)) + bytes((FULL,)) + bytes((SAY,)) + block(b"x"),
        bytes((TAMPER,)) + block(b"request") + b"\x09\x00",
        bytes((RAW,)) + block(b"\x17\x03\x03\x40\x00" + bytes(300)),
        bytes((FAREWELL, ANSWER)) + block(b"late") + b"\x00" + bytes((EOF, CLOSE)),
        bytes((HELD, HELD, EOF)),
        bytes((ABORT,)),
        bytes((EXPIRE,)),
    ):
        yield hello + more
    yield bytes((RAW,)) + block(b"GET / HTTP/1.1\r\n\r\n")
    yield bytes((RAW,)) + block(b"\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00") + hello


TARGETS = (Target("tls", fuzz_tls, tls_seeds, 150),)
