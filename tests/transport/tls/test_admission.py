"""Clients with a valid certificate are still refused if it is revoked or has no allowed name, or
if they speak an old version of TLS."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from conclave.transport.tls.admission import Admission, read_revocations
from conclave.transport.tls.connection import BAD_CERTIFICATE, NO_AGREEMENT, TlsConnection
from conclave.transport.tls.context import BadCertificate, client_context, server_context
from conclave.transport.tls.files import ServerFiles
from conclave.transport.tls.names import names_host
from tests.support.certificates import ServerCertificates
from tests.support.tls_client import Socket, TlsClient
from tests.transport.tls.test_connection import RecordingProtocol, Scheduler


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> ServerCertificates:
    return ServerCertificates(tmp_path_factory.mktemp("certificates") / "p")


def revoke(
    certificates: ServerCertificates, path: Path, revoked: Sequence[Path], form: Encoding
) -> Path:
    """Write the authority's list of revoked certificates."""
    now = datetime.now(UTC)
    issuer = certificates.authority.certificate.subject
    builder = x509.CertificateRevocationListBuilder(issuer, now, now + timedelta(days=1))
    for file in revoked:
        serial = x509.load_pem_x509_certificate(file.read_bytes()).serial_number
        entry = x509.RevokedCertificateBuilder(serial, now).build()
        builder = builder.add_revoked_certificate(entry)
    path.write_bytes(builder.sign(certificates.authority.key, SHA256()).public_bytes(form))
    return path


def serve(
    certificates: ServerCertificates, *, cert: Path | None = None, newest: str = "", **rules: object
) -> tuple[Scheduler, RecordingProtocol]:
    """Let a client in that sends one word."""
    files = msgspec.structs.replace(certificates.server_files(client_cert_auth=True), **rules)
    above, scheduler, socket = RecordingProtocol(), Scheduler(), Socket()
    connection = TlsConnection(server_context(files), above, scheduler, Admission(files).refusal)
    connection.connection_made(socket)
    shown = certificates.client_files()
    if cert is not None:
        shown = msgspec.structs.replace(shown, cert=str(cert), key=str(cert.with_suffix(".key")))
    context = client_context(shown)
    if newest == "TLS1.2":
        context.maximum_version = context.minimum_version
    client = TlsClient(context, connection, socket)
    client.handshake()
    if not socket.closed:
        client.say(b"word")
    return scheduler, above


@pytest.mark.parametrize("form", [Encoding.DER, Encoding.PEM])
@pytest.mark.parametrize("newest", ["TLS1.2", "TLS1.3"])
def test_revoked_client_is_refused(
    certificates: ServerCertificates, tmp_path: Path, form: Encoding, newest: str
) -> None:
    other, _ = certificates.client("other", "bob")
    crl_file = str(revoke(certificates, tmp_path / "crl", [certificates.client_cert], form))

    refused, unheard = serve(certificates, newest=newest, crl_file=crl_file)
    served, heard = serve(certificates, cert=other, newest=newest, crl_file=crl_file)

    assert (refused.causes, refused.done, unheard.heard) == ([BAD_CERTIFICATE], 0, b"")
    assert (served.causes, served.done, heard.heard) == ([], 1, b"word")


def test_client_has_to_name_an_allowed_host(certificates: ServerCertificates) -> None:
    refused, unheard = serve(certificates, cert=certificates.cert, allowed_hostnames=("a.example",))

    assert (refused.causes, unheard.heard) == ([BAD_CERTIFICATE], b"")


def test_client_has_to_have_an_allowed_common_name(certificates: ServerCertificates) -> None:
    refused, unheard = serve(certificates, allowed_common_names=("bob", "Alice"))
    served, heard = serve(certificates, allowed_common_names=("bob", "alice"))

    assert (refused.causes, unheard.heard) == ([BAD_CERTIFICATE], b"")
    assert (served.causes, heard.heard) == ([], b"word")


def test_old_version_of_tls_is_refused(certificates: ServerCertificates) -> None:
    refused, _ = serve(certificates, newest="TLS1.2", version_min="TLS1.3")
    served, heard = serve(certificates, newest="TLS1.2", version_max="TLS1.2")

    assert refused.causes == [NO_AGREEMENT]
    assert (served.causes, heard.heard) == ([], b"word")


def test_cipher_suites_are_limited(certificates: ServerCertificates) -> None:
    usable = ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256")

    refused, _ = serve(
        certificates, newest="TLS1.2", ciphers=("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",)
    )
    too_old, _ = serve(certificates, newest="TLS1.2", ciphers=usable[1:])
    served, heard = serve(certificates, newest="TLS1.2", ciphers=usable)

    assert refused.causes == too_old.causes == [NO_AGREEMENT]
    assert (served.causes, heard.heard) == ([], b"word")
    files = msgspec.structs.replace(
        certificates.server_files(), ciphers=("TLS_RSA_WITH_RC4_128_SHA",)
    )
    with pytest.raises(BadCertificate, match="RC4"):
        server_context(files)


@pytest.mark.parametrize("content", [None, b"", b"text", b"-----BEGIN X509 CRL-----\n"])
def test_unusable_revocation_list_is_named(tmp_path: Path, content: bytes | None) -> None:
    path = tmp_path / "crl"
    if content is not None:
        path.write_bytes(content)

    with pytest.raises(BadCertificate, match=str(path)):
        read_revocations(str(path))
    with pytest.raises(BadCertificate):
        Admission(ServerFiles(cert_file="c", key_file="k", crl_file=str(path)))


NAMES = {
    "subject": ((("commonName", "common.example"),),),
    "subjectAltName": (
        ("DNS", "A.example"),
        ("DNS", "*.wild.example"),
        ("DNS", "*"),
        ("IP Address", "10.0.0.1"),
        ("IP Address", "0:0:0:0:0:0:0:1\n"),
    ),
}


@pytest.mark.parametrize(
    ("host", "named"),
    [
        ("a.example", True),
        ("A.EXAMPLE.", True),
        ("one.wild.example", True),
        ("10.0.0.1", True),
        ("::1", True),
        ("[::1]", True),
        ("wild.example", False),
        ("two.one.wild.example", False),
        (".wild.example", False),
        ("localhost", False),
        ("common.example", False),
        ("10.0.0.2", False),
        ("", False),
    ],
)
def test_host_is_compared_as_go_does(host: str, named: bool) -> None:
    assert names_host(NAMES, host) is named
    assert not names_host(None, host)
