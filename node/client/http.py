"""A blocking HTTP request, for pages such as /health and /metrics."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException

from conclave.node.client.connection import Address, Unreachable, tls_context
from conclave.transport.tls.files import ClientFiles


def http_context(files: ClientFiles | None) -> ssl.SSLContext:
    """Create a TLS context that offers HTTP/1.1. etcd expects the protocol that was agreed in the
    handshake (ALPN), so the context for gRPC would not work. Raises as `tls_context`."""
    context = tls_context(files)
    context.set_alpn_protocols(["http/1.1"])
    return context


def http_get(
    endpoint: str,
    path: str,
    tls: ClientFiles | None,
    timeout_s: float,
    *,
    headers: Mapping[str, str] | None = None,
    bytes_max: int | None = None,
) -> tuple[int, bytes]:
    """Return the status and the body of a page, on a connection of its own.

    Args:
        endpoint: as for `Address.parse`. `tls` is used if it begins with https://.
        timeout_s: of each step, such as the connection or one read.
        bytes_max: the body is cut to this size.

    Raises:
        ClientError: the endpoint or a TLS file is invalid, or there is no answer in HTTP.
    """
    address = Address.parse(endpoint)
    try:
        with closing(HTTPConnection(address.host, address.port)) as http:
            http.sock = address.connect(timeout_s)
            if address.secure:
                http.sock = http_context(tls).wrap_socket(http.sock, server_hostname=address.host)
            http.request("GET", path, headers=headers or {})
            answer = http.getresponse()
            return answer.status, answer.read(bytes_max)
    except (OSError, HTTPException) as error:
        raise Unreachable(str(error)) from error
