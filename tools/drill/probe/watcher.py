"""A client that watches all keys of the run, and resumes at the next endpoint after a failure.

It moves on when its stream breaks, or when a progress request gets no answer. The next watch begins
at the revision after the last one received.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import cycle
from time import monotonic_ns
from typing import Final

from conclave.node.client import token
from conclave.node.proto import rpc
from conclave.tools.check.convert import watch_created, watch_record
from conclave.tools.check.history import WatchCanceled, WatchEnded, WatchResponse
from conclave.tools.drill.probe.connection import ProbeConnection
from conclave.tools.drill.probe.recorder import Recorder

PATH: Final = "/etcdserverpb.Watch/Watch"
QUESTION: Final = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()).SerializeToString()
"""Any healthy member answers a progress request."""


class Watcher:
    """One subscription: a series of watches, each on its own stream."""

    def __init__(
        self,
        name: str,
        connections: Sequence[ProbeConnection],
        interval: tuple[bytes, bytes],
        after: int,
        recorder: Recorder,
        quiet_s: float,
    ) -> None:
        """Watch the keys of a half-open interval for changes after a revision.

        Args:
            connections: used by this watcher only. It closes them when they are silent.
            quiet_s: after this time without a message, it sends a progress request. After the same
                time again, it moves on.
        """
        self.shown = after
        """All changes up to this revision were received."""
        self.name = name
        self._connections = connections
        self._interval = interval
        self._recorder = recorder
        self._quiet_s = quiet_s
        self._streams = 0
        self._position = 0
        self._watch: int | None = None
        self._asked = rpc.WatchCreateRequest()
        self._connection = connections[0]
        self._finished = False
        self._heard = asyncio.Event()
        self._following = asyncio.get_running_loop().create_task(self._follow())

    async def wait_created(self) -> None:
        """Wait until a member has created the watch."""
        while self._watch is None:
            self._heard.clear()
            await self._heard.wait()

    async def reach(self, revision: int) -> None:
        """Wait until all changes up to a revision were received."""
        while self.shown < revision:
            self._heard.clear()
            await self._heard.wait()

    def finish(self, due_revision: int) -> None:
        """Stop. `due_revision` is the run's last write if the watcher has reached it, or 0."""
        self._finished = True
        self._following.cancel()
        self._end_watch(monotonic_ns(), due_revision)

    async def _follow(self) -> None:
        for connection in cycle(self._connections):
            number = self._open(connection)
            if number is not None:
                await self._wait_for_stream_end(number)
            await asyncio.sleep(0.05)

    def _open(self, connection: ProbeConnection) -> int | None:
        key, range_end = self._interval
        self._streams += 1
        self._position = 0
        self._connection = connection
        self._asked = rpc.WatchCreateRequest(
            key=key, range_end=range_end, start_revision=self.shown + 1
        )
        message = rpc.WatchRequest(create_request=self._asked).SerializeToString()
        return connection.stream(PATH, message, self)

    async def _wait_for_stream_end(self, number: int) -> None:
        """Return when the stream has ended. A silent stream gets a progress request, and is then
        closed."""
        probed = False
        while self._connection.has_stream(number):
            self._heard.clear()
            try:
                async with asyncio.timeout(self._quiet_s):
                    await self._heard.wait()
                probed = False
            except TimeoutError:
                if probed:
                    self._connection.drop()
                else:
                    self._connection.send(number, QUESTION)
                probed = True

    # Called by the connection.

    def message_received(self, message: bytes, at_ns: int) -> None:
        """Record a response."""
        if self._finished:
            return
        response = rpc.WatchResponse.FromString(message)
        stream, position = f"{self.name}.{self._streams}", self._position
        self._position += 1
        if response.created and response.canceled:
            # Some releases of etcd name no reason when they do not know the token.
            self._connection.refused(token.UNKNOWN)
            return
        if not response.created and self._watch is None:
            return  # the member has refused the watch, so its progress means nothing
        if response.created:
            self._watch = response.watch_id
            created = watch_created(
                response,
                self._asked,
                stream=stream,
                position=position,
                at_ns=at_ns,
                subscription=self.name,
                endpoint=self._connection.endpoint,
            )
            self._recorder.write(created)
        else:
            record = watch_record(response, stream=stream, position=position, at_ns=at_ns)
            self._recorder.write(record)
            self._advance(record)
        self._heard.set()

    def stream_ended(self, at_ns: int) -> None:
        """Record the end of the watch. The next one gets its own stream."""
        self._end_watch(at_ns, 0)
        self._heard.set()

    def _advance(self, record: WatchResponse | WatchCanceled) -> None:
        if isinstance(record, WatchCanceled):
            # Skip the compacted revisions.
            self.shown = max(self.shown, record.compact_revision - 1)
            self._watch = None
            self._connection.drop()
        elif record.events:
            self.shown = max(self.shown, record.events[-1].kv.mod_revision)
        else:
            self.shown = max(self.shown, record.revision)

    def _end_watch(self, at_ns: int, due_revision: int) -> None:
        if self._watch is not None:
            stream = f"{self.name}.{self._streams}"
            self._recorder.write(
                WatchEnded(stream, self._position, self._watch, at_ns, due_revision)
            )
            self._watch = None
