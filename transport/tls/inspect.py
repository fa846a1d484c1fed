"""Reads certificates that others have issued."""

from __future__ import annotations

import ssl
import warnings
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def any_serial_number() -> Iterator[None]:
    """Silence the warning of `cryptography` about a serial number of 0. RFC 5280 forbids it, but
    Go and OpenSSL accept it, and Cluster API writes such authorities."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Parsed a .*serial number")
        yield


def presented_chain(tls: ssl.SSLObject) -> list[bytes]:
    """The certificates that the other end has sent, as DER, also if the handshake has failed."""
    # The public method exists from Python 3.13 on, and calls this one.
    chain = tls._sslobj.get_unverified_chain()  # type: ignore[attr-defined]
    return [ssl.PEM_cert_to_DER_cert(each.public_bytes()) for each in chain or ()]
