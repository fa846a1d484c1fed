"""Certificates for tests: an authority in a folder of its own, and whatever it is asked to sign."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from conclave.cluster.settings.certificate import (
    LOCAL_NAMES,
    Authority,
    certificate_pem,
    write_private,
)
from conclave.transport.tls import ClientFiles, ServerFiles
from conclave.transport.tls.peer_files import PeerFiles


class ServerCertificates:
    """One authority, a server and a client that it vouches for, all valid now unless asked."""

    def __init__(self, directory: Path, *, expired: bool = False, name: str = "alice") -> None:
        """Write the files into `directory`, which is made."""
        directory.mkdir(parents=True)
        self.directory = directory
        since = datetime.now(UTC) - timedelta(days=30) if expired else None
        self.authority = Authority("a test", since=since, days=20)
        self.ca = directory / "ca.crt"
        write_private(self.ca, certificate_pem(self.authority.certificate))
        self.cert, self.key = self.server("server", LOCAL_NAMES)
        self.client_cert, self.client_key = self.client("client", name)

    def server(self, file: str, hosts: Iterable[str]) -> tuple[Path, Path]:
        return self._write(file, *self.authority.server("a server", hosts))

    def client(self, file: str, name: str) -> tuple[Path, Path]:
        return self._write(file, *self.authority.client(name))

    def peer(self, name: str, hosts: Iterable[str] = LOCAL_NAMES) -> PeerFiles:
        """Return the files of a member with this common name, which verifies its peers."""
        cert, key = self._write(name, *self.authority.server(name, hosts, also_client=True))
        server = ServerFiles(cert_file=str(cert), key_file=str(key), trusted_ca_file=str(self.ca))
        return PeerFiles(server=server)

    def peer_flags(self, name: str, hosts: Iterable[str] = LOCAL_NAMES) -> list[str]:
        """Return the same as flags of etcd."""
        server = self.peer(name, hosts).server
        return [
            f"--peer-cert-file={server.cert_file}",
            f"--peer-key-file={server.key_file}",
            f"--peer-trusted-ca-file={self.ca}",
            "--peer-client-cert-auth",
        ]

    def server_files(self, *, client_cert_auth: bool = False) -> ServerFiles:
        return ServerFiles(
            cert_file=str(self.cert),
            key_file=str(self.key),
            trusted_ca_file=str(self.ca) if client_cert_auth else "",
            client_cert_auth=client_cert_auth,
        )

    def client_files(self, *, shown: bool = True) -> ClientFiles:
        if not shown:
            return ClientFiles(cacert=str(self.ca))
        cert, key = str(self.client_cert), str(self.client_key)
        return ClientFiles(cacert=str(self.ca), cert=cert, key=key)

    def _write(self, file: str, certificate: x509.Certificate, key: bytes) -> tuple[Path, Path]:
        paths = self.directory / f"{file}.crt", self.directory / f"{file}.key"
        write_private(paths[0], certificate_pem(certificate))
        write_private(paths[1], key)
        return paths


def expire(path: Path, signer_key: bytes) -> None:
    """Replace a certificate by a copy that expired a minute ago. The key is in PEM format."""
    reissue(path, signer_key, until=datetime.now(UTC) - timedelta(minutes=1))


def reissue(
    path: Path, signer_key: bytes, *, since: datetime | None = None, until: datetime | None = None
) -> None:
    """Replace a certificate by a copy with another validity."""
    old = x509.load_pem_x509_certificate(path.read_bytes())
    builder = x509.CertificateBuilder(
        old.issuer,
        old.subject,
        old.public_key(),
        1,
        since or old.not_valid_before_utc,
        until or old.not_valid_after_utc,
        [*old.extensions],
    )
    key = load_pem_private_key(signer_key, None)
    assert isinstance(key, EllipticCurvePrivateKey)
    path.write_bytes(certificate_pem(builder.sign(key, SHA256())))
