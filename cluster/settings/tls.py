"""TLS settings of a cluster, and its certificates.

    up --tls                                generated certificates, in the data directory
    up --cert-file … --key-file …           certificates of the user
    … --client-cert-auth, --trusted-ca-file clients must present a certificate

The settings are stored with the cluster. Every start checks the certificates by a handshake like a
client's, and determines which files clients need (`Credentials`). Standard library only at the top,
because `cluster.settings.config` imports this module.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from datetime import UTC, datetime
from enum import Enum, auto
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING

from conclave.cluster.model.errors import StartFailed
from conclave.cluster.model.hints import Hint, again, then
from conclave.cluster.settings.limits import check_types, require, require_text

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument, TlsDocument
    from conclave.transport.tls import ClientFiles, ServerFiles

DIRECTORY = "tls"
"""Folder of the generated certificates, below the data directory."""
PUBLIC_FILES = ("ca.crt", "client.crt")
"""Containers with any account can read these if they are mounted. Their folder stays private."""


class Origin(Enum):
    """Origin of the certificates."""

    PLAIN = auto()
    OWN = auto()
    FILES = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterTls:
    """etcd's flags of the same names; without any, TLS is off. Paths are absolute.

    Raises:
        BadRequest: the settings contradict each other.
    """

    own: bool = False
    """Generate certificates at the first start, and reuse them."""
    cert_file: str = ""
    key_file: str = ""
    trusted_ca_file: str = ""
    """Clients must present a certificate that one of these authorities has signed."""
    client_cert_auth: bool = False
    """The same, and its common name is the etcd user."""
    client_cert_file: str = ""
    """Client certificate of the supervisor and of conclave's tools; "" = `cert_file`, as in
    etcd."""
    client_key_file: str = ""

    def __post_init__(self) -> None:
        """Check that the settings fit together."""
        check_types(self)
        files = self._files()
        require(
            not (self.own and any(files.values())),
            "--tls generates certificates: use it or certificate files, not both",
        )
        require(
            bool(self.cert_file) == bool(self.key_file),
            "--cert-file and --key-file must be used together",
        )
        require(
            bool(self.client_cert_file) == bool(self.client_key_file),
            "--client-cert-file and --client-key-file must be used together",
        )
        require(
            self.on or not (any(files.values()) or self.client_cert_auth),
            "TLS requires a certificate: --tls, or --cert-file and --key-file",
        )
        require(
            self.own or self.client_cert_auth <= bool(self.trusted_ca_file),
            "--client-cert-auth requires --trusted-ca-file",
        )
        for name, path in files.items():
            require(not path or os.path.isabs(path), f"{name} {path!r} is not an absolute path")
            require_text(name, path)

    @property
    def on(self) -> bool:
        """Whether clients must use TLS."""
        return self.own or bool(self.cert_file)

    @property
    def origin(self) -> Origin:
        """The origin of the certificates."""
        if self.own:
            return Origin.OWN
        return Origin.FILES if self.cert_file else Origin.PLAIN

    @classmethod
    def from_document(cls, document: object) -> ClusterTls:
        """The settings from a JSON document.

        Raises:
            BadRequest: a field is unknown or has the wrong type.
        """
        known = {field.name for field in fields(cls)}
        require(
            isinstance(document, Mapping) and known >= document.keys(),
            f"invalid value for 'tls': {document!r}",
        )
        return cls(**document)  # type: ignore[arg-type]

    def _files(self) -> dict[str, str]:
        return {name: value for name, value in asdict(self).items() if name.endswith("_file")}


PLAIN = ClusterTls()


@dataclass(frozen=True, slots=True)
class Credentials:
    """The certificate files of a cluster with TLS."""

    server: ServerFiles
    client: ClientFiles
    not_after: float | None
    """When the first certificate expires, in seconds since 1970; None = the files do not tell."""

    @property
    def paths(self) -> list[str]:
        """The files of the nodes and of their clients."""
        server, client = self.server, self.client
        of_server = server.cert_file, server.key_file, server.trusted_ca_file
        return [path for path in (*of_server, client.cacert, client.cert, client.key) if path]

    def document(self) -> TlsDocument:
        """The part that the status shows."""
        return {
            "cacert": self.client.cacert,
            "cert": self.client.cert or None,
            "key": self.client.key or None,
            "client_cert_auth": self.server.client_cert_auth,
            "not_after": None
            if self.not_after is None
            else datetime.fromtimestamp(self.not_after, UTC).isoformat(),
        }


def files_of(status: StatusDocument) -> ClientFiles | None:
    """The files that clients of a cluster need; None = TLS is off."""
    from conclave.transport.tls import ClientFiles

    told = status["tls"]
    if told is None:
        return None
    return ClientFiles(cacert=told["cacert"], cert=told["cert"] or "", key=told["key"] or "")


def prepare(
    tls: ClusterTls, data: Path, cluster: str, host: str, elsewhere: Sequence[str] = ()
) -> Credentials | None:
    """Return the TLS credentials, generating certificates if needed; None if TLS is off.

    Args:
        elsewhere: names and addresses of this machine that other clients use than those at `host`.

    Raises:
        StartFailed: certificates cannot be generated, or clients at `host` would not accept them.
    """
    directory = data / DIRECTORY
    if tls.own and (elsewhere or tls.client_cert_auth or not directory.exists()):
        from conclave.cluster.settings.certificate import (
            extend_server_certificate,
            make_certificates,
        )

        try:
            if directory.exists():
                extend_server_certificate(directory, elsewhere)
            else:
                make_certificates(directory, cluster, (host, *elsewhere))
        except (OSError, ValueError) as error:
            raise StartFailed(
                f"cannot generate certificates: {error}",
                hint=f"delete the certificate directory: rm -r {directory}",
            ) from error
    for name in PUBLIC_FILES if tls.own else ():
        with suppress(OSError):  # `examine` reports a missing file
            (directory / name).chmod(0o644)
    return examine(tls, data, host)


def examine(tls: ClusterTls, data: Path, host: str) -> Credentials | None:
    """Check the existing certificates; None if TLS is off.

    Raises:
        StartFailed: clients at `host` would not accept them, or they cannot be read.
    """
    if not tls.on:
        return None
    from conclave.transport.tls.context import BadCertificate

    try:
        return (
            _generated_credentials(data / DIRECTORY, tls, host)
            if tls.own
            else _given_credentials(tls, host)
        )
    except BadCertificate as error:
        hint = _hint(tls, data / DIRECTORY, str(error))
        about = {"settings": ["own"]} if tls.own else None
        raise StartFailed(f"TLS: {error}", hint=hint, data=about) from error


def _generated_credentials(directory: Path, tls: ClusterTls, host: str) -> Credentials:
    from conclave.transport.tls import ClientFiles, ServerFiles
    from conclave.transport.tls.check import check_handshake

    def path(name: str) -> str:
        return str(directory / name)

    strict = tls.client_cert_auth
    server = ServerFiles(
        cert_file=path("server.crt"),
        key_file=path("server.key"),
        trusted_ca_file=path("ca.crt") if strict else "",
        client_cert_auth=strict,
    )
    cert, key = (path("client.crt"), path("client.key")) if strict else ("", "")
    client = ClientFiles(cacert=path("ca.crt"), cert=cert, key=key)
    return Credentials(server, client, check_handshake(server, client, host).not_after)


def _given_credentials(tls: ClusterTls, host: str) -> Credentials:
    """Credentials from the user's files. Clients trust the named authority if it has signed the
    server's certificate, else the server's certificate itself, because no other authority is
    known."""
    from conclave.transport.tls import ClientFiles, ServerFiles
    from conclave.transport.tls.check import check_handshake
    from conclave.transport.tls.context import BadCertificate

    server = ServerFiles(
        cert_file=tls.cert_file,
        key_file=tls.key_file,
        trusted_ca_file=tls.trusted_ca_file,
        client_cert_auth=tls.client_cert_auth,
    )
    cert, key = tls.client_cert_file, tls.client_key_file
    if tls.trusted_ca_file:
        cert, key = cert or tls.cert_file, key or tls.key_file
        named = ClientFiles(cacert=tls.trusted_ca_file, cert=cert, key=key)
        try:
            return Credentials(server, named, check_handshake(server, named, host).not_after)
        except BadCertificate:
            pass  # another authority may have signed it; the check below reports other problems
    client = ClientFiles(cacert=tls.cert_file, cert=cert, key=key)
    return Credentials(server, client, check_handshake(server, client, host).not_after)


def _hint(tls: ClusterTls, directory: Path, reason: str) -> Hint | str:
    if tls.own:
        return Hint(
            then(f"rm -r {quote(str(directory))}", again()), " to generate new certificates"
        )
    if "expired" in reason:
        return "replace the expired file, or use --no-tls"
    if tls.trusted_ca_file and not tls.client_cert_file:
        return (
            "give the supervisor a client certificate with --client-cert-file and "
            "--client-key-file, or use --tls"
        )
    return "use other files: --cert-file, --key-file, --trusted-ca-file; or --tls, or --no-tls"
