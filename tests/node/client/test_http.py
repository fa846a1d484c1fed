"""The blocking HTTP request, with small servers on real sockets."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Thread

import pytest

from conclave.node.client.connection import ClientError
from conclave.node.client.http import http_get
from tests.support.certificates import ServerCertificates

PAGE = b"HTTP/1.1 503 No\r\nContent-Length: 9\r\n\r\nno leader"


@contextmanager
def answering(answer: bytes, tls: ssl.SSLContext | None = None) -> Iterator[int]:
    """Serve one request. As etcd, answer nothing in HTTP/1.1 after a handshake for HTTP/2."""

    def serve() -> None:
        client, _ = listener.accept()
        with tls.wrap_socket(client, server_side=True) if tls else client as client:
            client.recv(4096)
            if not tls or client.selected_alpn_protocol() != "h2":
                client.sendall(answer)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        Thread(target=serve, daemon=True).start()
        yield listener.getsockname()[1]


def test_page_has_its_status_and_is_cut() -> None:
    with answering(PAGE) as port:
        assert http_get(f"127.0.0.1:{port}", "/health", None, 30, bytes_max=2) == (503, b"no")


def test_answer_that_is_not_http_is_an_error_of_the_client() -> None:
    with answering(b"hello\r\n\r\n") as port, pytest.raises(ClientError, match="hello"):
        http_get(f"127.0.0.1:{port}", "/health", None, 30)


def test_tls_server_that_prefers_http2_answers(tmp_path: Path) -> None:
    certificates = ServerCertificates(tmp_path / "tls")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*certificates.server("own", ["127.0.0.1"]))
    context.set_alpn_protocols(["h2", "http/1.1"])

    with answering(PAGE, context) as port:
        page = http_get(f"https://127.0.0.1:{port}", "/", certificates.client_files(), 30)

    assert page == (503, b"no leader")
