"""Reads an HTTP page of an etcd member, such as /health or /metrics, without an event loop."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from contextlib import ExitStack

from conclave.node.client.connection import Address, Unreachable, tls_context
from conclave.transport.http1_blocking import (
    Response,
    encode_request,
)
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
        with ExitStack() as exits:
            connection = exits.enter_context(address.connect(timeout_s))
            if address.secure:
                secured = http_context(tls).wrap_socket(connection, server_hostname=address.host)
                connection = exits.enter_context(secured)
            head = {"Host": authority(address), "Accept-Encoding": "identity", **(headers or {})}
            connection.sendall(encode_request("GET", path, head))
            response = Response(exits.enter_context(connection.makefile("rb")))
            return response.status, response.body(bytes_max)
    except OSError as error:
        raise Unreachable(str(error)) from error


def authority(address: Address) -> str:
    """The value of the header Host."""
    host = address.host if address.host.isascii() else address.host.encode("idna").decode()
    return f"[{host}]:{address.port}" if ":" in host else f"{host}:{address.port}"
