"""The certificate and key files of members and clients, named like etcd's options."""

from __future__ import annotations

import os
from typing import Final, Literal

import msgspec

Version = Literal["", "TLS1.2", "TLS1.3"]
"""A version of TLS as etcd's flags name it; "" = no limit."""
VERSIONS: Final[dict[str, Version]] = {"": "", "TLS1.2": "TLS1.2", "TLS1.3": "TLS1.3"}


class ServerFiles(msgspec.Struct, frozen=True, kw_only=True):
    """The TLS files of a member, in PEM format, and the clients that it accepts.

    Source: etcd client/pkg/transport/listener.go (TLSInfo).
    """

    cert_file: str
    """The certificate, followed by the intermediate certificates."""
    key_file: str
    trusted_ca_file: str = ""
    """Authorities of clients. As in etcd, every client must then have a certificate. "" = clients
    need none."""
    client_cert_auth: bool = False
    """The common name of a client's certificate is its user name, if authentication is on."""
    crl_file: str = ""
    """A list of revoked certificates, in DER or PEM; "" = none."""
    allowed_hostnames: tuple[str, ...] = ()
    """Host names and IP addresses. A client's certificate must have one of them; () = any."""
    version_min: Version = "TLS1.2"
    version_max: Version = ""
    ciphers: tuple[str, ...] = ()
    """Suites for TLS 1.2, by their standard names; () = OpenSSL's choice."""


class ClientFiles(msgspec.Struct, frozen=True, kw_only=True):
    """The TLS files of a client: etcdctl's --cacert, --cert and --key."""

    cacert: str = ""
    """Authorities, or the certificate of the server itself; "" = the system's authorities."""
    cert: str = ""
    """The client's certificate; "" = none."""
    key: str = ""


class PeerFiles(msgspec.Struct, frozen=True, kw_only=True):
    """The TLS files with which a member accepts and dials its peers: etcd's --peer-* flags."""

    server: ServerFiles = ServerFiles(cert_file="", key_file="")
    """Its authorities, allowed names, versions and suites apply to dialed peers too."""
    client_cert_file: str = ""
    """The certificate for dialing; "" = that of `server`."""
    client_key_file: str = ""
    allowed_common_names: tuple[str, ...] = ()
    """A peer's certificate must have one of them; () = any."""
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


def file_stamp(path: str) -> tuple[int, int, int]:
    """Return a value that changes when a file changes; zeros if the file is missing."""
    try:
        found = os.stat(path)
    except OSError:
        return (0, 0, 0)
    return (found.st_mtime_ns, found.st_ino, found.st_size)
