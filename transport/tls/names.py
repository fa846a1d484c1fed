"""Matches the names in a certificate by Go's rules, so that etcd's certificates work unchanged.

OpenSSL has other rules: it matches no wildcard before a single label (`*.etcd`) or before a label
with an underscore, and no name with a trailing dot. So `ClientContext` checks the server's name.

Source: Go crypto/x509/verify.go (VerifyHostname), crypto/tls/handshake_client.go (hostnameInSNI).
"""

from __future__ import annotations

import re
import socket
import ssl
from contextlib import ExitStack, suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any, Final

from conclave.transport.resolver import addresses_of

_LABELS: Final = r"\w[\w-]*(\.\w[\w-]*)*"
_HOST: Final = re.compile(rf"{_LABELS}\.?", re.ASCII)
_PATTERN: Final = re.compile(rf"(\*\.)?{_LABELS}", re.ASCII)
_HOSTNAME_MISMATCH, _ADDRESS_MISMATCH = 62, 64
"""OpenSSL's codes."""


def common_name_of(certificate: object) -> str:
    """Return the common name of a verified certificate, as in `SSLObject.getpeercert`.

    The last one counts if there are several. "" if there is no name or no certificate.

    Source: Go crypto/x509/pkix (Name.FillFromRDNSequence).
    """
    if not isinstance(certificate, dict):
        return ""
    names = [
        value
        for parts in certificate.get("subject", ())
        for name, value in parts
        if name == "commonName"
    ]
    return str(names[-1]) if names else ""


def names_host(certificate: dict[str, Any] | None, host: str) -> bool:
    """Return whether a certificate, as in `SSLObject.getpeercert`, is valid for a host name or an
    IP address. Only alternative names count, not the common name."""
    if (address := _address(host.removeprefix("[").removesuffix("]"))) is not None:
        return address in map(_address, _names(certificate, "IP Address"))
    return any(_matches(name, host) for name in _names(certificate, "DNS"))


def names_address(certificate: dict[str, Any], address: str) -> bool:
    """Return whether a peer with this certificate may connect from an IP address. It may if the
    certificate has the address, a DNS name of the address, or no names. DNS queries block.

    Source: etcd client/pkg/transport/listener_tls.go (checkCertSAN).
    """
    hosts = _names(certificate, "DNS")
    if names_host(certificate, address):
        return True
    if not hosts:
        return not _names(certificate, "IP Address")
    for host in (host for host in hosts if not host.startswith("*.")):
        if _address(address) in [_address(found) for _, found in addresses_of(host)]:
            return True
    try:
        first, aliases, _ = socket.gethostbyaddr(address)
    except (OSError, ValueError):
        return False
    suffixes = tuple(host[1:] for host in hosts if host.startswith("*."))
    found_names = (name.removesuffix(".") for name in (first, *aliases))
    return any(name in hosts or name.endswith(suffixes) for name in found_names)


class _Object(ssl.SSLObject):
    host: str | None = None

    def do_handshake(self) -> None:
        super().do_handshake()
        _check_server(self, self.host)


class _Socket(ssl.SSLSocket):
    host: str | None = None

    def do_handshake(self, block: bool = False) -> None:
        super().do_handshake(block)
        _check_server(self, self.host)


class ClientContext(ssl.SSLContext):
    """Checks the server's name at the end of `do_handshake`, in place of `check_hostname`.

    Go's servers refuse a handshake whose server name has a trailing dot, so the dot is not sent.
    """

    sslobject_class = _Object
    sslsocket_class = _Socket

    def __init__(self, protocol: int) -> None:
        self.check_hostname = False

    def wrap_bio(  # type: ignore[override]  # a client's host is text
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,
        server_hostname: str | None = None,
        **options: Any,
    ) -> ssl.SSLObject:
        sent = server_hostname and server_hostname.removesuffix(".")
        tls = super().wrap_bio(incoming, outgoing, server_side, sent, **options)
        assert isinstance(tls, _Object)
        tls.host = server_hostname
        return tls

    def wrap_socket(  # type: ignore[override]  # a client always has a host
        self,
        sock: socket.socket,
        *,
        server_hostname: str,
        do_handshake_on_connect: bool = True,
        **options: Any,
    ) -> ssl.SSLSocket:
        """`sock` is connected."""
        sent = server_hostname.removesuffix(".")
        with ExitStack() as undo:
            tls = super().wrap_socket(
                sock, server_hostname=sent, do_handshake_on_connect=False, **options
            )
            undo.enter_context(tls)
            assert isinstance(tls, _Socket)
            tls.host = server_hostname
            if do_handshake_on_connect:
                tls.do_handshake()
            undo.pop_all()
        return tls


def _check_server(tls: ssl.SSLObject | ssl.SSLSocket, host: str | None) -> None:
    """Raises the error of `check_hostname` if the server's certificate does not name `host`."""
    if host is None or tls.context.verify_mode == ssl.CERT_NONE:
        return
    certificate, is_address = tls.getpeercert(), _address(host) is not None
    encoded = host.encode("idna").decode()
    if names_host(certificate, encoded):
        return
    may_use_subject = tls.context.hostname_checks_common_name and not _names(certificate, "DNS")
    if may_use_subject and not is_address and _matches(common_name_of(certificate), encoded):
        return
    kind = "IP address" if is_address else "Hostname"
    reason = f"{kind} mismatch, certificate is not valid for '{host}'."
    error = ssl.SSLCertVerificationError(ssl.SSL_ERROR_SSL, f"certificate verify failed: {reason}")
    error.verify_code = _ADDRESS_MISMATCH if is_address else _HOSTNAME_MISMATCH
    error.verify_message, error.reason = reason, "CERTIFICATE_VERIFY_FAILED"
    raise error


def _names(certificate: dict[str, Any] | None, kind: str) -> list[str]:
    return [name for each, name in (certificate or {}).get("subjectAltName", ()) if each == kind]


def _matches(pattern: str, host: str) -> bool:
    """Return whether a host name matches a name, whose first label may be `*`."""
    pattern, host = pattern.lower(), host.lower()
    if not (_PATTERN.fullmatch(pattern) and _HOST.fullmatch(host)):
        return pattern == host and host not in ("", ".")
    host = host.removesuffix(".")
    return pattern in (host, f"*.{host.partition('.')[2]}")


def _address(text: str) -> IPv4Address | IPv6Address | None:
    """As in Go, an IPv4 address equals its form in IPv6."""
    with suppress(ValueError):
        address = ip_address(text.strip())
        return getattr(address, "ipv4_mapped", None) or address
    return None
