"""Sends requests to a supervisor's management socket, one request per connection.

This module checks the socket's owner, notices a supervisor that hangs, and turns each failure into
a `ClusterError`. Every command loads it, so the code for failures and for interruptions is
imported where it is needed.
"""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from pathlib import Path
from shlex import quote
from typing import Any, BinaryIO

from conclave.cluster.client.patience import (
    SILENCE_S,
    Countdown,
    Patience,
    cluster_name,
    unresponsive,
)
from conclave.cluster.directories.known_clusters import holder, start_hint
from conclave.cluster.host.accounts import is_trusted, user_name
from conclave.cluster.host.ownership import listening_pid, peer_uid
from conclave.cluster.host.places import SOCKET_PATH_MAX
from conclave.cluster.model.errors import ClusterError, Forbidden, NotRunning, error_from
from conclave.transport.http1_blocking import (
    LINE_BYTES_MAX,
    IncompleteResponse,
    InvalidResponse,
    Response,
    encode_request,
)
from conclave.transport.readable import readable

FORBIDDEN = 403
REFUSED = 400
"""The lowest HTTP status of an error."""
LOOK_S = 0.1
"""Time between two looks at a supervisor that has not responded yet."""
PING_S = 1.0
"""During a long command, the client asks this often whether the supervisor still responds."""
HEADERS = {"Host": "conclave", "Connection": "close"}
PING = encode_request("GET", "/livez", HEADERS)
INTERIM = b"HTTP/1.1 102 Processing\r\nprogress: "


class HttpAnswer:
    """A response whose headers were read. Read its body once, with `body` or `lines`."""

    def __init__(self, connection: socket.socket, path: Path) -> None:
        self._connection = connection
        self._path = path
        self._stream: BinaryIO = connection.makefile("rb")
        try:
            self._response = Response(self._stream)
        except IncompleteResponse:
            raise NotRunning("the supervisor exited before it completed its response") from None
        except InvalidResponse:
            raise ClusterError("the management socket sent an invalid HTTP response") from None
        self.status, self.headers = self._response.status, self._response.headers

    def body(self) -> bytes:
        """The whole body. Closes the connection."""
        with self:
            if self.headers.get("transfer-encoding") == "chunked":
                return b"".join(self._chunks())
            try:
                return self._response.body()
            except IncompleteResponse:
                raise NotRunning("the supervisor exited before it completed its response") from None

    def lines(self) -> Iterator[bytes]:
        """The body line by line, as it arrives, until the supervisor ends it or exits."""
        rest = b""
        with self:
            for chunk in self._chunks():
                *complete, rest = (rest + chunk).split(b"\n")
                yield from complete

    def cut(self) -> None:
        """End `lines` from another thread."""
        with suppress(OSError):  # it has ended already
            self._connection.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> HttpAnswer:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        # The garbage collector may have closed the stream already, and `with` refuses a closed one.
        with self._connection as connection, closing(self._stream):
            if isinstance(error, TimeoutError):
                waited_s = connection.gettimeout() or 0.0
                raise unresponsive(self._path, listening_pid(connection), waited_s) from None

    def _chunks(self) -> Iterator[bytes]:
        with suppress(IncompleteResponse):  # a stream ends when the supervisor exits
            yield from self._response.chunks()


def dial(path: Path, timeout_s: float | None) -> socket.socket:
    """Connect to a socket of this user or of root. Root may connect to every user's.

    Raises:
        BlockingIOError: too many connections wait to be accepted.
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
                f"cannot trust the socket {path}: the process listening on it belongs to another "
                f"user, {user_name(owner)}",
                hint=f"run the command as {user_name(owner)}, or delete the socket: "
                f"rm {quote(str(path))}",
            )
    except BaseException:
        connection.close()
        raise
    return connection


def connect(
    path: Path, countdown: Countdown, otherwise: Callable[[], Path] | None = None
) -> tuple[socket.socket, Path]:
    """Connect to a supervisor; returns the connection and the path of its socket.

    Args:
        otherwise: finds another socket of the same supervisor, if no process listens at `path`.

    Raises:
        NotRunning: no process listens.
        Unresponsive: the supervisor accepts no connection.
        Forbidden, Conflict: the supervisor, or a folder above its socket, belongs to another user.
    """
    try:
        try:
            return _dial_in_time(path, countdown), path
        except (FileNotFoundError, ConnectionRefusedError, PermissionError):
            if otherwise is None or (other := otherwise()) == path:
                raise
            path = other
            return _dial_in_time(path, countdown), path
    except PermissionError as error:
        from conclave.cluster.host.refusal import refusal

        raise refusal(error, path) from error
    except (OSError, ValueError) as error:
        raise _not_running(path, error) from error


def _dial_in_time(path: Path, countdown: Countdown) -> socket.socket:
    """Connect, also if the listen backlog is full for a while. connect(2) then fails at once."""
    while True:
        try:
            return dial(path, SILENCE_S)
        except BlockingIOError:
            time.sleep(LOOK_S)
        from conclave.cluster.client.supervisor_process import locking_pid

        countdown.check(path, locking_pid(path))


def request(
    path: Path,
    method: str,
    target: str,
    body: bytes = b"",
    *,
    timeout_s: float | Patience,
    otherwise: Callable[[], Path] | None = None,
    follow: bool = False,
    stoppable: bool = False,
) -> HttpAnswer:
    """Send one request.

    Args:
        timeout_s: limit until the response begins.
        otherwise: as `connect`.
        follow: the body is a stream that may be silent for any time.
        stoppable: an exception stops the command, and gets its response (`interruption`).

    Raises:
        ClusterError: as `connect`, or the supervisor does not answer.
    """
    patience = timeout_s if isinstance(timeout_s, Patience) else Patience(timeout_s)
    countdown, read_s = Countdown(patience), min(patience.total_s, patience.silence_s)
    connection, path = connect(path, countdown, otherwise)
    headers = HEADERS | {
        "Interrupt": "half-close",
        "Progress": "extend" if patience.extends else "report",
        "Content-Type": "application/json",
    }
    with ExitStack() as on_failure:
        on_failure.callback(connection.close)  # `enter_context` imports `inspect` on Python 3.15
        try:
            connection.settimeout(max(read_s, LOOK_S))
            with _reporting(connection, path) if stoppable else nullcontext():
                # The supervisor may refuse and close before it has read everything. Its answer
                # still counts.
                with suppress(BrokenPipeError):
                    connection.sendall(encode_request(method, target, headers, body))
                _await_response(connection, path, countdown)
            answer = HttpAnswer(connection, path)
        except TimeoutError:
            raise unresponsive(path, listening_pid(connection), read_s) from None
        except (OSError, ValueError) as error:
            raise _not_running(path, error) from error
        on_failure.pop_all()
    if follow:
        connection.settimeout(None)
    if answer.status == FORBIDDEN:
        answer.body()
        raise Forbidden(f"the cluster at {path} belongs to another user")
    return answer


def _await_response(connection: socket.socket, path: Path, countdown: Countdown) -> None:
    """Wait until the response begins. A second connection tells a long command from a supervisor
    that hangs.

    Raises:
        Unresponsive: as `Countdown.check`.
    """
    with closing(_Pings(path)) as pings:
        while True:
            if readable(connection.fileno(), timeout_s=LOOK_S):
                if not _take_progress(connection):
                    return
                countdown.note_progress()
            countdown.check(path, listening_pid(connection), pings.silent_s())


def _take_progress(connection: socket.socket) -> bool:
    """Read an interim response and report its step; False = the final response is next."""
    if not connection.recv(len(INTERIM), socket.MSG_PEEK).startswith(INTERIM):
        return False
    from conclave.progress import report

    # Without a buffer, which would take the beginning of the next response.
    with connection.makefile("rb", buffering=0) as stream:
        lines = b"".join(stream.readline(LINE_BYTES_MAX) for _ in range(3))
    step = json.loads(lines.removeprefix(INTERIM))
    report(step["activity"], step["done"], step["total"])
    return True


class _Pings:
    """Asks a supervisor every PING_S whether it responds."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._heard = time.monotonic()
        self._asked: float | None = None
        """When the unanswered ping was first tried. Silence counts from then, because this process
        may have been paused itself."""
        self._ping: socket.socket | None = None

    def silent_s(self) -> float:
        """Send or receive a ping; returns for how long the supervisor has been silent."""
        now = time.monotonic()
        if now - self._heard < PING_S:
            return 0.0
        self._asked = self._asked or now
        try:
            if self._ping is None:
                self._ping = dial(self._path, 0.0)
                self._ping.send(PING)
            self._ping.recv(LINE_BYTES_MAX)
        except BlockingIOError:  # no response yet, or a full backlog
            return now - self._asked + PING_S
        except (OSError, Forbidden):
            pass  # it is shutting down, or its socket was deleted
        self.close()
        self._heard, self._asked, self._ping = now, None, None
        return 0.0

    def close(self) -> None:
        """Close the connection of an unanswered ping."""
        if self._ping is not None:
            self._ping.close()


@contextmanager
def _reporting(connection: socket.socket, path: Path) -> Iterator[None]:
    """An interruption of the block stops the command, and waits for its report."""
    from conclave.cluster.client.interruption import (
        REPORT_S,
        add_response,
        half_close,
        interruptible,
    )

    try:
        with interruptible(connection):
            yield
    except ClusterError:
        raise
    except BaseException as interruption:
        half_close(connection)
        with suppress(ClusterError, OSError, ValueError):
            _await_response(connection, path, Countdown(Patience(REPORT_S)))
            add_response(interruption, json.loads(HttpAnswer(connection, path).body()))
        raise


def checked(answer: HttpAnswer) -> HttpAnswer:
    """Return the response, unless it is an error.

    Raises:
        ClusterError: the error that the supervisor answered.
    """
    if answer.status >= REFUSED:
        raise error_from(json.loads(answer.body())["error"])
    return answer


def _not_running(path: Path, error: Exception) -> NotRunning:
    from conclave.cluster.host import exit_message

    if ended := exit_message.read(path.parent):
        text = f"the supervisor exited: {ended}"
    elif isinstance(error, ConnectionRefusedError) and holder(path.parent / "pid") is None:
        text = "the supervisor exited without a message, possibly after kill -9"
    else:
        text = f"no supervisor is listening on {path}"
    return NotRunning(text, hint=start_hint(cluster_name(path)), data={"cause": str(error)})


def request_json(
    path: Path,
    method: str,
    target: str,
    body: bytes = b"",
    *,
    timeout_s: float | Patience,
    otherwise: Callable[[], Path] | None = None,
    stoppable: bool = False,
) -> dict[str, Any]:
    """Send one request and return the JSON document of the response.

    Raises:
        ClusterError: as `request`, or the error that the supervisor answered.
    """
    try:
        answer = request(
            path,
            method,
            target,
            body,
            timeout_s=timeout_s,
            otherwise=otherwise,
            stoppable=stoppable,
        )
        document: dict[str, Any] = json.loads(answer.body())
    except (ConnectionError, ValueError) as error:
        raise NotRunning("the supervisor exited before it completed its response") from error
    if "error" in document:
        raise error_from(document["error"])
    return document
