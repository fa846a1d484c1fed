"""The first HTTP client is served although the HTTP modules are loaded only then."""

from __future__ import annotations

import base64
import json
import socket
import ssl
import sys
from collections.abc import Iterator
from contextlib import closing, suppress

import pytest

from tests.support.api_member import ApiMember, ServedMember
from tests.support.certificates import ServerCertificates

VERSION = b"GET /version HTTP/1.1\r\nhost: x\r\n\r\n"
PATIENCE_S = 20.0


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> ServerCertificates:
    """Certificates that a test's client trusts."""
    return ServerCertificates(tmp_path_factory.mktemp("certificates") / "p")


@pytest.fixture
def secure(certificates: ServerCertificates) -> Iterator[ServedMember]:
    """A member with TLS and no clients yet."""
    with ServedMember(ApiMember(), tls=certificates.server_files()) as served:
        yield served


def connect(served: ServedMember) -> socket.socket:
    """A client without TLS."""
    return socket.create_connection(("127.0.0.1", served.port), PATIENCE_S)


def context(certificates: ServerCertificates) -> ssl.SSLContext:
    """The TLS context of a client that trusts these certificates."""
    made = ssl.create_default_context(cafile=str(certificates.ca))
    made.check_hostname = False
    return made


def put(key: bytes, value: bytes) -> bytes:
    """A put through the JSON gateway."""
    body = json.dumps(
        {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}
    ).encode()
    head = b"POST /v3/kv/put HTTP/1.1\r\nhost: x\r\ncontent-length: %d\r\n\r\n"
    return head % len(body) + body


def answers(client: socket.socket, count: int) -> bytes:
    """Read until this many requests are answered."""
    content = b""
    while content.count(b"HTTP/1.1 ") < count:
        more = client.recv(65_536)
        assert more, content
        content += more
    return content


def test_large_first_burst_is_executed_once(
    secure: ServedMember, certificates: ServerCertificates
) -> None:
    """TLS delivers the request in slices, even while reading is paused."""
    with closing(context(certificates).wrap_socket(connect(secure))) as client:
        client.sendall(put(b"a", b"1") + put(b"large", bytes(150_000)))
        content = answers(client, 2)

    assert content.count(b"HTTP/1.1 200") == 2
    assert secure.call(lambda: secure.member.machine.revision) == 3


def test_client_that_closes_at_once_is_answered(
    secure: ServedMember, certificates: ServerCertificates
) -> None:
    received, sent = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context(certificates).wrap_bio(received, sent)
    with closing(connect(secure)) as client:
        while True:
            try:
                tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                client.sendall(sent.read())
                received.write(client.recv(65_536))
        tls.write(VERSION)
        with suppress(ssl.SSLWantReadError):
            tls.unwrap()
        client.sendall(sent.read())
        while more := client.recv(65_536):
            received.write(more)

    assert tls.read(65_536).startswith(b"HTTP/1.1 200")


def test_load_that_fails_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """A package that is being replaced under a running member, for instance."""
    monkeypatch.setitem(sys.modules, "conclave.node.api.http", None)
    with ServedMember(ApiMember()) as served:
        with closing(connect(served)) as client:
            client.sendall(VERSION)
            with suppress(ConnectionResetError):
                assert client.recv(1) == b""
        monkeypatch.delitem(sys.modules, "conclave.node.api.http")

        with closing(connect(served)) as client:
            client.sendall(VERSION)
            assert answers(client, 1).startswith(b"HTTP/1.1 200")


def test_clients_that_disconnect_during_the_load_are_forgotten(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with ServedMember(ApiMember()) as served:
        with closing(connect(served)) as first, closing(connect(served)) as second:
            for client in (first, second):
                client.sendall(VERSION)
            first.close()
            answers(second, 1)

        served.wait(lambda: not served.client_port.connections)
