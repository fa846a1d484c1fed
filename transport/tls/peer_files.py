"""The TLS settings between the members of `conclave-etcd`."""

from __future__ import annotations

import msgspec

from conclave.transport.tls.files import ServerFiles


class PeerFiles(msgspec.Struct, frozen=True, kw_only=True):
    """The TLS files with which a member accepts and dials its peers: etcd's --peer-* flags."""

    server: ServerFiles = ServerFiles(cert_file="", key_file="")
    """Its authorities, allowed names, versions and suites apply to dialed peers too."""
    client_cert_file: str = ""
    """The certificate for dialing; "" = that of `server`."""
    client_key_file: str = ""
    skip_client_san_verification: bool = False
    """The certificate of a dialer need not name its address."""
    self_signed: bool = False
    """Certificates are generated, and not verified (etcd --peer-auto-tls)."""

    @property
    def paths(self) -> list[str]:
        """The files that are set."""
        server = self.server
        served = (server.cert_file, server.key_file, server.trusted_ca_file, server.crl_file)
        return [path for path in (*served, self.client_cert_file, self.client_key_file) if path]
