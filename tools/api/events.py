"""Yields the events of a cluster, in order and without gaps, until its supervisor exits."""

from __future__ import annotations

import json
import weakref
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from queue import Empty, SimpleQueue
from threading import Thread
from typing import Self

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import Event
from conclave.cluster.model.errors import Conflict, NotRunning, WaitTimeout
from conclave.tools.api.boundary import names_cluster
from conclave.tools.api.diagnostics import with_diagnostics


@names_cluster(lambda self: self._client.name)
class EventStream:
    """An iterator of events. `close`, or the end of its `with` block, ends it, also from another
    thread."""

    def __init__(self, client: ClusterClient, since: int | None, timeout_s: float | None) -> None:
        """Yield the events after `since`; None = from now on. `timeout_s` is for each."""
        self._client = client
        self._timeout_s = timeout_s
        self._is_closed = False
        self._connection = _Connection(client)
        self._seq = self._connection.seq if since is None else since
        """The number of the last event that the caller has."""
        try:
            self._earlier = self._events_before(self._connection)
        except BaseException:
            self.close()
            raise

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        """The next event.

        Raises:
            StopIteration: the stream is closed, or the supervisor has exited.
            WaitTimeout: there was none in time. The stream stays open.
            Conflict: the supervisor no longer has the next events.
        """
        with with_diagnostics(self._client):
            while not self._is_closed:
                if self._earlier:
                    event = self._earlier.popleft()
                elif (received := self._connection.receive(self._timeout_s)) is not None:
                    event = received
                else:
                    self._reconnect()
                    continue
                self._seq = event["seq"]
                return event
        self.close()  # another thread may have closed it during a reconnection
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End the iteration, and close its connection."""
        self._is_closed = True
        self._connection.close()

    def _reconnect(self) -> None:
        """Go on if the same supervisor still runs. It disconnects a client that reads too slowly,
        such as a paused one."""
        if self._is_closed:
            return
        with suppress(NotRunning):
            connection = _Connection(self._client)
            if connection.pid == self._connection.pid:
                self._earlier = self._events_before(connection)
                self._connection = connection
                return
        self.close()

    def _events_before(self, connection: _Connection) -> deque[Event]:
        """The events between the caller's last one and the first of a connection."""
        if self._seq == connection.seq:
            return deque()
        kept = self._client.events(since=self._seq)
        events = deque(event for event in kept if event["seq"] <= connection.seq)
        # `since=0` asks for all that are kept. A restart of the supervisor does not reset `seq`.
        if self._seq and len(events) != connection.seq - self._seq:
            raise Conflict(
                f"the supervisor does not have the events after {self._seq}",
                hint="read the status again, and follow the events without since",
                data={"seq": connection.seq},
            )
        return events


class _Connection:
    """The events from one moment on. A thread reads them, so that a timeout cannot tear a line."""

    def __init__(self, client: ClusterClient) -> None:
        answer = client.open_events()
        self.close = weakref.finalize(self, answer.cut)
        """Also runs when the stream is dropped, as after a `break`."""
        lines = answer.lines()
        try:
            snapshot = json.loads(next(lines))
        except (StopIteration, ConnectionError):
            raise NotRunning("the supervisor exited before it completed its response") from None
        self.seq: int = snapshot["seq"]
        """The number of the last event before this connection."""
        self.pid: int = snapshot["status"]["supervisor"]["pid"]
        self._events: SimpleQueue[Event | None] = SimpleQueue()
        Thread(target=_read, args=(lines, self._events), daemon=True).start()

    def receive(self, timeout_s: float | None) -> Event | None:
        """The next event; None = the connection has ended."""
        try:
            event = self._events.get(timeout=timeout_s)
        except Empty:
            raise WaitTimeout("timed out waiting for an event") from None
        if event is None:
            self._events.put(None)  # for the next call
        return event


def _read(lines: Iterator[bytes], events: SimpleQueue[Event | None]) -> None:
    try:
        with suppress(ConnectionError):  # the supervisor was killed
            for line in lines:
                events.put(json.loads(line))
    finally:
        events.put(None)
