"""The `ssl` contexts between members, each of which is both server and client.

Source: etcd client/pkg/transport/listener.go (ServerConfig, ClientConfig).
"""

from __future__ import annotations

import ssl

from conclave.transport.tls.admission import Admission
from conclave.transport.tls.context import (
    client_context,
    server_context,
    set_versions_and_ciphers,
)
from conclave.transport.tls.files import ClientFiles, ServerFiles
from conclave.transport.tls.names import ClientContext
from conclave.transport.tls.peer_files import PeerFiles


class PeerContexts:
    """The contents of a member's peer files at one moment."""

    def __init__(self, files: PeerFiles) -> None:
        """Read the files.

        Raises:
            BadCertificate: a file cannot be used.
        """
        server = files.server
        self.accepting = _accepting(server) if server.cert_file else None
        """None = the member has no certificate."""
        self.dialing = _dialing(files)
        self._admission = Admission(server)

    def refusal(self, tls: ssl.SSLObject) -> str:
        """Return why a peer is refused after its handshake; "" = it is admitted. As in etcd, the
        allowed names apply to both the dialer and the listener."""
        return "" if tls.context.verify_mode == ssl.CERT_NONE else self._admission.refusal(tls)


def _accepting(files: ServerFiles) -> ssl.SSLContext:
    context = server_context(files)
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0
    if files.client_cert_auth and not files.trusted_ca_file:
        context.load_default_certs(ssl.Purpose.CLIENT_AUTH)
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def _dialing(files: PeerFiles) -> ssl.SSLContext:
    server = files.server
    if files.self_signed:
        context: ssl.SSLContext = ClientContext(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_mode = ssl.CERT_NONE
    else:
        context = client_context(
            ClientFiles(
                cacert=server.trusted_ca_file,
                cert=files.client_cert_file or server.cert_file,
                key=files.client_key_file or server.key_file,
            )
        )
        context.hostname_checks_common_name = False  # as in Go
    set_versions_and_ciphers(context, server)
    return context
