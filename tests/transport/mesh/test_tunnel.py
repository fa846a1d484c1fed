"""The tunnel between plain sockets: the bytes that it carries, and the peers that it admits."""

from __future__ import annotations

import os
import select
import shutil
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.json import decode
from msgspec.structs import replace

from conclave.transport.mesh.tunnel.__main__ import (
    HANDSHAKES_MAX,
    LOG_LINES_MAX,
    LOG_SECONDS,
    MemberLog,
)
from conclave.transport.mesh.tunnel.hidden_socket import hidden_socket, path_of
from conclave.transport.mesh.tunnel.process import DESTINATIONS_MAX, Tunnel
from conclave.transport.tls.names import names_address
from conclave.transport.tls.peer_files import PeerFiles
from tests.support.certificates import ServerCertificates
from tests.support.polling import until

DEADLINE_S = 60.0


class Member:
    """A tunnel with a port, and plain sockets in place of ZeroMQ."""

    def __init__(self, files: PeerFiles, stack: ExitStack, directory: Path) -> None:
        self._stack = stack
        self._errors: list[str] = []
        self.tunnel = stack.enter_context(closing(Tunnel(files, str(directory), self._log)))
        port = socket.create_server(("127.0.0.1", 0))
        self.port = port.getsockname()
        self.inner = stack.enter_context(self.tunnel.serve(port, only_this_host=True))
        self.inner.settimeout(DEADLINE_S)

    def _log(self, level: str, message: str, facts: Any) -> None:
        self._errors.append(facts.get("error", ""))

    def wait_for_error(self, text: str) -> None:
        def is_logged() -> bool:
            self.tunnel.read_log()
            return any(text in error for error in self._errors)

        until(is_logged, text, DEADLINE_S)

    def dial(self, other: Member, name: str = "localhost") -> socket.socket:
        near = self._stack.enter_context(socket.socket(socket.AF_UNIX))
        near.connect(self.tunnel.path_to(f"tls:{name}@127.0.0.1:{other.port[1]}"))
        near.settimeout(DEADLINE_S)
        return near

    def link(self, other: Member) -> tuple[socket.socket, socket.socket]:
        """Return both ends of a connection that has carried a byte."""
        near = self.dial(other)
        near.sendall(b"?")
        far = self._stack.enter_context(other.inner.accept()[0])
        far.settimeout(DEADLINE_S)
        assert far.recv(1) == b"?"
        return near, far

    def assert_refused(self, other: Member, name: str = "localhost") -> None:
        assert self.dial(other, name).recv(1) == b""
        assert not other.has_connection

    @property
    def has_connection(self) -> bool:
        return bool(select.select([self.inner], [], [], 0)[0])


class Site:
    """An authority, and members whose certificates it signs."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.stack, self.directory = stack, directory
        self.authority = ServerCertificates(directory / "pki")
        self.files = self.authority.peer("member")

    def member(self, files: PeerFiles | None = None, **server: Any) -> Member:
        files = files or self.files
        files = replace(files, server=replace(files.server, **server))
        return Member(files, self.stack, self.directory)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(stack, tmp_path)


@pytest.mark.slow
def test_full_link_holds_back_its_sender_but_not_another_link(site: Site) -> None:
    one, two = site.member(), site.member()
    (bulk, slow_reader), (control, reader) = one.link(two), one.link(two)
    data, sent = os.urandom(64 << 20), 0
    while select.select([], [bulk], [], 0.2)[1]:
        sent += bulk.send(data[sent : sent + (1 << 16)])
        assert sent < len(data)

    reader.sendall(b"heartbeat")
    assert control.recv(100) == b"heartbeat"

    with slow_reader.makefile("rb") as stream:
        is_complete = stream.read(sent) == data[:sent]
    assert is_complete


@pytest.mark.slow
def test_link_ends_with_the_peers_tunnel(site: Site) -> None:
    one, two = site.member(), site.member()
    near, _ = one.link(two)

    two.tunnel.close()

    assert near.recv(1) == b""


@pytest.mark.slow
def test_client_without_a_certificate_gets_no_byte(site: Site) -> None:
    member = site.member()
    context = ssl.create_default_context(cafile=site.authority.ca)
    plain = socket.create_connection(member.port, DEADLINE_S)

    with context.wrap_socket(plain, server_hostname="localhost") as client:
        client.sendall(b"\x01frame")
        with pytest.raises(OSError):  # noqa: PT011
            client.recv(1)

    member.wait_for_error("peer did not return a certificate")
    assert not member.has_connection


def allowing(files: PeerFiles, *names: str) -> PeerFiles:
    return replace(files, server=replace(files.server, allowed_common_names=names))


@pytest.mark.long
def test_common_name_must_be_allowed_in_both_directions(site: Site) -> None:
    strict = site.member(allowing(site.files, "first", "member"))
    other = site.member(site.authority.peer("other"))

    other.assert_refused(strict)
    strict.assert_refused(other)

    strict.wait_for_error("client certificate authentication failed: common name 'other'")
    other.wait_for_error("remote error: tls: bad certificate")
    site.member().link(strict)


@pytest.mark.long
def test_host_name_must_be_allowed(site: Site) -> None:
    strict = site.member(allowed_hostnames=("a.example",))

    site.member().assert_refused(strict)
    site.member(site.authority.peer("a", ["a.example", "127.0.0.1"])).link(strict)


@pytest.mark.long
def test_dialer_checks_the_servers_name(site: Site) -> None:
    one = site.member()

    one.assert_refused(site.member(), "other.example")

    one.wait_for_error("Hostname mismatch")


@pytest.mark.long
def test_certificate_must_name_the_dialers_address_unless_that_is_skipped(site: Site) -> None:
    moved, strict = site.member(site.authority.peer("moved", ["203.0.113.1"])), site.member()

    moved.assert_refused(strict)

    strict.wait_for_error('"127.0.0.1" does not match')
    moved.link(site.member(replace(site.files, skip_client_san_verification=True)))


@pytest.mark.long
def test_dialer_presents_its_separate_certificate(site: Site) -> None:
    server_only = site.authority.server_files(client_cert_auth=True)
    cert, key = map(str, site.authority.client("dialer", "dialer"))
    listener = site.member()

    site.member(PeerFiles(server=server_only)).assert_refused(listener)
    separate = PeerFiles(server=server_only, client_cert_file=cert, client_key_file=key)
    site.member(separate).link(listener)


@pytest.mark.long
@pytest.mark.parametrize(
    "setting",
    [{"version_min": "TLS1.3"}, {"ciphers": ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",)}],
)
def test_versions_and_suites_apply_in_both_directions(site: Site, setting: dict[str, Any]) -> None:
    old = {"version_max": "TLS1.2", "ciphers": ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",)}
    one, two = site.member(None, **old), site.member(None, **setting)

    one.assert_refused(two)
    two.assert_refused(one)
    one.link(site.member())


@pytest.mark.long
def test_new_revocation_applies_to_the_next_connection(site: Site) -> None:
    files, crl = site.authority.peer("lost"), site.directory / "crl"
    signer, now = site.authority.authority, datetime.now(UTC)
    empty = x509.CertificateRevocationListBuilder(
        signer.certificate.subject, now, now + timedelta(days=1)
    )
    crl.write_bytes(empty.sign(signer.key, SHA256()).public_bytes(Encoding.DER))
    lost, listener = site.member(files), site.member(crl_file=str(crl))
    lost.link(listener)

    serial = x509.load_pem_x509_certificate(Path(files.server.cert_file).read_bytes()).serial_number
    revoked = empty.add_revoked_certificate(x509.RevokedCertificateBuilder(serial, now).build())
    crl.write_bytes(revoked.sign(signer.key, SHA256()).public_bytes(Encoding.DER))

    lost.assert_refused(listener)
    listener.wait_for_error("is revoked")


@pytest.mark.long
def test_replaced_certificate_is_used_once_it_is_complete(site: Site) -> None:
    former, renewed = site.authority.peer("former"), site.authority.peer("renewed").server
    one, lenient = site.member(former), site.member()
    strict = site.member(allowing(site.files, "renewed"))
    one.assert_refused(strict)

    shutil.copy(renewed.cert_file, former.server.cert_file)
    one.link(lenient)
    one.wait_for_error("does not match certificate")
    shutil.copy(renewed.key_file, former.server.key_file)

    one.link(strict)


@pytest.mark.long
def test_peer_of_a_new_authority_gets_in_once_the_bundle_has_it(site: Site) -> None:
    new = ServerCertificates(site.directory / "new")
    bundle = site.authority.ca.read_bytes() + new.ca.read_bytes()
    new.ca.write_bytes(bundle)
    old_member, new_member = site.member(), site.member(new.peer("renewed"))
    new_member.assert_refused(old_member)

    site.authority.ca.write_bytes(bundle)

    new_member.link(old_member)
    old_member.link(new_member)


@pytest.mark.long
def test_silent_connections_do_not_lock_out_a_peer(site: Site) -> None:
    member = site.member()
    silent = [
        site.stack.enter_context(socket.create_connection(member.port, DEADLINE_S))
        for _ in range(HANDSHAKES_MAX + 1)
    ]

    site.member().link(member)

    assert silent[0].recv(1) == b""
    assert silent[-1].recv(1) == b""
    member.wait_for_error("handshake timed out")


@pytest.mark.long
def test_destinations_are_bounded(site: Site) -> None:
    one, two = site.member(), site.member()
    one.tunnel.wait_until_started()
    before = len(os.listdir("/proc/self/fd"))

    for number in range(2 * DESTINATIONS_MAX):
        with suppress(BlockingIOError):
            one.tunnel.path_to(f"tls:name{number}@127.0.0.1:{two.port[1]}")

    assert len(os.listdir("/proc/self/fd")) <= before + DESTINATIONS_MAX
    until(lambda: select.select([], [one.tunnel], [], 0)[1])
    one.link(two)


def test_hidden_socket_has_no_name_in_its_directory(tmp_path: Path) -> None:
    deep = tmp_path / ("x" * 200)
    deep.mkdir()

    listener, file = hidden_socket([str(tmp_path / "missing"), str(deep)])

    with listener, socket.socket(socket.AF_UNIX) as client:
        client.connect(path_of(file))
        os.close(file)
    assert not os.listdir(deep)


def test_warnings_have_a_bounded_rate() -> None:
    near, far = socket.socketpair(type=socket.SOCK_SEQPACKET)
    now = [0.0]
    with near, far:
        log = MemberLog(near, lambda: now[0])
        for error in range(100):
            log.warn("rejected", {}, str(error // 2))
        now[0] = LOG_SECONDS
        log.warn("rejected", {}, "later")
        near.close()

        facts = [decode(line)["facts"] for line in iter(lambda: far.recv(4096), b"")]

    assert len(facts) == LOG_LINES_MAX + 1
    assert len(facts) + sum(each.get("suppressed", 0) for each in facts) == 101


@pytest.mark.parametrize(
    ("names", "admitted"),
    [
        ((), True),
        ((("IP Address", "127.0.0.1"),), True),
        ((("IP Address", "203.0.113.1"),), False),
        ((("IP Address", "203.0.113.1"), ("DNS", "localhost")), True),
        ((("DNS", "*.example"),), False),
    ],
)
def test_certificate_names_an_address_as_in_etcd(names: object, admitted: bool) -> None:
    assert names_address({"subjectAltName": names}, "127.0.0.1") is admitted
