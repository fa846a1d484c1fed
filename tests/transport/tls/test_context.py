"""Checks of certificate files, and their messages."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)

from conclave.transport.tls import ClientFiles, ServerFiles
from conclave.transport.tls.check import check_handshake
from conclave.transport.tls.context import (
    BadCertificate,
    client_context,
    server_context,
)
from conclave.transport.tls.names import common_name_of
from tests.support.certificates import ServerCertificates
from tests.support.saved_text import SAVED

HOST = "127.0.0.1"


@pytest.fixture
def certificates(tmp_path: Path) -> ServerCertificates:
    return ServerCertificates(tmp_path / "p")


def encrypt(path: Path) -> None:
    """Give a key a password."""
    key = load_pem_private_key(path.read_bytes(), None)
    sealed = BestAvailableEncryption(b"secret")
    path.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, sealed))


def swap_keys(certificates: ServerCertificates) -> None:
    """Give the server the client's key."""
    certificates.key.write_bytes(certificates.client_key.read_bytes())


SPOILS: list[tuple[Callable[[ServerCertificates], object], str]] = [
    (lambda p: p.cert.unlink(), "cannot read certificate .*server.crt: No such file"),
    (lambda p: p.key.unlink(), "cannot read key .*server.key: No such file"),
    (lambda p: p.ca.unlink(), "cannot read CA certificate .*ca.crt: No such file"),
    (lambda p: p.cert.write_text("no"), "certificate .*server.crt or its key .* is invalid"),
    (lambda p: p.key.write_bytes(b""), "certificate .*server.crt or its key .* is invalid"),
    (lambda p: p.ca.write_text("no"), "CA certificate .*ca.crt is invalid: no certificate or crl"),
    (lambda p: encrypt(p.key), "key .*server.key is encrypted"),
    (swap_keys, "key .*server.key does not match certificate .*server.crt"),
]


@pytest.mark.parametrize(("spoil", "text"), SPOILS)
def test_unusable_file_is_named(
    certificates: ServerCertificates, spoil: Callable[[ServerCertificates], object], text: str
) -> None:
    spoil(certificates)

    with pytest.raises(BadCertificate, match=text):
        server_context(certificates.server_files(client_cert_auth=True))


@pytest.mark.parametrize("which", ["cert", "key", "ca"])
def test_file_that_vanishes_while_it_is_read_is_named(
    certificates: ServerCertificates, which: str
) -> None:
    """Certificates are replaced while members run, and not always by a rename."""
    path: Path = getattr(certificates, which)
    content = path.read_bytes()
    path.unlink()
    os.mkfifo(path)

    def show_once() -> None:
        with open(path, "wb") as reader_is_there:
            path.unlink()
            reader_is_there.write(content)

    writer = threading.Thread(target=show_once, daemon=True)
    writer.start()
    with pytest.raises(BadCertificate, match=f"cannot read .*{path.name}.*: No such file"):
        server_context(certificates.server_files(client_cert_auth=True))
    writer.join()


@pytest.mark.parametrize("field", ["cert", "key"])
def test_client_certificate_or_key_alone_is_refused(
    certificates: ServerCertificates, field: str
) -> None:
    half = ClientFiles(cacert=str(certificates.ca), **{field: str(certificates.client_cert)})

    with pytest.raises(BadCertificate, match="was specified without its"):
        client_context(half)


@pytest.mark.parametrize(
    ("certificate", "name"),
    [
        (None, ""),
        ({}, ""),
        ({"subject": ()}, ""),
        ({"subject": ((("organizationName", "o"),),)}, ""),
        ({"subject": ((("organizationName", "o"),), (("commonName", "alice"),))}, "alice"),
        ({"subject": ((("commonName", "a"), ("commonName", "b")), (("commonName", "c"),))}, "c"),
    ],
)
def test_common_name_of(certificate: object, name: str) -> None:
    assert common_name_of(certificate) == name


# Rehearsals.


@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "localhost"])
@pytest.mark.parametrize("strict", [False, True])
def test_certificates_that_fit_tell_their_facts(
    certificates: ServerCertificates, host: str, strict: bool
) -> None:
    server = certificates.server_files(client_cert_auth=strict)
    facts = check_handshake(server, certificates.client_files(shown=strict), host)

    assert facts.common_name == ("alice" if strict else "")
    assert facts.not_after == certificates.authority.certificate.not_valid_after_utc.timestamp()


def test_certificate_is_trusted_by_itself(certificates: ServerCertificates) -> None:
    facts = check_handshake(
        certificates.server_files(), ClientFiles(cacert=str(certificates.cert)), HOST
    )

    assert facts.common_name == ""


def misfits(tmp_path: Path) -> list[tuple[ServerFiles, ClientFiles, str, str]]:
    good, other = ServerCertificates(tmp_path / "good"), ServerCertificates(tmp_path / "other")
    old = ServerCertificates(tmp_path / "old", expired=True)
    elsewhere, key = good.server("elsewhere", ["etcd.example"])
    strict = good.server_files(client_cert_auth=True)
    return [
        (old.server_files(), old.client_files(), HOST, "expired"),
        (
            ServerFiles(cert_file=str(elsewhere), key_file=str(key)),
            good.client_files(),
            HOST,
            "IP address mismatch.*127.0.0.1",
        ),
        (good.server_files(), other.client_files(), HOST, "unable to get local issuer|self-signed"),
        (strict, good.client_files(shown=False), HOST, "without a certificate is rejected"),
        (
            strict,
            ClientFiles(
                cacert=str(good.ca), cert=str(other.client_cert), key=str(other.client_key)
            ),
            HOST,
            "client.crt is rejected: ",
        ),
        (
            strict,
            ClientFiles(cacert=str(good.ca), cert=str(good.cert), key=str(good.key)),
            HOST,
            "server.crt is rejected: un(suitable|supported) certificate purpose",
        ),
    ]


@pytest.mark.parametrize("number", range(6))
def test_certificates_that_do_not_fit_say_why(tmp_path: Path, number: int) -> None:
    server, client, host, text = misfits(tmp_path)[number]

    with pytest.raises(BadCertificate, match=text):
        check_handshake(server, client, host)


@pytest.mark.parametrize("form", SAVED)
def test_certificates_are_read_in_every_form_in_which_editors_save_them(
    certificates: ServerCertificates, form: str
) -> None:
    for path in (
        certificates.cert,
        certificates.key,
        certificates.ca,
        certificates.client_cert,
        certificates.client_key,
    ):
        path.write_bytes(SAVED[form](path.read_text()))

    facts = check_handshake(
        certificates.server_files(client_cert_auth=True), certificates.client_files(), HOST
    )

    assert facts.common_name == "alice"


def test_certificate_in_utf_16_is_refused_by_its_name(certificates: ServerCertificates) -> None:
    certificates.ca.write_bytes(certificates.ca.read_text().encode("utf-16"))

    with pytest.raises(BadCertificate, match=f"{certificates.ca} is not UTF-8 text"):
        client_context(certificates.client_files())
