"""A certificate that Go accepts works, or is refused at the start with the reason."""

from __future__ import annotations

import asyncio
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import uvloop
from cryptography import x509
from cryptography.hazmat.primitives import serialization as pem
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.x509.oid import ExtendedKeyUsageOID as Usage

from conclave.node.peers.host_names import look_up
from conclave.transport.tls.check import check_handshake, shake_hands
from conclave.transport.tls.context import BadCertificate, client_context, server_context
from conclave.transport.tls.files import ClientFiles, ServerFiles
from conclave.transport.tls.names import names_address
from conclave.transport.tls.peer import PeerContexts
from conclave.transport.tls.peer_files import PeerFiles
from conclave.transport.tls.usability import check_authorities, peer_problem

CA = x509.BasicConstraints(True, None)
ANY_USAGE = x509.ExtendedKeyUsage([Usage.ANY_EXTENDED_KEY_USAGE])
ONLY_ENCIPHERS = x509.KeyUsage(False, False, True, True, False, False, False, False, False)
NETSCAPE_SERVER = x509.UnrecognizedExtension(
    x509.ObjectIdentifier("2.16.840.1.113730.1.1"), b"\x03\x02\x06\x40"
)


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


class Issued:
    """A certificate with only the given extensions, in NAME.crt and NAME.key."""

    def __init__(
        self,
        name: str,
        by: Issued | None,
        *extensions: x509.ExtensionType,
        subject: str = "",
        key: Any = None,
        days: int = 1,
    ) -> None:
        self.key = key or ec.generate_private_key(ec.SECP256R1())
        self.subject = x509.Name.from_rfc4514_string(f"CN={subject or name}")
        self.path, self.key_path = f"{name}.crt", f"{name}.key"
        signer, end = by or self, datetime.now(UTC) + timedelta(days=days)
        builder = x509.CertificateBuilder(
            signer.subject, self.subject, self.key.public_key(), 7, end - timedelta(days=2), end
        )
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        self.pem = builder.sign(signer.key, SHA256()).public_bytes(pem.Encoding.PEM)
        Path(self.path).write_bytes(self.pem)
        form = pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.NoEncryption()
        Path(self.key_path).write_bytes(self.key.private_bytes(*form))

    def server(self, ca: str = "") -> ServerFiles:
        return ServerFiles(cert_file=self.path, key_file=self.key_path, trusted_ca_file=ca)

    def client(self, ca: str) -> ClientFiles:
        return ClientFiles(cacert=ca, cert=self.path, key=self.key_path)


def named(host: str) -> x509.SubjectAlternativeName:
    return x509.SubjectAlternativeName([x509.DNSName(host)])


def test_intermediate_authority_admits_its_clients_and_no_others() -> None:
    root = Issued("root", None, CA)
    ours, theirs = Issued("ours", root, CA), Issued("theirs", root, CA)
    member = Issued("member", ours, named("localhost"))
    server, sibling = member.server(ours.path), Issued("sibling", theirs)
    Path(sibling.path).write_bytes(sibling.pem + theirs.pem + root.pem)

    assert check_handshake(server, member.client(ours.path), "localhost").common_name == "member"
    assert peer_problem(PeerFiles(server=server)) is None
    for other in (sibling, Issued("uncle", root)):
        with pytest.raises(BadCertificate, match=f"{other.path} is rejected"):
            check_handshake(server, other.client(ours.path), "localhost")


NAMES = [
    ("*.etcd", "m1.etcd", True),
    ("*.etcd", "a.m1.etcd", False),
    ("m1.etcd", "M1.etcd.", True),
    ("m1.etcd.", "m1.etcd.", True),
    ("*.etcd", "m1.etcd.", True),
    ("*.my_app.local", "etcd_1.my_app.local", True),
    ("m1.etcd.", "m1.etcd", False),
    ("*.etcd", "etcd", False),
    ("*", "etcd", False),
    ("m*.etcd", "m1.etcd", False),
    ("m1.*", "m1.etcd", False),
    ("*.0.0.1", "127.0.0.1", False),
    ("127.0.0.1", "127.0.0.1", False),
]


def expecting(is_accepted: bool, error: type[Exception]) -> Any:
    return nullcontext() if is_accepted else pytest.raises(error, match="mismatch")


@pytest.mark.parametrize(("name", "host", "is_accepted"), NAMES)
def test_peer_matches_a_name_as_go_does(name: str, host: str, is_accepted: bool) -> None:
    ca = Issued("ca", None, CA)
    server = Issued("member", ca, named(name)).server(ca.path)
    contexts = PeerContexts(PeerFiles(server=server))

    with expecting(is_accepted, BadCertificate):
        shake_hands(contexts.accepting, contexts.dialing, server, ClientFiles(), host)


def by_socket(connection: socket.socket, context: ssl.SSLContext, host: str) -> None:
    context.wrap_socket(connection, server_hostname=host).close()


async def by_loop(connection: socket.socket, context: ssl.SSLContext, host: str) -> None:
    _, writer = await asyncio.open_connection(sock=connection, ssl=context, server_hostname=host)
    writer.transport.abort()


CLIENTS = {
    "socket": by_socket,
    "asyncio": lambda *arguments: asyncio.run(by_loop(*arguments)),
    "uvloop": lambda *arguments: uvloop.run(by_loop(*arguments)),
}


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize(("host", "is_accepted"), [("m1.etcd.", True), ("m1.other", False)])
def test_each_client_checks_the_name_and_sends_no_trailing_dot(
    client: str, host: str, is_accepted: bool
) -> None:
    member, sent = Issued("member", None, named("*.etcd")), []
    accepting = server_context(member.server())
    accepting.sni_callback = lambda _tls, name, _context: sent.append(name)
    near, far = socket.socketpair()

    with ThreadPoolExecutor(1) as thread, near, far:
        served = thread.submit(lambda: accepting.wrap_socket(far, server_side=True).close())
        with expecting(is_accepted, ssl.SSLCertVerificationError):
            CLIENTS[client](near, client_context(ClientFiles(cacert=member.path)), host)
        served.exception(timeout=60)

    assert sent == [host.removesuffix(".")]


def test_common_name_does_not_name_a_peer() -> None:
    server = Issued("localhost", None).server("localhost.crt")
    contexts = PeerContexts(PeerFiles(server=server))

    with pytest.raises(BadCertificate, match="mismatch"):
        shake_hands(contexts.accepting, contexts.dialing, server, ClientFiles(), "localhost")


def test_name_with_a_trailing_dot_is_found_in_the_hosts_file() -> None:
    assert look_up("localhost.") == "127.0.0.1"
    assert names_address({"subjectAltName": (("DNS", "localhost."),)}, "127.0.0.1")


def with_twin_authority() -> ServerFiles:
    old, new = (Issued(name, None, CA, subject="etcd-ca") for name in ("old", "new"))
    Path("both.crt").write_bytes(old.pem + new.pem)
    refused = (Issued("member", by).server("both.crt") for by in (old, new))
    return next(each for each in refused if peer_problem(PeerFiles(server=each)))


def member_with(*extensions: x509.ExtensionType, **options: Any) -> ServerFiles:
    return Issued("member", Issued("ca", None, CA), *extensions, **options).server("ca.crt")


def member_below(*extensions: x509.ExtensionType, **options: Any) -> ServerFiles:
    return Issued("member", Issued("ca", None, CA, *extensions, **options)).server("ca.crt")


def short_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, 1024)


UNUSABLE = {
    "key usage": (lambda: member_with(ONLY_ENCIPHERS), "digitalSignature"),
    "any usage": (lambda: member_with(ANY_USAGE), "serverAuth and clientAuth"),
    "Netscape": (lambda: member_with(NETSCAPE_SERVER), "nsCertType"),
    "subject of its CA": (lambda: member_with(subject="ca"), "subject of its CA"),
    "two CAs of one name": (with_twin_authority, "same subject"),
    "CA with any usage": (lambda: member_below(ANY_USAGE), "a CA needs"),
    "CA with a short key": (lambda: member_below(key=short_key()), "2048 bits"),
    "of another CA": (lambda: Issued("member", None, ANY_USAGE).server(), "serverAuth"),
}


@pytest.mark.parametrize("case", UNUSABLE)
def test_peer_certificate_that_only_go_accepts_has_a_remedy(case: str) -> None:
    issue, remedy = UNUSABLE[case]

    problem = peer_problem(PeerFiles(server=issue()))

    assert "OpenSSL does not accept member.crt" in problem.text
    assert remedy in problem.remedy


def test_expired_certificate_is_reported_but_may_be_renewed_while_the_member_runs() -> None:
    problem = peer_problem(PeerFiles(server=member_with(days=-1)))

    assert ("expired" in problem.text, problem.remedy) == (True, "")


def test_members_may_trust_only_each_other() -> None:
    problem = peer_problem(PeerFiles(server=Issued("one", None).server(Issued("two", None).path)))

    assert ("self-signed" in problem.text, problem.remedy) == (True, "")


def test_separate_certificate_for_dialing_is_the_one_that_needs_client_usage() -> None:
    ca = Issued("ca", None, CA)
    server = Issued("member", ca, NETSCAPE_SERVER).server(ca.path)
    dialer = Issued("dialer", ca, x509.ExtendedKeyUsage([Usage.CLIENT_AUTH]))
    files = PeerFiles(server=server, client_cert_file=dialer.path, client_key_file=dialer.key_path)

    assert peer_problem(files) is None


@pytest.mark.parametrize("flaw", ["short key", "any usage"])
def test_client_authority_is_refused_if_it_is_the_only_one_and_unusable(flaw: str) -> None:
    server = member_below(ANY_USAGE) if flaw == "any usage" else member_below(key=short_key())
    assert peer_problem(PeerFiles(server=server))

    with pytest.raises(BadCertificate, match=r"accepts no client of the CA in ca\.crt"):
        check_authorities("ca.crt")
    Path("both.crt").write_bytes(Path("ca.crt").read_bytes() + Issued("other", None, CA).pem)
    check_authorities("both.crt")


def test_generated_certificate_is_not_verified() -> None:
    assert peer_problem(PeerFiles(server=Issued("member", None).server(), self_signed=True)) is None
