"""The certificate and key files of members and clients, named like etcd's options."""

from __future__ import annotations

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
    allowed_common_names: tuple[str, ...] = ()
    """A client's certificate must have one of them; () = any."""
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
