"""Reads the certificates that a port presents. Nothing is sent after the handshake."""

from __future__ import annotations

import asyncio
import ssl
from contextlib import closing, suppress
from typing import Final

from conclave.node.client.connection import Address
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.inspect import presented_chain

TIMEOUT_S: Final = 3.0
RECEIVE_BYTES: Final = 1 << 16


async def presented(endpoint: str, files: ClientFiles) -> tuple[bytes, ...]:
    """The server's certificate and its intermediates, as DER; empty = it has sent none in time.

    A server sends them before it checks the client, so they are known even if it refuses this one.
    The client's certificate is offered, because etcd logs each handshake that fails.
    """
    address, incoming, outgoing = Address.parse(endpoint), ssl.MemoryBIO(), ssl.MemoryBIO()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # it may have expired
    if files.cert:
        with suppress(OSError):
            context.load_cert_chain(files.cert, files.key, password="")
    tls = context.wrap_bio(incoming, outgoing, server_hostname=address.host)
    with suppress(OSError):
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_connection(address.host, address.port)
            with closing(writer):
                while not _has_shaken_hands(tls):
                    writer.write(outgoing.read())
                    if not (received := await reader.read(RECEIVE_BYTES)):
                        break
                    incoming.write(received)
                writer.write(outgoing.read())
    return tuple(presented_chain(tls))


def _has_shaken_hands(tls: ssl.SSLObject) -> bool:
    try:
        tls.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True
