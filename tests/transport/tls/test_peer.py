"""Certificates as operators make them: which ones members accept, and why they refuse others."""

from __future__ import annotations

import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization as pem
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.x509.oid import ExtendedKeyUsageOID
from msgspec.structs import replace

from conclave.cluster.settings.certificate import certificate_pem
from conclave.transport.tls.check import shake_hands
from conclave.transport.tls.context import BadCertificate
from conclave.transport.tls.files import ClientFiles, ServerFiles
from conclave.transport.tls.peer import PeerContexts
from conclave.transport.tls.peer_files import PeerFiles
from tests.support.certificates import ServerCertificates, expire


@pytest.fixture
def pki(tmp_path: Path) -> ServerCertificates:
    return ServerCertificates(tmp_path / "pki")


def issue(
    pki: ServerCertificates, key: Any, *extensions: x509.ExtensionType, by_itself: bool = False
) -> PeerFiles:
    """The files of a member with this key."""
    name, now = x509.Name.from_rfc4514_string("CN=member"), datetime.now(UTC)
    issuer = name if by_itself else pki.authority.certificate.subject
    day = timedelta(days=1)
    builder = x509.CertificateBuilder(issuer, name, key.public_key(), 7, now - day, now + day)
    for extension in (x509.SubjectAlternativeName([x509.DNSName("localhost")]), *extensions):
        builder = builder.add_extension(extension, critical=False)
    cert_file, key_file = pki.directory / "issued.crt", pki.directory / "issued.key"
    signer = key if by_itself else pki.authority.key
    cert_file.write_bytes(certificate_pem(builder.sign(signer, SHA256())))
    plain = pem.NoEncryption()
    key_file.write_bytes(key.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, plain))
    ca = str(cert_file if by_itself else pki.ca)
    own = ServerFiles(cert_file=str(cert_file), key_file=str(key_file), trusted_ca_file=ca)
    return PeerFiles(server=own)


def changed(files: PeerFiles, **server: Any) -> PeerFiles:
    return replace(files, server=replace(files.server, **server))


def dial(dialer: PeerFiles, listener: PeerFiles) -> str:
    """The common name that the listener has verified."""
    accepting, dialing = PeerContexts(listener).accepting, PeerContexts(dialer).dialing
    assert accepting is not None
    client = ClientFiles(cert=dialer.server.cert_file)
    return shake_hands(accepting, dialing, listener.server, client, "localhost").common_name


def ec_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def test_short_key_is_refused_when_it_is_read(pki: ServerCertificates) -> None:
    files = issue(pki, rsa.generate_private_key(65537, 1024))

    with pytest.raises(BadCertificate, match=r"issued\.crt has a key that is too short.*2048"):
        PeerContexts(files)


def test_key_of_another_type_does_not_match(pki: ServerCertificates) -> None:
    files = changed(issue(pki, ed25519.Ed25519PrivateKey.generate()), key_file=str(pki.key))

    with pytest.raises(BadCertificate, match="does not match certificate"):
        PeerContexts(files)


@pytest.mark.parametrize("is_ca", [False, True])
def test_certificate_may_be_its_own_authority(pki: ServerCertificates, is_ca: bool) -> None:
    files = issue(pki, ec_key(), x509.BasicConstraints(is_ca, None), by_itself=True)

    assert dial(files, files) == "member"


def test_authority_file_may_have_any_comment(pki: ServerCertificates) -> None:
    pki.ca.write_bytes("# Zürich\n".encode() + "# Genève\n".encode("latin-1") + pki.ca.read_bytes())
    files = pki.peer("member")

    assert dial(files, files) == "member"


@pytest.mark.parametrize("ciphers", [(), ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",)])
def test_ed25519_works_with_tls_1_2(pki: ServerCertificates, ciphers: tuple[str, ...]) -> None:
    files = issue(pki, ed25519.Ed25519PrivateKey.generate())
    files = changed(files, version_max="TLS1.2", ciphers=ciphers)

    assert dial(files, files) == "member"


def test_expired_certificate_is_refused_in_both_directions(pki: ServerCertificates) -> None:
    valid, expired = pki.peer("valid"), pki.peer("expired")
    expire(Path(expired.server.cert_file), key_pem(pki))

    for pair in ((valid, expired), (expired, valid)):
        with pytest.raises(BadCertificate, match="certificate has expired"):
            dial(*pair)


def key_pem(pki: ServerCertificates) -> bytes:
    plain = pem.NoEncryption()
    return pki.authority.key.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, plain)


def test_certificate_for_servers_does_not_dial(pki: ServerCertificates) -> None:
    server_only = issue(pki, ec_key(), x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]))
    other = pki.peer("other")

    assert dial(other, server_only) == "other"
    with pytest.raises(BadCertificate, match="certificate purpose"):
        dial(server_only, other)


def test_another_authority_gets_in_only_by_a_bundle(pki: ServerCertificates) -> None:
    new = ServerCertificates(pki.directory / "new")
    old_member, new_member = pki.peer("old"), new.peer("new")
    new.ca.write_bytes(pki.ca.read_bytes() + new.ca.read_bytes())
    for pair in ((old_member, new_member), (new_member, old_member)):
        with pytest.raises(BadCertificate, match="reject"):
            dial(*pair)

    shutil.copy(new.ca, pki.ca)

    assert (dial(old_member, new_member), dial(new_member, old_member)) == ("old", "new")
