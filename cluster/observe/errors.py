"""The errors of a reader. All are `OSError`s, like those of the network beneath it."""

from __future__ import annotations

import os
import ssl

from conclave.node.client.connection import describe_error


class Refused(ConnectionError):
    """The member has responded with an error. The text is etcd's."""

    def __init__(self, text: str, status: int) -> None:
        super().__init__(text)
        self.status = status
        """A `transport.grpc.Status`."""


class NeedsUser(Refused):
    """The request has no valid token, or its user lacks the permission."""


class NotEtcd(ConnectionError):
    """The response is not a message of etcd."""

    def __init__(self) -> None:
        super().__init__("it is not etcd")


def describe(error: OSError) -> str:
    """Why a request has failed, in words that follow its endpoint."""
    if isinstance(error, TimeoutError):
        return "timed out"
    # asyncio replaces the system's text by one with the address.
    if not isinstance(error, ssl.SSLError) and (error.errno or 0) > 0:
        return os.strerror(error.errno or 0).lower()
    return describe_error(error) or "the connection was closed"
