"""Generates a cluster's own certificates: an authority, a server and a client certificate.

    ca.crt ca.key          the authority; it signs only these and serves only this cluster
    server.crt server.key  for localhost, 127.0.0.1, ::1 and the addresses that clients use
    client.crt client.key  for `root`, etcd's user with all rights

The server's certificate is also valid for a client, because etcd's JSON gateway presents it when it
connects to its own member.

They are generated once and reused as long as they are valid, so that clients need not import a new
authority. They appear by one rename: all or none. The package `cryptography` generates them
(ADR 11). A handshake checks the certificates afterwards
(`transport.tls.check`), like those of the user.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, cast

from conclave.atomic_file import replacing, sync_path
from conclave.cluster.host.ownership import open_new

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

VALID_DAYS = 3_650
NAME_LENGTH_MAX = 64
"""Limit of a common name, by RFC 5280."""
LOCAL_NAMES = ("localhost", "127.0.0.1", "::1")
CLIENT_NAME = "root"
EARLIER = timedelta(hours=1)
"""Certificates are valid from an hour ago, for clients whose clock is behind."""


class Authority:
    """A certificate authority; in memory until its files are written."""

    def __init__(self, name: str, *, since: datetime | None = None, days: int = VALID_DAYS) -> None:
        """Generate its key. Everything that it signs expires when it does."""
        self._since = since or datetime.now(UTC) - EARLIER
        self._until = self._since + timedelta(days=days)
        self._name = name
        self.key = new_key()
        self.certificate = self._sign(name, self.key, None)

    def server(
        self, name: str, hosts: Iterable[str], *, also_client: bool = False
    ) -> tuple[x509.Certificate, bytes]:
        """A certificate for host names or addresses, and its key in PEM format."""
        key = new_key()
        usages = _usages(server=True, client=also_client)
        return self._sign(name, key, usages, tuple(hosts)), key_pem(key)

    def client(self, name: str) -> tuple[x509.Certificate, bytes]:
        """A client certificate with a common name, and its key in PEM format."""
        key = new_key()
        return self._sign(name, key, _usages(server=False, client=True)), key_pem(key)

    def _sign(
        self,
        name: str,
        key: EllipticCurvePrivateKey,
        usages: x509.ExtendedKeyUsage | None,
        hosts: tuple[str, ...] = (),
    ) -> x509.Certificate:
        """Sign a certificate. Only that of the authority itself has no `usages`."""
        from cryptography import x509
        from cryptography.hazmat.primitives.hashes import SHA256

        authority = usages is None
        own = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
        signer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())
        builder = (
            x509.CertificateBuilder()
            .subject_name(_x509_name(name))
            .issuer_name(_x509_name(self._name))
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(self._since)
            .not_valid_after(self._until)
            .add_extension(x509.BasicConstraints(authority, 0 if authority else None), True)
            .add_extension(_key_usage(authority=authority), True)
            .add_extension(own, False)
            .add_extension(signer, False)
        )
        if usages is not None:
            builder = builder.add_extension(usages, False)
        if hosts:
            names = x509.SubjectAlternativeName(map(_host_name, hosts))
            builder = builder.add_extension(names, False)
        return builder.sign(self.key, SHA256())


def make_certificates(directory: Path, cluster: str, hosts: Iterable[str]) -> None:
    """Generate the certificates of a cluster in `directory`, which must not exist.

    Args:
        hosts: names and addresses that clients use, besides those of loopback.

    Raises:
        OSError: the files cannot be written.
    """
    authority = Authority(f"conclave {cluster}")
    names = dict.fromkeys((*LOCAL_NAMES, *hosts))
    server = authority.server(f"conclave {cluster}", names, also_client=True)
    write_folder(
        directory,
        {
            **pair_files("ca", authority.certificate, key_pem(authority.key)),
            **pair_files("server", *server),
            **pair_files("client", *authority.client(CLIENT_NAME)),
        },
    )


def extend_server_certificate(directory: Path, hosts: Iterable[str]) -> None:
    """Let the server's certificate name more hosts, and make it valid for a client if it is
    not. Authority and key stay, so clients notice nothing.

    Raises:
        OSError, ValueError: the files cannot be read or written.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    path = directory / "server.crt"
    old = x509.load_pem_x509_certificate(path.read_bytes())
    named = old.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    missing = [name for name in map(_host_name, hosts) if name not in named]
    usages = _usages(server=True, client=True)
    if not missing and usages in [extension.value for extension in old.extensions]:
        return
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(old.issuer)
        .public_key(old.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(old.not_valid_before_utc)
        .not_valid_after(old.not_valid_after_utc)
    )
    for extension in old.extensions:
        value = extension.value
        if value == named:
            value = x509.SubjectAlternativeName([*named, *missing])
        elif isinstance(value, x509.ExtendedKeyUsage):
            value = usages
        builder = builder.add_extension(value, extension.critical)
    key = cast(
        "EllipticCurvePrivateKey", load_pem_private_key((directory / "ca.key").read_bytes(), None)
    )
    with replacing(path) as file:
        file.write(certificate_pem(builder.sign(key, SHA256())))
    sync_path(directory)


def pair_files(name: str, certificate: x509.Certificate, key: bytes) -> dict[str, bytes]:
    """The contents of a certificate's two files, by file name."""
    return {f"{name}.crt": certificate_pem(certificate), f"{name}.key": key}


def write_folder(directory: Path, files: Mapping[str, bytes]) -> None:
    """Write a new private folder of private files: all of them appear, or none.

    Raises:
        OSError: the files cannot be written.
    """
    unfinished = directory.with_name(directory.name + ".new")
    shutil.rmtree(unfinished, ignore_errors=True)  # left by a process that was killed here
    unfinished.mkdir(mode=0o700)
    for name, content in files.items():
        write_private(unfinished / name, content)
    os.replace(unfinished, directory)
    sync_path(directory)
    sync_path(directory.parent)


def new_key() -> EllipticCurvePrivateKey:
    """Generate a P-256 key, which all clients support and which signs fastest."""
    from cryptography.hazmat.primitives.asymmetric import ec

    return ec.generate_private_key(ec.SECP256R1())


def certificate_pem(certificate: x509.Certificate) -> bytes:
    """A certificate in PEM format."""
    from cryptography.hazmat.primitives.serialization import Encoding

    return certificate.public_bytes(Encoding.PEM)


def key_pem(key: EllipticCurvePrivateKey) -> bytes:
    """A private key in PEM format, not encrypted."""
    from cryptography.hazmat.primitives.serialization import (
        Encoding,
        NoEncryption,
        PrivateFormat,
    )

    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def write_private(path: Path, content: bytes) -> None:
    """Write a new file durably, readable by its owner only."""
    with open(open_new(path), "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())


def _x509_name(name: str) -> x509.Name:
    from cryptography import x509

    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name[:NAME_LENGTH_MAX])])


def _host_name(host: str) -> x509.GeneralName:
    from cryptography import x509

    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _usages(*, server: bool, client: bool) -> x509.ExtendedKeyUsage:
    from cryptography import x509
    from cryptography.x509.oid import ExtendedKeyUsageOID

    usages = []
    if server:
        usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
    if client:
        usages.append(ExtendedKeyUsageOID.CLIENT_AUTH)
    return x509.ExtendedKeyUsage(usages)


def _key_usage(*, authority: bool) -> x509.KeyUsage:
    from cryptography import x509

    return x509.KeyUsage(
        digital_signature=not authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=authority,
        crl_sign=authority,
        encipher_only=False,
        decipher_only=False,
    )
