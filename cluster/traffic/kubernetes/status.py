"""Builds the errors that a trap injects, as kube-apiserver sends them.

The sources are in k8s.io/apiserver/pkg.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from conclave.cluster.kubernetes import protobuf
from conclave.cluster.kubernetes.objects import (
    ERROR,
    LENGTH_BYTES,
    PROTOBUF,
    STATUS,
    Summary,
)
from conclave.cluster.model.trace import KUBERNETES_WRITES, WATCH
from conclave.cluster.traffic.kubernetes.request import STREAMS, ApiRequest
from conclave.transport.http1 import Headers

SWITCHING_PROTOCOLS: Final = 101
NO_CACHE: Final = ("Cache-Control", "no-cache, private")
PLAIN_TEXT: Final = ("Content-Type", "text/plain; charset=utf-8")
TIMEOUT: Final = Summary(
    code=504,
    reason="Timeout",
    message="Timeout: request did not complete within requested timeout"
    " - context deadline exceeded",
)
"""Of a write. Source: endpoints/handlers/finisher."""
READ_TIMEOUT: Final = TIMEOUT._replace(
    message="Timeout: request did not complete within the allotted timeout"
)
"""Source: server/filters/timeout.go, which writes JSON without a kind or a media type."""
STORAGE_ERROR: Final = Summary(code=500, message="etcdserver: request timed out")
"""An error of etcd has no reason. Source: endpoints/handlers/responsewriters/status.go."""
COMPACTED: Final = "The resourceVersion for the provided watch is too old."
"""Ends a watch that has started. Source: storage/etcd3/errors.go."""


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
        PLAIN_TEXT,
        ("Retry-After", "1"),
        ("X-Content-Type-Options", "nosniff"),
    ),
    b"Too many requests, please try again later.\n",
)
"""Its body is not a Status. Source: server/filters/priority-and-fairness.go."""


def rejection(request: ApiRequest, *, again: bool) -> Response:
    """Return the response to a request that is not applied. `again`: it is a retry.

    A watch gets etcd's errors only as events. Other streams are exempt from the limits behind 429.
    """
    if request.subresource in STREAMS or (again and request.verb != WATCH):
        return failure(request.accepted, STORAGE_ERROR)
    return TOO_MANY_REQUESTS


def timeout(request: ApiRequest) -> Response:
    """Return the response to a request that gets no result. A stream has no time limit."""
    if request.is_stream:
        return failure(request.accepted, STORAGE_ERROR)
    if request.verb in KUBERNETES_WRITES:
        return failure(request.accepted, TIMEOUT)
    body = msgspec.json.encode(_document(READ_TIMEOUT)) + b"\n"
    return Response(READ_TIMEOUT.code, (NO_CACHE, PLAIN_TEXT), body)


def delayed(request: ApiRequest) -> Response:
    """Return the timeout of a write that is still in the network. It stands for the client's own
    timeout, so its text is not the API server's."""
    message = "Timeout: the request is delayed in the network"
    return failure(request.accepted, TIMEOUT._replace(message=message))


def too_old(version: int, oldest: int) -> str:
    """Return the message for a watch that cannot start. Source: storage/cacher."""
    return f"too old resource version: {version} ({oldest})"


def failure(encoding: str, status: Summary) -> Response:
    """Return the response with a Status."""
    return Response(status.code, (NO_CACHE, ("Content-Type", encoding)), _encode(encoding, status))


def audited(request: ApiRequest, response: Response, new_id: str) -> Response:
    """Add the ID that each response has. Source: endpoints/filters/audit_init.go."""
    audit_id = request.http.headers.get("audit-id") or new_id
    return response._replace(headers=(("Audit-Id", audit_id), *response.headers))


def watch_head(encoding: str) -> Response:
    """Return the head of the response to a watch."""
    media_type = f"{encoding};stream=watch" if encoding == PROTOBUF else encoding
    return Response(200, (NO_CACHE, ("Content-Type", media_type)))


def expired_event(encoding: str, message: str) -> bytes:
    """Return the frame that ends a watch whose version is older than the server's history."""
    status = _encode(encoding, Summary(code=410, reason="Expired", message=message))
    if encoding != PROTOBUF:
        return msgspec.json.encode({"type": ERROR, "object": msgspec.Raw(status.strip())}) + b"\n"
    event = protobuf.encode({1: ERROR, 2: protobuf.encode({1: status})})
    return len(event).to_bytes(LENGTH_BYTES) + event


def _encode(encoding: str, status: Summary) -> bytes:
    if encoding != PROTOBUF:
        return msgspec.json.encode({"kind": STATUS, "apiVersion": "v1"} | _document(status)) + b"\n"
    fields: dict[int, int | str | bytes] = {
        1: b"",
        2: "Failure",
        3: status.message,
        4: status.reason,
    }
    if status.reason == TIMEOUT.reason:
        fields[5] = b""  # the details
    return protobuf.wrap("v1", STATUS, protobuf.encode(fields | {6: status.code}))


def _document(status: Summary) -> dict[str, object]:
    document: dict[str, object] = {"metadata": {}, "status": "Failure", "message": status.message}
    if status.reason:
        document["reason"] = status.reason
    if status.reason == TIMEOUT.reason:
        document["details"] = {}
    return document | {"code": status.code}
