"""Judges a client's certificate beyond its signature: is it revoked, and does it have an allowed
name?

Source: etcd client/pkg/transport/listener_tls.go (checkCRL, checkCertSAN), listener.go
(AllowedCNs, AllowedHostnames), Go crypto/x509/verify.go (VerifyHostname).
"""

from __future__ import annotations

import socket
import ssl
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from conclave.transport.tls.context import BadCertificate, common_name_of
from conclave.transport.tls.files import ServerFiles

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


def names_host(certificate: dict[str, Any] | None, host: str) -> bool:
    """Return whether a certificate, as in `SSLObject.getpeercert`, is valid for a host name or an
    IP address. As in Go, only alternative names count, not the common name."""
    names = (certificate or {}).get("subjectAltName", ())
    address = _address(host.removeprefix("[").removesuffix("]"))
    if address is not None:
        return any(kind == "IP Address" and _address(name) == address for kind, name in names)
    wanted = host.lower().removesuffix(".").split(".")
    return any(kind == "DNS" and _matches(name, wanted) for kind, name in names)


def names_address(certificate: dict[str, Any], address: str) -> bool:
    """Return whether a peer with this certificate may connect from an IP address. It may if the
    certificate has the address, a DNS name of the address, or no names. DNS queries block."""
    names = certificate.get("subjectAltName", ())
    hosts = [name for kind, name in names if kind == "DNS"]
    if names_host(certificate, address):
        return True
    if not hosts:
        return not any(kind == "IP Address" for kind, _ in names)
    for host in (host for host in hosts if not host.startswith("*.")):
        with suppress(OSError, ValueError):
            found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
            if _address(address) in [_address(str(each[4][0])) for each in found]:
                return True
    try:
        first, aliases, _ = socket.gethostbyaddr(address)
    except (OSError, ValueError):
        return False
    suffixes = tuple(host[1:] for host in hosts if host.startswith("*."))
    return any(name in hosts or name.endswith(suffixes) for name in (first, *aliases))


def _matches(pattern: str, wanted: list[str]) -> bool:
    """Return whether the labels of a host name match a name, whose first label may be `*`."""
    labels = pattern.lower().removesuffix(".").split(".")
    if not all(wanted) or len(labels) != len(wanted) or labels[1:] != wanted[1:]:
        return False
    return labels[0] == wanted[0] or (labels[0] == "*" and len(labels) > 1)


def _address(text: str) -> object:
    try:
        return ip_address(text.strip())
    except ValueError:
        return None


def _serials(tls: ssl.SSLObject) -> list[int]:
    """Return the serial numbers of all certificates that the client sent."""
    from cryptography import x509

    if hasattr(tls, "get_unverified_chain"):  # from Python 3.13 on
        chain = tls.get_unverified_chain()
    else:
        inner = tls._sslobj  # type: ignore[attr-defined]  # the same, before it was public
        chain = [
            ssl.PEM_cert_to_DER_cert(each.public_bytes()) for each in inner.get_unverified_chain()
        ]
    return [x509.load_der_x509_certificate(each).serial_number for each in chain]
