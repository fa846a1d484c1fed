"""The TLS contexts of the proxy. Like a member, it reads certificates again when they change."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import Final, Generic, NamedTuple, TypeVar

from conclave.cluster.model.trace import KUBERNETES
from conclave.cluster.traffic.call import Origin
from conclave.cluster.traffic.plan import Member
from conclave.node.client.connection import Address
from conclave.transport.tls import ClientFiles, ServerFiles
from conclave.transport.tls.check import check_handshake
from conclave.transport.tls.context import BadCertificate, client_context, server_context
from conclave.transport.tls.stamp import file_stamp

ALPN: Final = {"grpc": "h2", "http": "http/1.1", KUBERNETES: "http/1.1"}
KEPT_MAX: Final = 1_000
"""Contexts of one kind. Each service may have its own certificate."""
T = TypeVar("T")


class ClientIdentity(NamedTuple):
    """How the proxy connects to a member."""

    context: ssl.SSLContext
    user: str
    """The etcd user that its certificate names; "" = certificates name no users."""


class Contexts:
    """The contexts of all taps.

    Args:
        files: the proxy accepts etcd's clients with them; None = without TLS.
        of_members: the members have the same files. The service then checks their certificate
            itself, and gets its own error for one that has expired.
    """

    def __init__(self, files: ServerFiles | None, *, of_members: bool) -> None:
        self._files = files
        self._of_members = of_members
        self._servers = Renewed[ssl.SSLContext]()
        self._clients = Renewed[ClientIdentity]()

    def server(self, member: Member) -> ssl.SSLContext | None:
        """Return the context with which the proxy accepts a connection; None = it has no TLS.

        Raises:
            BadCertificate: the files have never been usable.
        """
        files = member.plane.server if member.plane else self._files
        if files is None:
            return None
        paths = files.cert_file, files.key_file, files.trusted_ca_file
        load = _plane_context if member.plane else server_context
        return self._servers.get(files, paths, partial(load, files))

    def client(self, origin: Origin) -> ClientIdentity:
        """Return the identity for a connection to the member. Raises like `server`."""
        plane = origin.member.plane
        files = plane.client if plane else origin.tap.tls or ClientFiles()
        paths = files.cacert, files.cert, files.key
        return self._clients.get(
            (files, origin.protocol), paths, partial(self._identity, files, origin)
        )

    def _identity(self, files: ClientFiles, origin: Origin) -> ClientIdentity:
        context, user = client_context(files), ""
        context.set_alpn_protocols([ALPN[origin.protocol]])  # etcd expects the protocol it names
        if self._files and self._of_members and not origin.member.plane:
            context.verify_mode = ssl.CERT_NONE
            if self._files.client_cert_auth:
                host = Address.parse(origin.member.endpoint).host
                user = check_handshake(self._files, files, host).common_name
        return ClientIdentity(context, user)


class Renewed(Generic[T]):
    """Values that are loaded from certificate files."""

    def __init__(self) -> None:
        self._kept: dict[Hashable, tuple[object, T]] = {}
        """Each value, after the stamps of its files."""

    def get(self, key: Hashable, paths: Iterable[str], load: Callable[[], T]) -> T:
        """Return the value. It stays the same while its files are unusable, such as half replaced.

        Raises:
            BadCertificate: there is no earlier value.
        """
        stamps, kept = [file_stamp(path) for path in paths], self._kept.get(key)
        if kept is None and len(self._kept) >= KEPT_MAX:
            self._kept.clear()
        if kept is None or kept[0] != stamps:
            try:
                self._kept[key] = stamps, load()
            except BadCertificate:
                if kept is None:
                    raise
        return self._kept[key][1]


def _plane_context(files: ServerFiles) -> ssl.SSLContext:
    context = server_context(files)
    context.set_alpn_protocols([ALPN[KUBERNETES]])
    return context
