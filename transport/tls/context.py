"""Creates `ssl` contexts from certificate files. Errors name the file and the problem.

The minimum is TLS 1.2, as in etcd, or a later version. Renegotiation is refused, as in Go's
servers, because a client could use it to load a server.

As in Go, each certificate in a CA file is trusted by itself (`VERIFY_X509_PARTIAL_CHAIN`). So the
file may have only an intermediate authority, or the certificate of the other side.
"""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Final

from conclave.transport.errors import TransportError
from conclave.transport.tls.ciphers import CIPHERS
from conclave.transport.tls.files import ClientFiles, ServerFiles
from conclave.transport.tls.names import ClientContext

ALPN: Final = ("http/1.1", "h2")
"""In order of preference. gRPC clients offer only "h2". Clients that offer both (curl, Prometheus,
browsers) want the plain endpoints, which are HTTP/1.1."""

_VERSIONS: Final = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}
_MISMATCHES: Final = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")
"""OpenSSL keeps one certificate per type of key, so it finds none for a key of another type."""


class BadCertificate(TransportError):
    """A certificate, key, authority or other TLS setting that cannot be used. The text names it."""


def server_context(files: ServerFiles) -> ssl.SSLContext:
    """Return the context with which a member accepts clients.

    Raises:
        BadCertificate: a file cannot be read or used.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    set_versions_and_ciphers(context, files)
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.set_alpn_protocols(ALPN)
    if files.crl_file:  # a resumed session would not show all certificates again
        context.options |= ssl.OP_NO_TICKET
        context.num_tickets = 0
    _load_chain(context, files.cert_file, files.key_file)
    if files.trusted_ca_file:
        _load_authorities(context, files.trusted_ca_file)
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def set_versions_and_ciphers(context: ssl.SSLContext, files: ServerFiles) -> None:
    """Apply the TLS versions and cipher suites of `files`.

    Raises:
        BadCertificate: OpenSSL has none of the suites.
    """
    context.minimum_version = _VERSIONS[files.version_min or "TLS1.2"]
    if files.version_max:
        context.maximum_version = _VERSIONS[files.version_max]
    if not files.ciphers:
        return
    names = [CIPHERS[each] for each in files.ciphers if CIPHERS[each]]
    if not names:  # only suites of TLS 1.3
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        return
    try:
        context.set_ciphers(":".join(names))
    except ssl.SSLError as error:
        listed = ",".join(files.ciphers)
        raise BadCertificate(f"OpenSSL supports none of the cipher suites {listed}") from error


def client_context(files: ClientFiles) -> ssl.SSLContext:
    """Return the context of a client. It checks the name or address of the server.

    Raises:
        BadCertificate: a file cannot be read or used.
    """
    context = ClientContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.set_alpn_protocols(["h2"])
    if files.cacert:
        _load_authorities(context, files.cacert)
    else:
        context.load_default_certs()
    if bool(files.cert) != bool(files.key):
        given, lacking = ("certificate", "key") if files.cert else ("key", "certificate")
        raise BadCertificate(f"the client {given} was specified without its {lacking}")
    if files.cert:
        _load_chain(context, files.cert, files.key)
    return context


def reason_of(error: ssl.SSLError) -> str:
    """Return OpenSSL's reason in plain words."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return str(error.verify_message)
    return (error.reason or str(error)).lower().replace("_", " ")


def _load_chain(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    def refuse_password() -> str:
        raise BadCertificate(
            f"key {key_file} is encrypted; remove its password, for example with openssl pkey"
        )

    _check_file("certificate", cert_file)
    _check_file("key", key_file)
    try:
        context.load_cert_chain(cert_file, key_file, refuse_password)
    except ssl.SSLError as error:
        if error.reason in _MISMATCHES:
            text = f"key {key_file} does not match certificate {cert_file}"
        elif error.reason in ("EE_KEY_TOO_SMALL", "CA_KEY_TOO_SMALL"):
            text = (
                f"certificate {cert_file} has a key that is too short for OpenSSL; "
                "issue one with RSA of at least 2048 bits, or with ECDSA"
            )
        else:
            reason = reason_of(error)
            text = f"certificate {cert_file} or its key {key_file} is invalid: {reason}"
        raise BadCertificate(text) from error
    except OSError as error:  # removed since the check above, perhaps to be replaced
        text = f"cannot read certificate {cert_file} or its key {key_file}: {error.strerror}"
        raise BadCertificate(text) from error


def _load_authorities(context: ssl.SSLContext, path: str) -> None:
    _check_file("CA certificate", path)
    try:
        context.load_verify_locations(path)
    except ssl.SSLError as error:
        raise BadCertificate(f"CA certificate {path} is invalid: {reason_of(error)}") from error
    except OSError as error:  # removed since the check above
        raise BadCertificate(f"cannot read CA certificate {path}: {error.strerror}") from error


def _check_file(what: str, path: str) -> None:
    """Raises BadCertificate if a file is unreadable or binary. `ssl` would not name the file."""
    try:
        content = Path(path).read_bytes()
    except OSError as error:
        raise BadCertificate(f"cannot read {what} {path}: {error.strerror}") from error
    if b"\0" in content:
        raise BadCertificate(f"{what} {path} is not UTF-8 text; save it as PEM, in UTF-8")
