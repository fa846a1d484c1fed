"""TLS on a member's client port, with real clients: grpcio, etcdctl, curl and openssl."""

from __future__ import annotations

import http.client
import json
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from conclave.node.api.call import Call
from conclave.node.api.server import ListeningSocket
from conclave.node.config import Limits
from conclave.node.proto import rpc
from conclave.transport.grpc import ClientEvent, MessageReceived
from conclave.transport.http2.limits import Limits as Http2Limits
from conclave.transport.tls.connection import BAD_CERTIFICATE, NO_CERTIFICATE, NOT_TLS
from conclave.transport.tls.context import client_context
from tests.support.api_client import ApiClient, Failed
from tests.support.api_member import ApiMember, ServedMember
from tests.support.auth_client import enable, make_users
from tests.support.certificates import ServerCertificates
from tests.support.etcdctl import Etcdctl
from tests.support.raw_client import RawClient

RANGE = "/etcdserverpb.KV/Range"
READ = rpc.RangeRequest(key=b"k", serializable=True).SerializeToString()
WATCH = "/etcdserverpb.Watch/Watch"
UNAVAILABLE = 14


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> ServerCertificates:
    return ServerCertificates(tmp_path_factory.mktemp("certificates") / "p")


@pytest.fixture
def tls_member(certificates: ServerCertificates) -> Iterator[ServedMember]:
    """A member with a certificate that requires none from its clients."""
    with ServedMember(ApiMember(), tls=certificates.server_files()) as served:
        yield served


@pytest.fixture
def mtls_member(certificates: ServerCertificates) -> Iterator[ServedMember]:
    """A member that requires client certificates."""
    with ServedMember(ApiMember(), tls=certificates.server_files(client_cert_auth=True)) as served:
        yield served


def curl(
    certificates: ServerCertificates, served: ServedMember, path: str, *options: str
) -> tuple[str, str]:
    """Run curl, which must succeed. Returns the body and the HTTP version."""
    if shutil.which("curl") is None:
        pytest.skip("curl is not installed")
    command = ["curl", "-sS", "--cacert", str(certificates.ca), "-w", "\n%{http_version}"]
    url = f"https://127.0.0.1:{served.port}{path}"
    done = subprocess.run([*command, *options, url], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    body, _, version = done.stdout.rpartition("\n")
    return body, version


def refusal_counts(served: ServedMember) -> dict[str, int]:
    """The number of refused clients by cause."""
    return served.call(lambda: dict(served.client_port.refusals.causes))


def read_until_closed(connection: socket.socket) -> bytes:
    """All bytes that the server sends before it closes or resets the connection."""
    data = b""
    try:
        while piece := connection.recv(4096):
            data += piece
    except ConnectionResetError:
        pass
    return data


# Real clients.


def test_grpcio_calls_and_watches(
    tls_member: ServedMember, certificates: ServerCertificates
) -> None:
    tls = certificates.client_files(shown=False)
    with ApiClient(f"localhost:{tls_member.port}", tls) as client:
        client.put(b"k", bytes(1_000_000))
        found = client.get(b"k")

    assert found.kvs[0].value == bytes(1_000_000)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest.mark.parametrize("trusted", ["ca", "cert"])
def test_etcdctl_puts_and_gets(
    mtls_member: ServedMember, certificates: ServerCertificates, host: str, trusted: str
) -> None:
    shown = certificates.client_files()
    etcdctl = Etcdctl([f"https://{host}:{mtls_member.port}"])
    cacert = str(getattr(certificates, trusted))  # the server's own certificate is enough
    options = ["--cacert", cacert, "--cert", shown.cert, "--key", shown.key]

    assert etcdctl.done(*options, "put", "k", "v") == "OK\n"
    assert etcdctl.done(*options, "get", "k") == "k\nv\n"


@pytest.mark.parametrize("options", [[], ["--http1.1"], ["--http2"]])
def test_curl_gets_http_1_1_with_any_version_option(
    tls_member: ServedMember, certificates: ServerCertificates, options: list[str]
) -> None:
    body, version = curl(certificates, tls_member, "/version", *options)

    assert json.loads(body)["etcdserver"]
    assert version == "1.1"


def test_http_2_carries_grpc_only(
    tls_member: ServedMember, certificates: ServerCertificates
) -> None:
    options = ("--http2-prior-knowledge", "--no-alpn", "-o", "/dev/null")
    status, version = curl(
        certificates, tls_member, "/version", *options, "-w", "%{http_code}\n%{http_version}"
    )

    assert (status, version) == ("415", "2")


def test_gateway_is_served(tls_member: ServedMember, certificates: ServerCertificates) -> None:
    body, _ = curl(
        certificates, tls_member, "/v3/kv/put", "--http1.1", "-d", '{"key":"aw==","value":"dg=="}'
    )

    assert json.loads(body)["header"]["revision"] == "2"


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl is not installed")
def test_renegotiation_is_refused(
    tls_member: ServedMember, certificates: ServerCertificates
) -> None:
    command = ["openssl", "s_client", "-tls1_2", "-CAfile", str(certificates.ca)]
    done = subprocess.run(
        [*command, "-connect", f"127.0.0.1:{tls_member.port}"],
        input="R\nR\n",
        capture_output=True,
        text=True,
        timeout=30,
    )

    assert "Secure Renegotiation IS supported" in done.stdout  # so the refusal is ours
    assert "no renegotiation" in done.stderr


# Admission of clients.


def test_client_without_certificate_is_refused(
    mtls_member: ServedMember, certificates: ServerCertificates
) -> None:
    with ApiClient(
        f"localhost:{mtls_member.port}", certificates.client_files(shown=False)
    ) as client:
        answer = client.raw(RANGE, READ)

    assert isinstance(answer, Failed)
    assert answer.code == UNAVAILABLE
    assert set(refusal_counts(mtls_member)) == {NO_CERTIFICATE}
    event, facts = mtls_member.said[0]
    assert (event, facts["cause"]) == ("client.refused", repr(NO_CERTIFICATE))


def test_expired_client_certificate_is_refused(
    mtls_member: ServedMember, certificates: ServerCertificates, tmp_path: Path
) -> None:
    old = ServerCertificates(tmp_path / "old", expired=True).client_files()
    context = client_context(certificates.client_files(shown=False))
    context.load_cert_chain(old.cert, old.key)
    # With TLS 1.3 the client is done before the server has seen its certificate.
    with RawClient(mtls_member.port, tls=context) as client, pytest.raises(ssl.SSLError):
        client.wait(bool)

    assert refusal_counts(mtls_member) == {BAD_CERTIFICATE: 1}


@pytest.mark.parametrize("data", [b"GET / HTTP/1.1\r\nhost: x\r\n\r\n", b"PRI * HTTP/2.0\r\n\r\n"])
def test_plain_text_is_closed_and_counted(tls_member: ServedMember, data: bytes) -> None:
    with socket.create_connection(("127.0.0.1", tls_member.port), timeout=10) as connection:
        connection.sendall(data)

        assert b"HTTP" not in read_until_closed(connection)
    assert refusal_counts(tls_member) == {NOT_TLS: 1}
    tls_member.wait(lambda: tls_member.client_port.connections == 0)


def test_tls_on_a_plain_port_is_closed_and_counted(
    served: ServedMember, certificates: ServerCertificates
) -> None:
    with pytest.raises((ssl.SSLError, ConnectionError)):
        RawClient(served.port, tls=client_context(certificates.client_files()))

    assert refusal_counts(served) == {"tls in plain text": 1}
    served.wait(lambda: served.client_port.connections == 0)


def test_handshakes_count_as_connections(certificates: ServerCertificates) -> None:
    member = ApiMember(Limits(connections_max=1))
    with (
        ServedMember(member, tls=certificates.server_files()) as served,
        socket.create_connection(("127.0.0.1", served.port), timeout=10) as first,
    ):
        served.wait(lambda: served.client_port.connections == 1)
        with socket.create_connection(("127.0.0.1", served.port), timeout=10) as other:
            assert read_until_closed(other) == b""
        first.close()
        served.wait(lambda: served.client_port.connections == 0)
        with RawClient(served.port, tls=client_context(certificates.client_files())) as client:
            client.unary(RANGE, READ)
            client.wait(bool)

        assert served.call(lambda: served.client_port.refused) == 1


# The client's identity.


@pytest.mark.parametrize(
    ("protocol", "required", "name"),
    [("grpc", True, "alice"), ("grpc", False, ""), ("gateway", True, "")],
)
def test_common_name_reaches_a_call(
    certificates: ServerCertificates, protocol: str, required: bool, name: str
) -> None:
    files = certificates.server_files(client_cert_auth=required)
    with ServedMember(ApiMember(), tls=files) as served:
        unary = served.client_port.services.unary
        method, handler = unary[RANGE]
        found: list[str] = []

        def recording_handler(call: Call, message: bytes) -> None:
            found.append(call.connection.common_name)
            handler(call, message)

        unary[RANGE] = (method, recording_handler)
        if protocol == "grpc":
            with ApiClient(f"localhost:{served.port}", certificates.client_files()) as client:
                client.get(b"k")
        else:
            tls = client_context(certificates.client_files())
            tls.set_alpn_protocols(["http/1.1"])
            connection = http.client.HTTPSConnection("127.0.0.1", served.port, context=tls)
            with closing(connection):
                connection.request("POST", "/v3/kv/range", '{"key":"aw=="}')
                assert connection.getresponse().status == 200

    assert found == [name]


def test_resumed_session_keeps_the_common_name(certificates: ServerCertificates) -> None:
    files = certificates.server_files(client_cert_auth=True)
    context = client_context(certificates.client_files())
    with ServedMember(ApiMember(), tls=files) as served:
        unary = served.client_port.services.unary
        method, handler = unary[RANGE]
        found: list[tuple[str, bool]] = []

        def recording_handler(call: Call, message: bytes) -> None:
            found.append((call.connection.common_name, bool(resumed)))
            handler(call, message)

        unary[RANGE] = (method, recording_handler)
        resumed = None
        for _ in range(2):
            plain = socket.create_connection(("127.0.0.1", served.port), timeout=10)
            over = context.wrap_socket(plain, server_hostname="127.0.0.1", session=resumed)
            with RawClient(served.port, over=over) as client:
                client.unary(RANGE, READ)
                client.wait(bool)
                assert over.session_reused is (resumed is not None)
                resumed = over.session

    assert found == [("alice", False), ("alice", True)]


# Back pressure.


def event_revisions(events: list[ClientEvent]) -> list[int]:
    """The revisions of the events that a watch delivered."""
    answers = [event.message for event in events if isinstance(event, MessageReceived)]
    responses = [rpc.WatchResponse.FromString(answer) for answer in answers]
    return [event.kv.mod_revision for response in responses for event in response.events]


def test_watch_of_a_client_that_does_not_read_is_paused(certificates: ServerCertificates) -> None:
    wide = Http2Limits(stream_window_bytes=1 << 30, connection_window_bytes=1 << 30)
    member = ApiMember(Limits(watch_backlog_bytes_max=1 << 20))
    tls = client_context(certificates.client_files())
    with (
        ServedMember(member, tls=certificates.server_files()) as served,
        RawClient(served.port, wide, receive_buffer=65_536, tls=tls) as slow,
        ApiClient(f"localhost:{served.port}", certificates.client_files()) as writer,
    ):
        create = rpc.WatchCreateRequest(key=b"k", start_revision=1)
        asked = rpc.WatchRequest(create_request=create).SerializeToString()
        slow.grpc.send(slow.grpc.start(WATCH), asked)
        slow.flush()
        served.wait(lambda: served.member.open_watches == 1)
        for _ in range(120):
            writer.put(b"k", bytes(100_000))
        served.wait(lambda: bool(served.member.paused))
        buffered = served.call(
            lambda: max(one.get_write_buffer_size() for one in served.client_port._transports)
        )
        events = slow.wait(lambda events: len(event_revisions(events)) == 120)

        assert event_revisions(events) == list(range(2, 122))
        # The bound, and what one flush may add to it; without backpressure it would be 12 MB.
        assert buffered < 4 << 20
        served.wait(lambda: not served.member.paused)


def test_gateway_refuses_a_common_name_once_auth_is_enabled(
    mtls_member: ServedMember, certificates: ServerCertificates
) -> None:
    def ask(path: str, body: str) -> tuple[int, str]:
        tls = client_context(certificates.client_files())
        tls.set_alpn_protocols(["http/1.1"])
        connection = http.client.HTTPSConnection("127.0.0.1", mtls_member.port, context=tls)
        with closing(connection):
            connection.request("POST" if body else "GET", path, body)
            response = connection.getresponse()
            return response.status, response.read().decode()

    assert ask("/v3/kv/range", '{"key":"aw=="}')[0] == 200

    with ApiClient(f"localhost:{mtls_member.port}", certificates.client_files()) as client:
        make_users(client)
        enable(client)

    status, text = ask("/v3/kv/range", '{"key":"aw=="}')
    assert status == 400
    assert text.startswith("CommonName of client sending a request against gateway")
    assert ask("/health", "")[0] == 200


# One port with and without TLS.


@pytest.fixture
def mixed_member(certificates: ServerCertificates) -> Iterator[ServedMember]:
    """A member that serves plain text, and TLS with client certificates, on one port."""
    shared = ListeningSocket(socket.create_server(("127.0.0.1", 0)), False, tls_optional=True)
    files = certificates.server_files(client_cert_auth=True)
    with ServedMember(ApiMember(), tls=files, sockets=[shared]) as served:
        yield served


def test_port_with_optional_tls_serves_both_kinds_of_clients(
    mixed_member: ServedMember, certificates: ServerCertificates
) -> None:
    address = f"localhost:{mixed_member.port}"

    with ApiClient(address) as plain, ApiClient(address, certificates.client_files()) as secure:
        plain.put(b"k", b"v")
        found = secure.get(b"k")
        connections = mixed_member.call(lambda: mixed_member.client_port.connections)

    assert (found.kvs[0].value, connections) == (b"v", 2)
    mixed_member.wait(lambda: not mixed_member.client_port.connections)


def test_port_with_optional_tls_checks_client_certificates(
    mixed_member: ServedMember, certificates: ServerCertificates
) -> None:
    context = ssl.create_default_context(cafile=certificates.ca)
    plain = socket.create_connection(("127.0.0.1", mixed_member.port))
    client = context.wrap_socket(plain, server_hostname="localhost")

    with client, pytest.raises(ssl.SSLError, match="certificate required"):
        client.recv(1)

    mixed_member.wait(lambda: not mixed_member.client_port.connections)
    assert refusal_counts(mixed_member) == {NO_CERTIFICATE: 1}
