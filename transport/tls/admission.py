"""Judges a client's certificate beyond its signature: is it revoked, and does it have an allowed
name?

Source: etcd client/pkg/transport/listener_tls.go (checkCRL), listener.go (AllowedCNs,
AllowedHostnames).
"""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import TYPE_CHECKING, Final

from conclave.transport.tls.context import BadCertificate
from conclave.transport.tls.files import ServerFiles
from conclave.transport.tls.inspect import any_serial_number, presented_chain
from conclave.transport.tls.names import common_name_of, names_host

if TYPE_CHECKING:
    from cryptography import x509

_PEM: Final = b"-----BEGIN"
_FAILED: Final = "client certificate authentication failed"
"""etcd's words."""


class Admission:
    """The rules of one port for certificates of clients."""

    def __init__(self, files: ServerFiles) -> None:
        """Read the revocation list.

        Raises:
            BadCertificate: the list cannot be read.
        """
        self._revocations = read_revocations(files.crl_file) if files.crl_file else None
        self._names = files.allowed_common_names
        self._hosts = files.allowed_hostnames

    def refusal(self, tls: ssl.SSLObject) -> str:
        """Return why a client is refused after its handshake; "" = it is admitted."""
        certificate = tls.getpeercert()
        if self._names and (name := common_name_of(certificate)) not in self._names:
            return f"{_FAILED}: common name {name!r} is not allowed"
        if self._hosts and not any(names_host(certificate, host) for host in self._hosts):
            return f"{_FAILED}: it has no allowed host name"
        if self._revocations is not None and certificate:
            for serial in _serials(tls):
                if self._revocations.get_revoked_certificate_by_serial_number(serial) is not None:
                    return f"certificate serial {serial:x} is revoked"
        return ""


def read_revocations(path: str) -> x509.CertificateRevocationList:
    """Read a revocation list in DER or PEM.

    Raises:
        BadCertificate: the file cannot be read or is no such list.
    """
    from cryptography import x509  # loaded only by members with such a list

    try:
        content = Path(path).read_bytes()
        load = x509.load_pem_x509_crl if _PEM in content else x509.load_der_x509_crl
        return load(content)
    except OSError as error:
        raise BadCertificate(f"cannot read revocation list {path}: {error.strerror}") from error
    except ValueError as error:
        raise BadCertificate(
            f"{path} is not a valid revocation list (CRL) in DER or PEM format"
        ) from error


def _serials(tls: ssl.SSLObject) -> list[int]:
    """Return the serial numbers of all certificates that the client sent."""
    from cryptography import x509

    with any_serial_number():
        return [x509.load_der_x509_certificate(each).serial_number for each in presented_chain(tls)]
