"""A blocking HTTP/1.1 client for unix sockets: one request per connection.

The standard library's client would take a fifth of the command line's time budget to import. This
one talks only to the supervisor, which answers with a Content-Length or in chunks.
"""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from shlex import quote
from typing import Any, BinaryIO

from conclave.cluster.directories.known_clusters import holder
from conclave.cluster.host import exit_message
from conclave.cluster.host.accounts import is_trusted, user_name
from conclave.cluster.host.ownership import peer_uid
from conclave.cluster.host.places import SOCKET_PATH_MAX
from conclave.cluster.host.refusal import refusal
from conclave.cluster.model.errors import (
    ClusterError,
    Forbidden,
    NotRunning,
    WaitTimeout,
    error_from,
)

LINE_BYTES_MAX = 64 * 1024
FORBIDDEN = 403
REFUSED = 400
"""The lowest HTTP status of an error."""


class HttpAnswer:
    """A response whose headers were read. Read its body once, with `body` or `lines`."""

    def __init__(self, connection: socket.socket, stream: BinaryIO) -> None:
        self._connection = connection
        self._stream = stream
        version, _, rest = self._line().partition(b" ")
        if not version:
            raise NotRunning("the supervisor ended while it answered")
        if not version.startswith(b"HTTP/1."):
            raise ClusterError("the management socket does not speak HTTP")
        self.status = int(rest.partition(b" ")[0])
        self.headers = dict(self._headers())

    def body(self) -> bytes:
        """The whole body. Closes the connection."""
        with self:
            if self.headers.get("transfer-encoding") == "chunked":
                return b"".join(self._chunks())
            length = int(self.headers.get("content-length", "0"))
            content = self._stream.read(length)
            if len(content) < length:
                raise NotRunning("the supervisor ended while it answered")
            return content

    def lines(self) -> Iterator[bytes]:
        """The body line by line, as it arrives, until the supervisor ends it or exits."""
        rest = b""
        with self:
            for chunk in self._chunks():
                *complete, rest = (rest + chunk).split(b"\n")
                yield from complete

    def __enter__(self) -> HttpAnswer:
        return self

    def __exit__(self, *_: object) -> None:
        self._stream.close()
        self._connection.close()

    def _headers(self) -> Iterator[tuple[str, str]]:
        while line := self._line():
            name, _, value = line.partition(b":")
            yield name.decode("ascii").lower(), value.strip().decode("latin-1")

    def _chunks(self) -> Iterator[bytes]:
        while text := self._line():
            length = int(text, 16)
            content = self._stream.read(length)
            self._line()
            if length == 0:
                return
            yield content

    def _line(self) -> bytes:
        return self._stream.readline(LINE_BYTES_MAX).rstrip(b"\r\n")


def dial(path: Path, timeout_s: float | None) -> socket.socket:
    """Connect to a socket of this user or of root. Root may connect to every user's.

    Raises:
        OSError: no process listens there.
        Forbidden: a process of another user listens there.
    """
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    connection.settimeout(timeout_s)
    try:
        if len(os.fsencode(path)) <= SOCKET_PATH_MAX:
            connection.connect(os.fsencode(path))
        else:
            folder = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                connection.connect(f"/proc/self/fd/{folder}/{path.name}")
            finally:
                os.close(folder)
        owner = peer_uid(connection)
        if not is_trusted(owner) and os.geteuid() != 0:
            raise Forbidden(
                f"the process that listens at {path} belongs to {user_name(owner)}",
                hint=f"rm {quote(str(path))}, or run the command as {user_name(owner)}",
            )
    except BaseException:
        connection.close()
        raise
    return connection


def connect(
    path: Path, timeout_s: float | None, otherwise: Callable[[], Path] | None = None
) -> tuple[socket.socket, Path]:
    """Connect to a supervisor; returns the connection and the path of its socket.

    Args:
        otherwise: finds another socket of the same supervisor, if no process listens at `path`.

    Raises:
        NotRunning: no process listens.
        WaitTimeout: the supervisor accepts no connection.
        Forbidden, Conflict: the supervisor, or a folder above its socket, belongs to another user.
    """
    try:
        try:
            return dial(path, timeout_s), path
        except (FileNotFoundError, ConnectionRefusedError, PermissionError):
            if otherwise is None or (other := otherwise()) == path:
                raise
            path = other
            return dial(path, timeout_s), path
    except TimeoutError:
        raise _no_answer(timeout_s) from None
    except PermissionError as error:
        raise refusal(error, path) from error
    except (OSError, ValueError) as error:
        raise _not_running(path, error) from error


def request(
    path: Path,
    method: str,
    target: str,
    body: bytes = b"",
    *,
    timeout_s: float | None,
    otherwise: Callable[[], Path] | None = None,
) -> HttpAnswer:
    """Send one request.

    Args:
        timeout_s: limit for each read; None = no limit, for a followed stream.
        otherwise: as `connect`.

    Raises:
        ClusterError: as `connect`, or the supervisor does not answer.
    """
    connection, path = connect(path, timeout_s, otherwise)
    try:
        head = (
            f"{method} {target} HTTP/1.1\r\nHost: conclave\r\nConnection: close\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        # The supervisor may refuse and close before it has read everything. Its answer still
        # counts.
        with suppress(BrokenPipeError):
            connection.sendall(head.encode("ascii") + body)
        answer = HttpAnswer(connection, connection.makefile("rb"))
    except TimeoutError:
        connection.close()
        raise _no_answer(timeout_s) from None
    except (OSError, ValueError) as error:
        connection.close()
        raise _not_running(path, error) from error
    if answer.status == FORBIDDEN:
        answer.body()
        raise Forbidden(f"the cluster at {path} belongs to another user")
    return answer


def checked(answer: HttpAnswer) -> HttpAnswer:
    """The response, if it is no error.

    Raises:
        ClusterError: the error that the supervisor answered.
    """
    if answer.status >= REFUSED:
        raise error_from(json.loads(answer.body())["error"])
    return answer


def _no_answer(timeout_s: float | None) -> WaitTimeout:
    text = f"the supervisor did not answer within {timeout_s or 0:g} s"
    return WaitTimeout(text, hint="conclave doctor")


def _not_running(path: Path, error: Exception) -> NotRunning:
    if ended := exit_message.read(path.parent):
        text = f"the supervisor ended: {ended}"
    elif isinstance(error, ConnectionRefusedError) and holder(path.parent / "pid") is None:
        text = "the supervisor ended without a message, as after kill -9"
    else:
        text = f"no supervisor answers at {path}"
    return NotRunning(text, hint="conclave up", data={"cause": str(error)})


def request_json(
    path: Path,
    method: str,
    target: str,
    body: bytes = b"",
    *,
    timeout_s: float | None,
    otherwise: Callable[[], Path] | None = None,
) -> dict[str, Any]:
    """Send one request and return the JSON document of the response.

    Raises:
        ClusterError: as `request`, or the error that the supervisor answered.
    """
    try:
        answer = request(path, method, target, body, timeout_s=timeout_s, otherwise=otherwise)
        document: dict[str, Any] = json.loads(answer.body())
    except TimeoutError:
        raise WaitTimeout(f"the supervisor did not finish within {timeout_s:g} s") from None
    except (ConnectionError, ValueError) as error:
        raise NotRunning("the supervisor ended while it answered") from error
    if "error" in document:
        raise error_from(document["error"])
    return document
