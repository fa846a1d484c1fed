"""Finds the certificates that Go accepts and OpenSSL does not, before a member relies on them.

Python cannot change OpenSSL's rules for a chain. They are stricter about key usages, Netscape's
certificate type, short keys, and issuers that only their signature tells apart. A list of such
differences would be incomplete, so a member tries its certificates in a handshake with itself.
"""

from __future__ import annotations

import ssl
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from conclave.transport.tls.check import shake_hands
from conclave.transport.tls.context import BadCertificate, reason_of
from conclave.transport.tls.files import ClientFiles
from conclave.transport.tls.inspect import any_serial_number
from conclave.transport.tls.peer import PeerContexts
from conclave.transport.tls.peer_files import PeerFiles

if TYPE_CHECKING:
    from cryptography import x509

RSA_BITS_MIN: Final = 2048
_LONGER_KEY: Final = f"use a CA with RSA of at least {RSA_BITS_MIN} bits, or with ECDSA"
_IDENTIFIER: Final = "issue the certificate with an authority key identifier"
_REMEDIES: Final[dict[int | str, str]] = {
    7: f"OpenSSL tries only one of the CAs that have the same subject; {_IDENTIFIER}",
    9: "",  # not yet valid
    10: "",  # expired; a renewed file applies without a restart
    18: f"it has the subject of its CA; {_IDENTIFIER}, or with another subject",
    26: "issue it with the key usage digitalSignature, with the extended key usages serverAuth "
    "and clientAuth, and without nsCertType; a CA needs both extended key usages, or none",
    67: _LONGER_KEY,
    "CA_KEY_TOO_SMALL": _LONGER_KEY,
}
"""By the code of a failed verification (openssl/x509_vfy.h), or the reason of another error."""
_OTHER: Final = "use a certificate that openssl verify accepts, and TLS flags that suit it"


class Problem(NamedTuple):
    """Why a member does not accept its own certificate."""

    text: str
    remedy: str
    """Empty if it may work unchanged: it is valid at another time, or peers trust other CAs."""


def peer_problem(files: PeerFiles) -> Problem | None:
    """Return why a peer with the same files would refuse this member; None = it would not.

    Raises:
        BadCertificate: a file cannot be used.
    """
    contexts, server = PeerContexts(files), files.server
    if (accepting := contexts.accepting) is None or files.self_signed:
        return None
    paths = dict.fromkeys(filter(None, (server.cert_file, files.client_cert_file)))

    def refusal() -> ssl.SSLError | None:
        try:
            shake_hands(accepting, contexts.dialing, server, ClientFiles(), "")
        except BadCertificate as error:
            return cast(ssl.SSLError, error.__cause__)
        return None

    if (first := refusal()) is None:
        return None
    for path in paths:
        if not _is_issued(path, server.trusted_ca_file):  # assume that the peers trust it
            accepting.load_verify_locations(path)
            contexts.dialing.load_verify_locations(path)
    lasting = refusal()
    text = f"OpenSSL does not accept {' or '.join(paths)}: {reason_of(lasting or first)}"
    if lasting is None:
        return Problem(text, "")
    return Problem(text, _REMEDIES.get(getattr(lasting, "verify_code", lasting.reason), _OTHER))


def check_authorities(path: str) -> None:
    """Check that OpenSSL can accept the clients of at least one authority in a file.

    Raises:
        BadCertificate: it cannot.
    """
    flaws = [_flaw_of(each) for each in _certificates(path)]
    if flaws and all(flaws):
        raise BadCertificate(f"OpenSSL accepts no client of the CA in {path}: {flaws[0]}")


def _flaw_of(authority: x509.Certificate) -> str:
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
    from cryptography.x509.oid import ExtendedKeyUsageOID as Usage

    with suppress(
        ValueError, UnsupportedAlgorithm, x509.ExtensionNotFound, x509.DuplicateExtension
    ):
        key = authority.public_key()
        if isinstance(key, RSAPublicKey) and key.key_size < RSA_BITS_MIN:
            return f"its RSA key has fewer than {RSA_BITS_MIN} bits"
        usages = authority.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        if Usage.ANY_EXTENDED_KEY_USAGE in usages and Usage.CLIENT_AUTH not in usages:
            return "its extended key usages have anyExtendedKeyUsage, but not clientAuth"
    return ""


def _is_issued(path: str, authorities_path: str) -> bool:
    """Whether a trusted key has signed a certificate of the file, regardless of other rules."""
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    authorities = _certificates(authorities_path)
    for certificate in _certificates(path):
        for authority in authorities:
            with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
                certificate.verify_directly_issued_by(authority)
                return True
    return False


def _certificates(path: str) -> list[x509.Certificate]:
    """Empty if the file cannot be read. Loading it into a context reports that."""
    from cryptography import x509  # slow to load

    try:
        with any_serial_number():
            return x509.load_pem_x509_certificates(Path(path).read_bytes())
    except (OSError, ValueError, x509.InvalidVersion):
        return []
