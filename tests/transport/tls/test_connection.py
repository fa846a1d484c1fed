"""The server side of TLS: handshakes and records split in any way, and invalid input."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from conclave.transport.tls import ClientFiles
from conclave.transport.tls.connection import (
    BAD_CERTIFICATE,
    CUT_OFF,
    NO_AGREEMENT,
    NO_CERTIFICATE,
    NOT_TLS,
    SERVER_REFUSED,
    TIMED_OUT,
    TlsConnection,
)
from conclave.transport.tls.context import client_context, server_context
from conclave.transport.tls.names import common_name_of
from tests.support.certificates import ServerCertificates
from tests.support.tls_client import Socket, TlsClient


class RecordingProtocol(asyncio.Protocol):
    """The plain protocol above TLS. Records its callbacks."""

    def __init__(self) -> None:
        self.heard = b""
        self.pieces = 0
        self.calls: list[str] = []
        self.stays = False
        """After the close_notify of the client."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.calls.append("made")

    def data_received(self, data: bytes) -> None:
        self.heard += data
        self.pieces += 1

    def eof_received(self) -> bool:
        self.calls.append("eof")
        return self.stays

    def connection_lost(self, exc: Exception | None) -> None:
        self.calls.append("lost")

    def pause_writing(self) -> None:
        self.calls.append("pause")

    def resume_writing(self) -> None:
        self.calls.append("resume")


class Scheduler:
    """Resumes callers at once, or later when `line` is a list."""

    def __init__(self) -> None:
        self.line: list[Callable[[], None]] | None = None
        self.steps: list[bool] = []
        self.done = 0
        self.causes: list[str] = []

    def admit(self, go_on: Callable[[], None], *, begun: bool) -> None:
        self.steps.append(begun)
        if self.line is None:
            go_on()
        else:
            self.line.append(go_on)

    def succeeded(self) -> None:
        self.done += 1

    def failed(self, connection: TlsConnection, cause: str, detail: str) -> None:
        assert detail
        self.causes.append(cause)


class Harness:
    """One `TlsConnection` and its client."""

    def __init__(
        self, certificates: ServerCertificates, client: ssl.SSLContext, *, strict: bool = False
    ) -> None:
        self.above, self.scheduler, self.socket = RecordingProtocol(), Scheduler(), Socket()
        context = server_context(certificates.server_files(client_cert_auth=strict))
        self.connection = TlsConnection(context, self.above, self.scheduler)
        self.connection.connection_made(self.socket)
        self.client = TlsClient(client, self.connection, self.socket)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> ServerCertificates:
    return ServerCertificates(tmp_path_factory.mktemp("certificates") / "p")


@pytest.fixture(scope="module")
def trusting(certificates: ServerCertificates) -> ssl.SSLContext:
    """A client that shows a certificate when it is asked for one."""
    return client_context(certificates.client_files())


@pytest.fixture
def scene(certificates: ServerCertificates, trusting: ssl.SSLContext) -> Harness:
    return Harness(certificates, trusting)


def older(context: ssl.SSLContext) -> ssl.SSLContext:
    """The same without TLS 1.3."""
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    return context


# The handshake.


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
def test_handshake_succeeds(certificates: ServerCertificates, version: str, strict: bool) -> None:
    context = client_context(certificates.client_files())
    scene = Harness(
        certificates, older(context) if version == "TLSv1.2" else context, strict=strict
    )

    assert scene.client.handshake()
    assert scene.client.tls.version() == version
    assert scene.client.tls.selected_alpn_protocol() == "h2"
    assert (scene.connection._established, scene.scheduler.done, scene.scheduler.causes) == (
        True,
        1,
        [],
    )
    assert scene.scheduler.steps == [False, True]
    name = common_name_of(scene.connection.get_extra_info("peercert"))
    assert name == ("alice" if strict else "")


@pytest.mark.parametrize(
    ("offered", "chosen"),
    [
        (["h2"], "h2"),
        (["grpc-exp", "h2"], "h2"),
        (["http/1.1"], "http/1.1"),
        (["h2", "http/1.1"], "http/1.1"),
        ([], None),
    ],
)
def test_client_that_offers_both_versions_gets_plain_http(
    certificates: ServerCertificates, offered: list[str], chosen: str | None
) -> None:
    context = client_context(certificates.client_files())
    context.set_alpn_protocols(offered)
    scene = Harness(certificates, context)

    assert scene.client.handshake()
    assert scene.client.tls.selected_alpn_protocol() == chosen
    assert scene.connection.get_extra_info("alpn") == chosen


@given(
    texts=st.lists(st.binary(max_size=40_000), max_size=4),
    pieces=st.integers(1, 5_000),
    strict=st.booleans(),
)
@settings(
    max_examples=30, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
def test_bytes_arrive_whole_however_they_are_cut(
    certificates: ServerCertificates,
    trusting: ssl.SSLContext,
    texts: list[bytes],
    pieces: int,
    strict: bool,
) -> None:
    scene = Harness(certificates, trusting, strict=strict)
    assert scene.client.handshake(pieces)
    for text in texts:
        scene.client.say(text, pieces)
        scene.connection.write(text)

    assert scene.above.heard == b"".join(texts)
    assert scene.client.hear() == b"".join(texts)


def test_data_that_arrives_with_the_end_of_the_handshake_is_delivered(scene: Harness) -> None:
    client = scene.client
    while not client._step():
        client.give(client.outgoing.read())
        client.incoming.write(scene.socket.take())
    client.say(b"at once")  # in the same bytes as the last of the handshake

    assert scene.above.heard == b"at once"


def test_deferred_handshake_reads_no_more(scene: Harness) -> None:
    line: list[Callable[[], None]] = []
    scene.scheduler.line = line
    scene.client._step()
    scene.client.give(scene.client.outgoing.read())

    assert (scene.socket.reading, scene.socket.sent, len(line)) == (False, b"", 1)

    scene.scheduler.line = None
    line[0]()
    scene.client.incoming.write(scene.socket.take())

    assert scene.socket.reading
    assert scene.client.handshake()


def test_protocol_error_ends_a_connection_whose_handshake_was_deferred(scene: Harness) -> None:
    client = scene.client
    line: list[Callable[[], None]] = []
    while not client._step():
        client.give(client.outgoing.read())
        client.incoming.write(scene.socket.take())
    scene.scheduler.line = line
    client.say(b"a request")

    def fail(data: bytes) -> None:
        raise ZeroDivisionError

    scene.above.data_received = fail  # type: ignore[method-assign]
    with pytest.raises(ZeroDivisionError):
        line[0]()

    # The event loop would close the socket, but is not involved here.
    assert scene.socket.aborted


@pytest.mark.parametrize(
    ("said", "cause"),
    [
        (b"GET /version HTTP/1.1\r\nhost: x\r\n\r\n", NOT_TLS),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", NOT_TLS),
        (b"\x00" * 64, NOT_TLS),
        (b"\xff" * 64, NOT_TLS),
        (b"\x16\x03\x01\x40\x00" + bytes(0x4000), NOT_TLS),
        (b"", CUT_OFF),
        (b"\x16\x03\x01", CUT_OFF),
    ],
)
def test_client_that_speaks_no_tls_is_disconnected(scene: Harness, said: bytes, cause: str) -> None:
    scene.connection.data_received(said)
    closed = scene.socket.closed
    scene.connection.connection_lost(None)

    assert closed is (cause == NOT_TLS)
    assert scene.scheduler.causes == [cause]
    assert scene.above.calls == ["made", "lost"]
    assert scene.above.heard == b""


def test_silent_client_is_cut_off(scene: Harness) -> None:
    scene.connection.expire()
    scene.connection.connection_lost(None)

    assert scene.socket.aborted
    assert scene.scheduler.causes == [TIMED_OUT]


def test_abort_by_the_server_is_no_failed_handshake(scene: Harness) -> None:
    scene.connection.abort()
    scene.connection.connection_lost(None)

    assert scene.scheduler.causes == []


def test_client_without_a_certificate_is_refused_where_one_is_required(
    certificates: ServerCertificates,
) -> None:
    context = client_context(certificates.client_files(shown=False))
    scene = Harness(certificates, context, strict=True)
    scene.client.handshake()

    assert (scene.scheduler.causes, scene.socket.closed) == ([NO_CERTIFICATE], True)


def test_client_of_another_authority_is_refused(
    certificates: ServerCertificates, tmp_path: Path
) -> None:
    other = ServerCertificates(tmp_path / "other")
    files = ClientFiles(
        cacert=str(certificates.ca), cert=str(other.client_cert), key=str(other.client_key)
    )
    scene = Harness(certificates, client_context(files), strict=True)
    scene.client.handshake()

    assert (scene.scheduler.causes, scene.socket.closed) == ([BAD_CERTIFICATE], True)


def test_server_certificate_is_no_client_certificate(certificates: ServerCertificates) -> None:
    files = ClientFiles(
        cacert=str(certificates.ca), cert=str(certificates.cert), key=str(certificates.key)
    )
    scene = Harness(certificates, client_context(files), strict=True)
    scene.client.handshake()

    assert scene.scheduler.causes == [BAD_CERTIFICATE]


def test_client_that_does_not_trust_us_says_so(
    certificates: ServerCertificates, tmp_path: Path
) -> None:
    context = client_context(ServerCertificates(tmp_path / "other").client_files())
    scene = Harness(certificates, context)
    scene.client.handshake()

    assert scene.client.reasons == ["CERTIFICATE_VERIFY_FAILED"]
    assert scene.scheduler.causes == [SERVER_REFUSED]


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion:DeprecationWarning")
def test_client_of_an_older_tls_is_refused(certificates: ServerCertificates) -> None:
    context = client_context(certificates.client_files())
    context.minimum_version = ssl.TLSVersion.TLSv1
    context.maximum_version = ssl.TLSVersion.TLSv1_1
    context.set_ciphers("ALL:@SECLEVEL=0")
    scene = Harness(certificates, context)
    scene.client.handshake()

    assert (scene.scheduler.causes, scene.scheduler.done) == ([NO_AGREEMENT], 0)


# Afterwards.


def test_close_notify_is_answered_by_closing(scene: Harness) -> None:
    scene.client.handshake()
    with pytest.raises(ssl.SSLWantReadError):
        scene.client.tls.unwrap()
    scene.client.give(scene.client.outgoing.read())

    assert (scene.above.calls, scene.socket.closed) == (["made", "eof"], True)


def test_client_that_sent_close_notify_still_gets_its_answer(scene: Harness) -> None:
    scene.client.handshake()
    scene.client.hear()
    scene.above.stays = True
    with pytest.raises(ssl.SSLWantReadError):
        scene.client.tls.unwrap()
    scene.client.give(scene.client.outgoing.read())
    stays = scene.connection.eof_received()
    scene.connection.write(b"late")
    scene.connection.close()

    assert stays
    assert scene.above.calls == ["made", "eof"]
    assert b"late" not in scene.socket.sent
    assert len(scene.socket.sent) > len(b"late")


def test_end_without_close_notify_ends_the_connection(scene: Harness) -> None:
    scene.client.handshake()

    assert not scene.connection.eof_received()
    assert scene.above.calls == ["made"]


def test_close_sends_close_notify_after_what_was_written(scene: Harness) -> None:
    scene.client.handshake()
    scene.connection.write(b"last words")
    scene.connection.close()
    scene.connection.write(b"too late")

    assert scene.client.hear() == b"last words"
    assert scene.client.close_notified
    assert scene.socket.closed


@pytest.mark.parametrize("position", [0, 5, 20, -1])
def test_record_that_was_tampered_with_ends_the_connection(scene: Harness, position: int) -> None:
    scene.client.handshake()
    scene.client.tls.write(b"a request")
    sealed = bytearray(scene.client.outgoing.read())
    sealed[position] ^= 0xFF
    scene.connection.data_received(bytes(sealed))

    assert scene.above.heard == b""
    assert scene.socket.closed
    assert scene.scheduler.causes == []  # the handshake was well


# Back pressure.


def test_nothing_is_read_while_nothing_can_be_written(scene: Harness) -> None:
    scene.client.handshake()
    scene.connection.pause_writing()
    paused = not scene.socket.reading
    scene.connection.resume_reading()  # the protocol wants to read, but the socket is full
    still = not scene.socket.reading
    scene.connection.resume_writing()

    assert (paused, still, scene.socket.reading) == (True, True, True)
    assert scene.above.calls == ["made", "pause", "resume"]


def test_protocol_may_stop_the_reading(scene: Harness) -> None:
    scene.client.handshake()
    scene.connection.pause_reading()
    scene.connection.pause_reading()
    paused = not scene.socket.reading
    scene.connection.resume_reading()

    assert (paused, scene.socket.reading) == (True, True)


def test_limits_are_those_of_the_socket(scene: Harness) -> None:
    scene.connection.set_write_buffer_limits(high=8 << 20)

    assert scene.socket.limits == (8 << 20, None)


def test_large_write_leaves_no_large_buffer(scene: Harness) -> None:
    scene.client.handshake()
    text = bytes(5 << 20)
    scene.connection.write(text)

    # All of it waits in the socket's buffer, where it counts; nothing is left in between.
    assert scene.connection._outgoing.pending == 0
    assert scene.client.hear() == text
