"""Builds the errors that a trap injects, as kube-apiserver sends them.

Source: k8s.io/apiserver, pkg/server/filters (priority-and-fairness.go, timeout.go) and
pkg/storage/cacher (`newErrWatcher`).
"""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from conclave.cluster.traffic.kubernetes import protobuf
from conclave.cluster.traffic.kubernetes.objects import (
    ERROR,
    LENGTH_BYTES,
    PROTOBUF,
    STATUS,
    Summary,
)
from conclave.transport.http1 import Headers

NO_CACHE: Final = ("Cache-Control", "no-cache, private")
TIMEOUT: Final = Summary(
    code=504,
    reason="Timeout",
    message="Timeout: request did not complete within the allotted timeout",
)
INTERNAL_ERROR: Final = Summary(
    code=500, reason="InternalError", message="Internal error occurred: etcdserver: no leader"
)


class Response(NamedTuple):
    """The head of a response. An error also has its body here."""

    status: int = 0
    headers: Headers = ()
    body: bytes = b""

    def header(self, name: str) -> str:
        """Return the value of a header. `name` is in lower case."""
        return next((value for each, value in self.headers if each.lower() == name), "")


TOO_MANY_REQUESTS: Final = Response(
    429,
    (
        NO_CACHE,
        ("Content-Type", "text/plain; charset=utf-8"),
        ("Retry-After", "1"),
        ("X-Content-Type-Options", "nosniff"),
    ),
    b"Too many requests, please try again later.\n",
)
"""From API Priority and Fairness. Its body is not a Status."""


def failure(encoding: str, status: Summary) -> Response:
    """Return the response with a Status."""
    return Response(status.code, (NO_CACHE, ("Content-Type", encoding)), _encode(encoding, status))


def watch_head(encoding: str) -> Response:
    """Return the head of the response to a watch."""
    media_type = f"{encoding};stream=watch" if encoding == PROTOBUF else encoding
    return Response(200, (NO_CACHE, ("Content-Type", media_type)))


def expired_event(encoding: str, version: int, oldest: int) -> bytes:
    """Return the frame that ends a watch whose version is older than the server's history."""
    message = f"too old resource version: {version} ({oldest})"
    status = _encode(encoding, Summary(code=410, reason="Expired", message=message))
    if encoding != PROTOBUF:
        return msgspec.json.encode({"type": ERROR, "object": msgspec.Raw(status.strip())}) + b"\n"
    event = protobuf.encode({1: ERROR, 2: protobuf.encode({1: status})})
    return len(event).to_bytes(LENGTH_BYTES) + event


def _encode(encoding: str, status: Summary) -> bytes:
    if encoding == PROTOBUF:
        message = protobuf.encode(
            {1: b"", 2: "Failure", 3: status.message, 4: status.reason, 6: status.code}
        )
        return protobuf.wrap("v1", STATUS, message)
    head = {"kind": STATUS, "apiVersion": "v1", "metadata": {}, "status": "Failure"}
    facts = {"message": status.message, "reason": status.reason, "code": status.code}
    return msgspec.json.encode(head | facts) + b"\n"
