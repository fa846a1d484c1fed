"""Checks with a handshake in memory that a client and a member accept each other's certificates.

This runs before the members start. A member whose certificate no client accepts would look healthy
but serve no requests. Errors have the text that a client would get.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from typing import Any

from conclave.transport.tls.context import (
    BadCertificate,
    client_context,
    reason_of,
    server_context,
)
from conclave.transport.tls.files import ClientFiles, ServerFiles
from conclave.transport.tls.names import common_name_of


@dataclass(frozen=True, slots=True)
class Handshake:
    """The certificates of a successful handshake. Times are in seconds since 1970."""

    not_after: float
    """Expiry of the certificate that expires first."""
    common_name: str
    """Common name of the client's certificate; "" = the client has none."""


def check_handshake(server: ServerFiles, client: ClientFiles, host: str) -> Handshake:
    """Perform a handshake like a client that connects to `host`.

    Raises:
        BadCertificate: a file cannot be used, or one side refuses the other.
    """
    connecting = client_context(client)
    return shake_hands(server_context(server), connecting, server, client, host)


def shake_hands(
    accepting: ssl.SSLContext,
    connecting: ssl.SSLContext,
    server: ServerFiles,
    client: ClientFiles,
    host: str,
) -> Handshake:
    """Perform a handshake between two contexts. Their files are only named in errors.
    `host` is "" if the server's name is not checked.

    Raises:
        BadCertificate: one side refuses the other.
    """
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client_side = connecting.wrap_bio(to_client, to_server, server_hostname=host or None)
    server_side = accepting.wrap_bio(to_server, to_client, server_side=True)
    arrived = False
    while not arrived:
        answered = _step(client_side, f"a client connecting to {host} rejects {server.cert_file}")
        arrived = _step(
            server_side, f"{client.cert or 'a client without a certificate'} is rejected"
        )
        arrived = arrived and answered
    shown = [each.getpeercert() for each in (client_side, server_side)]
    return Handshake(min(map(_expiry, filter(None, shown))), common_name_of(shown[1]))


def _step(side: ssl.SSLObject, refusal: str) -> bool:
    """Continue the handshake of one side. Returns whether it is complete."""
    try:
        side.do_handshake()
    except ssl.SSLWantReadError:
        return False
    except ssl.SSLError as error:
        raise BadCertificate(f"{refusal}: {reason_of(error)}") from error
    return True


def _expiry(certificate: dict[str, Any]) -> float:
    return float(ssl.cert_time_to_seconds(certificate["notAfter"]))
