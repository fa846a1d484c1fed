"""Checks that a client with the files of `conclave env` can still connect to the nodes.

The check is a TLS handshake in memory, so faults and a busy node do not affect it. Its server has
the certificates that the nodes serve, which depend on the engine:

    conclave   the last set of files that could be loaded (`node.api.handshake`)
    etcd       certificate and key as they are now, and the authorities of each node's start

Source: etcd's client/pkg/transport/listener.go (baseConfig, ServerConfig).
"""

from __future__ import annotations

import os
import ssl
from contextlib import suppress
from math import inf

from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import replace

from conclave.cluster.model.document import HealthReason
from conclave.cluster.model.hints import either
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.expiry import Expiries, renewal
from conclave.cluster.settings.tls import Credentials
from conclave.transport.tls.check import shake_hands
from conclave.transport.tls.context import BadCertificate, client_context, server_context
from conclave.transport.tls.stamp import file_stamp

ACCEPTED_S = 10.0
REFUSED_S = 1.0
"""For how long each result holds while no file changes. Validity also depends on the clock."""


class ConnectionCheck:
    """Follows the certificate files of a running cluster."""

    def __init__(self, credentials: Credentials, config: ClusterConfig) -> None:
        self.expiries = Expiries(credentials, reloads_authorities=config.engine != "etcd")
        self._credentials = credentials
        self._config = config
        self._served: ssl.SSLContext | None = None
        self._served_stamps: object = None
        self._stamps = self._accepted_stamps = self._file_stamps()
        self._checked_s = -inf
        self._refusal = self._shake_hands()

    def node_started(self, name: str) -> None:
        """Note that a node has read the files."""
        self.expiries.node_started(name)
        self._checked_s = -inf

    def reasons(self, now_s: float) -> list[HealthReason]:
        """Why clients cannot connect; empty = they can. `now_s` is in seconds since 1970."""
        stamps, holds_s = self._file_stamps(), REFUSED_S if self._refusal else ACCEPTED_S
        if stamps != self._stamps or not 0 <= now_s - self._checked_s < holds_s:
            self._stamps, self._checked_s, self._refusal = stamps, now_s, self._shake_hands()
            if not self._refusal:
                self._accepted_stamps = stamps
        # OpenSSL does not say which certificate of a chain has expired.
        expired = self.expiries.reasons(self._config, now_s)
        return expired or ([self._reason()] if self._refusal else [])

    def _reason(self) -> HealthReason:
        changed = [path for path, now in self._stamps.items() if now != self._accepted_stamps[path]]
        hint = renewal(self._config, changed or [self._credentials.server.cert_file])
        if "not yet valid" in self._refusal:
            hint = either("check this machine's clock", hint)
        text = f"clients cannot connect: {self._refusal}"
        if changed and not any(path in text for path in changed):
            text += f" ({' and '.join(changed)} changed)"
        return {"member": None, "code": "certificate", "text": text, "hint": str(hint)}

    def _file_stamps(self) -> dict[str, object]:
        return {
            path: (file_stamp(path), os.access(path, os.R_OK)) for path in self._credentials.paths
        }

    def _shake_hands(self) -> str:
        """The error of a handshake; "" = it succeeds."""
        server, client = self._credentials.server, self._credentials.client
        try:
            contexts = self._server_context(), client_context(client)
            shake_hands(*contexts, server, client, self._config.host)
        except BadCertificate as error:
            return str(error)
        return ""

    def _server_context(self) -> ssl.SSLContext:
        files = self._credentials.server
        if self._config.engine != "etcd":
            stamps = [*map(file_stamp, (files.cert_file, files.key_file, files.trusted_ca_file))]
            if stamps != self._served_stamps:
                self._served_stamps = stamps
                with suppress(BadCertificate):
                    self._served = server_context(files)
            return self._served or server_context(files)
        context = server_context(replace(files, trusted_ca_file=""))
        if trusted := self.expiries.trusted():
            encoded = b"".join(each.public_bytes(Encoding.DER) for each, _ in trusted)
            context.load_verify_locations(cadata=encoded)
            context.verify_mode = ssl.CERT_REQUIRED
        return context
