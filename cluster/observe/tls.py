"""The TLS contexts with which members are read. They follow renewed certificate files."""

from __future__ import annotations

from contextlib import suppress
from ssl import SSLContext

from conclave.node.client.async_connection import Endpoint
from conclave.node.client.connection import Address, ClientError, tls_context
from conclave.node.client.http import http_context
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.stamp import file_stamp


class Tls:
    """A context for gRPC, and one for HTTP/1: etcd expects the protocol of the handshake."""

    def __init__(self, files: ClientFiles) -> None:
        """Raises `ClientError` if a file cannot be used."""
        self._files = files
        self._stamps = self._file_stamps()
        self._contexts = tls_context(files), http_context(files)

    @property
    def grpc(self) -> SSLContext:
        return self._current()[0]

    @property
    def http(self) -> SSLContext:
        return self._current()[1]

    def _current(self) -> tuple[SSLContext, SSLContext]:
        """Follow renewed files, but keep the contexts while the files are unusable."""
        if (stamps := self._file_stamps()) != self._stamps:
            self._stamps = stamps
            with suppress(ClientError):
                self._contexts = tls_context(self._files), http_context(self._files)
        return self._contexts

    def _file_stamps(self) -> list[tuple[int, int, int]]:
        return [*map(file_stamp, (self._files.cacert, self._files.cert, self._files.key))]


def grpc_endpoint(address: Address, tls: Tls | None, token: str = "") -> Endpoint:
    """Where and how a gRPC connection is opened. `tls` is None only for plain addresses."""
    return Endpoint(address, tls.grpc if tls and address.secure else None, token)
