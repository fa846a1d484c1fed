"""Follows a watch on one connection, and notices when its member can no longer deliver events.

A member that is paused or cut off keeps its connections open, so its watches look like those of
quiet keys. After a second without events, the client therefore asks the member whether it has a
leader.

The watch itself does not require a leader. So it can read the history, and outlasts an outage of
the whole cluster. HTTP/2 pings would be too slow: etcd allows one in 5 s.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from conclave.node.client.connection import CallFailed, Connection
from conclave.node.proto import rpc
from conclave.transport.errors import ConnectionLost, StreamsExhausted
from conclave.transport.grpc import CallEnded, ClientEvent, MessageReceived, Status, UnaryReply

CHECK_S: Final = 1.0
"""Time without events before a member is asked, and the time that it has for its response."""


@dataclass(frozen=True, slots=True)
class Health:
    """The result of one check of a member."""

    trouble: str | None = None
    """Why it cannot deliver events; None = it can."""


HEALTHY: Final = Health()
SILENT: Final = Health("no response")


def follow(
    connection: Connection, request: rpc.WatchCreateRequest, deadline: float, idle_s: float | None
) -> Iterator[rpc.WatchResponse | Health]:
    """Yield the responses of a watch, and the results of the checks of its member.

    Args:
        deadline: for the first response.
        idle_s: make no checks, but yield an empty response after each such time of silence.

    Raises:
        ConnectionLost, CallFailed: the watch has ended.
    """
    watch_id = connection.open_watch(request)
    check = _Check(connection) if idle_s is None else None
    created = False
    fragments: list[rpc.WatchResponse] = []
    while True:
        wait_s = CHECK_S if idle_s is None else idle_s
        if not created:
            wait_s = min(wait_s, deadline - time.monotonic())
        events = _receive(connection, wait_s)
        if not created and events is None and time.monotonic() >= deadline:
            raise CallFailed(Status.DEADLINE_EXCEEDED, "context deadline exceeded")
        for event in events or ():
            match event:
                case MessageReceived(call_id, message) if call_id == watch_id:
                    created = True
                    # Fragments wait for the last one, so a watch never resumes within a revision.
                    fragments.append(rpc.WatchResponse.FromString(message))
                    if not fragments[-1].fragment:
                        if check is not None and fragments[-1].events:
                            check.postpone()
                        yield from fragments
                        fragments = []
                case CallEnded(call_id, status, text) if call_id == watch_id:
                    if status == Status.UNAVAILABLE:
                        raise ConnectionLost
                    raise CallFailed(status, text)
        if check is not None:
            yield from check.advance(events)
        elif events is None and created:
            yield rpc.WatchResponse()


def health_of(connection: Connection) -> Health:
    """Check the member of a connection that has no other calls.

    Raises:
        ConnectionLost, Unreachable: the member has closed the connection.
    """
    call_id = connection.ask_for_leader()
    while (events := _receive(connection, CHECK_S)) is not None:
        if (health := _result(events, call_id)) is not None:
            return health
    return SILENT


class _Check:
    """Asks the member of a watch for its leader, on the watch's own connection."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._call_id: int | None = None
        """The question that has no response yet."""
        self._due_at = time.monotonic() + CHECK_S

    def postpone(self) -> None:
        """Events have arrived, so the member need not be asked."""
        self._due_at = time.monotonic() + CHECK_S

    def advance(self, events: list[ClientEvent] | None) -> Iterator[Health]:
        """Take the outcome of one `_receive`, and yield a result if there is one."""
        if self._call_id is None:
            if events is None or time.monotonic() >= self._due_at:
                with suppress(StreamsExhausted):  # --max-concurrent-streams=1
                    self._call_id = self._connection.ask_for_leader()
        elif events is None:
            yield SILENT
        elif (health := _result(events, self._call_id)) is not None:
            self._call_id = None
            self.postpone()
            yield health


def _receive(connection: Connection, timeout_s: float) -> list[ClientEvent] | None:
    """Return the next events; None = not a byte has arrived in time."""
    try:
        return connection.exchange(time.monotonic() + timeout_s)
    except CallFailed:
        return None


def _result(events: list[ClientEvent], call_id: int) -> Health | None:
    """Return the result of `ask_for_leader`; None = it is not among the events. A member looks for
    its leader first, so a refusal of the user or the token shows that it has one."""
    for event in events:
        match event:
            case CallEnded(ended, Status.UNAVAILABLE, text) if ended == call_id:
                return Health(text)
            case CallEnded(ended) | UnaryReply(ended) if ended == call_id:
                return HEALTHY
    return None
