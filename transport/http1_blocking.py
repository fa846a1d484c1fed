"""A small HTTP/1.1 client for blocking sockets. The caller connects, and sets the timeout.

    connection.sendall(encode_request("GET", "/health", {"Host": host}))
    with connection.makefile("rb") as stream:
        response = Response(stream)
        print(response.status, response.body())

Quick commands such as `conclave status` load this module, so it imports neither h11 nor
`http.client`, which would take a fifth of their time. Code on an event loop uses `http1_client`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import BinaryIO

LINE_BYTES_MAX = 64 * 1024
HEADERS_MAX = 100
READ_BYTES = 1 << 20
"""Limit of one read, because a read allocates its memory before any byte has arrived."""
CONTINUE = 100
WITHOUT_BODY = (204, 304)


class InvalidResponse(ConnectionError):
    """The server's response is not valid HTTP."""


class IncompleteResponse(ConnectionError):
    """The server closed the connection before the end of its response."""


def encode_request(
    method: str, target: str, headers: Mapping[str, str], body: bytes = b""
) -> bytes:
    """Return the bytes of a request. `target` is the path and query, already percent-encoded.

    Raises:
        ValueError: the target or a header is not printable ASCII.
    """
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {it}" for name, it in headers.items())]
    if body or method != "GET":
        lines.append(f"Content-Length: {len(body)}")
    if not all(map(str.isprintable, lines)):
        raise ValueError("the HTTP request contains a control character")
    return "\r\n".join([*lines, "", ""]).encode("ascii") + body


class Response:
    """Reads a response's status and headers at once, and its body with `body` or `chunks`.

    Each read raises `InvalidResponse`, `IncompleteResponse` or the socket's own `OSError`.
    """

    def __init__(self, stream: BinaryIO) -> None:
        self._stream = stream
        self._body_bytes = 0
        self.status = self._read_status()
        self.headers = dict(self._read_headers())
        """The names are in lower case."""
        if self.status == CONTINUE:
            self.status, self.headers = self._read_status(), dict(self._read_headers())

    def body(self, bytes_max: int | None = None) -> bytes:
        """Return the body, or only its first `bytes_max` bytes."""
        if self.status in WITHOUT_BODY:
            return b""
        if self.headers.get("transfer-encoding", "").lower() == "chunked":
            return b"".join(self.chunks(bytes_max))
        length = self.headers.get("content-length", "")
        if not length.isdecimal():  # the body ends with the connection
            return self._stream.read(-1 if bytes_max is None else bytes_max)
        if bytes_max is not None:
            return self._stream.read(min(int(length), bytes_max))
        return b"".join(self._read_exactly(int(length)))

    def chunks(self, bytes_max: int | None = None) -> Iterator[bytes]:
        """Yield a chunked body as it arrives, or only its first `bytes_max` bytes."""
        while size := self._read_chunk_size():
            if bytes_max is not None and self._body_bytes + size >= bytes_max:
                yield from self._read_exactly(bytes_max - self._body_bytes)
                return
            yield from self._read_exactly(size)
            self._read_line()
        self.headers.update(self._read_headers())  # the trailers

    def _read_status(self) -> int:
        line = self._read_line()
        if not line:
            raise IncompleteResponse("Remote end closed connection without response")
        version, _, rest = line.partition(b" ")
        if not version.startswith(b"HTTP/1.") or not rest[:3].isdigit():
            raise InvalidResponse(line.decode("latin-1"))
        return int(rest[:3])

    def _read_headers(self) -> Iterator[tuple[str, str]]:
        for _ in range(HEADERS_MAX + 1):
            if not (line := self._read_line()):
                return
            name, _colon, value = line.decode("latin-1").partition(":")
            yield name.lower(), value.strip()
        raise InvalidResponse(f"got more than {HEADERS_MAX} headers")

    def _read_chunk_size(self) -> int:
        digits = self._read_line().partition(b";")[0].strip()
        if not digits:
            raise IncompleteResponse(f"IncompleteRead({self._body_bytes} bytes read)")
        if digits.strip(b"0123456789abcdefABCDEF"):
            raise InvalidResponse(f"invalid chunk size {digits[:20]!r}")
        return int(digits, 16)

    def _read_exactly(self, size: int) -> Iterator[bytes]:
        while size:
            if not (piece := self._stream.read(min(size, READ_BYTES))):
                raise IncompleteResponse(
                    f"IncompleteRead({self._body_bytes} bytes read, {size} more expected)"
                )
            self._body_bytes += len(piece)
            size -= len(piece)
            yield piece

    def _read_line(self) -> bytes:
        return self._stream.readline(LINE_BYTES_MAX).rstrip(b"\r\n")
