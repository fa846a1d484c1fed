"""Interrupts a rolling command or a restore, and reports what it has done.

The client closes its sending side. The supervisor then begins no further step, and responds when
the current one has ended (`cluster.operations.caller`). An exception in the calling thread, such as
KeyboardInterrupt, does this by itself. Another thread uses an `Interrupter`.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from threading import Lock
from typing import TYPE_CHECKING, Any, TypeVar, cast

if TYPE_CHECKING:
    from conclave.cluster.model.document import Affected

T = TypeVar("T")
REPORT_S = 15.0
"""Limit of the wait for the response after an interruption. A node has 10 s to stop."""


class Interrupter:
    """Interrupts the interruptible commands that other threads send inside of `run`."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._connections: set[socket.socket] = set()
        self._interrupted = False

    def run(self, work: Callable[[], T]) -> T:
        """Call a function whose interruptible commands this object can interrupt."""
        token = _CURRENT.set(self)
        try:
            return work()
        finally:
            _CURRENT.reset(token)

    def interrupt(self) -> bool:
        """Interrupt present and future interruptible commands; returns whether one is running."""
        with self._lock:
            self._interrupted = True
            for connection in self._connections:
                half_close(connection)
            return bool(self._connections)

    @contextmanager
    def _covering(self, connection: socket.socket) -> Iterator[None]:
        with self._lock:
            self._connections.add(connection)
            if self._interrupted:
                half_close(connection)
        try:
            yield
        finally:
            with self._lock:
                self._connections.discard(connection)


_CURRENT: ContextVar[Interrupter | None] = ContextVar("interrupter", default=None)


@contextmanager
def interruptible(connection: socket.socket) -> Iterator[None]:
    """Let this thread's `Interrupter`, if it has one, interrupt the request of a connection."""
    with (_CURRENT.get() or Interrupter())._covering(connection):
        yield


def half_close(connection: socket.socket) -> None:
    """Ask the supervisor to stop the command of a connection."""
    with suppress(OSError):  # it has closed the connection already
        connection.shutdown(socket.SHUT_WR)


def add_response(interruption: BaseException, response: Mapping[str, Any]) -> None:
    """Record in an exception how the interrupted command has ended: with a `result` or an `error`,
    as on the socket."""
    vars(interruption)["response"] = response
    add_report(interruption, response.get("result") or response["error"]["data"])


def response_to(interruption: BaseException) -> dict[str, Any]:
    """What `add_response` has recorded; empty = the command has not reported."""
    return dict(getattr(interruption, "response", {}))


def add_report(interruption: BaseException, found: Mapping[str, Any]) -> None:
    """Record in an exception what the interrupted command has done: as a note below the traceback,
    and as the attribute `affected`.

    Args:
        found: the command's result, or the data of its error.
    """
    if "failed" in found:
        vars(interruption)["affected"] = found
        interruption.add_note("\n".join(report_lines(cast("Affected", found))))


def report_of(interruption: BaseException) -> Affected | None:
    """What `add_report` has recorded; None = the supervisor has not reported."""
    return cast("Affected | None", getattr(interruption, "affected", None))


def report_lines(affected: Affected) -> list[str]:
    """The nodes that an interrupted command has finished, and the reason for each other one."""
    done = f"done: {' '.join(affected['done']) or 'no node'}"
    return [done, *(f"{name}: {reason}" for name, reason in affected["failed"].items())]
