"""gRPC status codes, and the encoding of status texts in trailers.

Source: gRPC over HTTP/2, "Responses" (`grpc-message` is percent-encoded UTF-8), and its table from
HTTP status to gRPC status for answers that did not come from a gRPC server.
"""

from __future__ import annotations

from enum import IntEnum
from urllib.parse import unquote_to_bytes


class Status(IntEnum):
    """The gRPC status codes."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


_HTTP_TO_GRPC = {
    400: Status.INTERNAL,
    401: Status.UNAUTHENTICATED,
    403: Status.PERMISSION_DENIED,
    404: Status.UNIMPLEMENTED,
    429: Status.UNAVAILABLE,
    502: Status.UNAVAILABLE,
    503: Status.UNAVAILABLE,
    504: Status.UNAVAILABLE,
}


def status_of_http(http_status: int) -> Status:
    """Return the gRPC status for a plain HTTP answer."""
    return _HTTP_TO_GRPC.get(http_status, Status.UNKNOWN)


_PLAIN = frozenset(range(0x20, 0x7F)) - {ord("%")}
TEXT_CHARS_MAX = 4_096
"""A longer status text is cut. It may quote a request, and clients refuse large trailers."""


def encode_text(text: str) -> bytes:
    """Percent-encode a status text. Printable ASCII except `%` stays unchanged."""
    raw = text[:TEXT_CHARS_MAX].encode("utf-8", "replace")
    if _PLAIN.issuperset(raw):
        return raw
    return b"".join(bytes((octet,)) if octet in _PLAIN else b"%%%02X" % octet for octet in raw)


def decode_text(raw: bytes) -> str:
    """Decode a status text. Malformed parts are kept unchanged."""
    return unquote_to_bytes(raw).decode("utf-8", "replace")
