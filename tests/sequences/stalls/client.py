"""A client that sends many requests at once, for loads and benchmarks."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from itertools import islice

from google.protobuf.message import Message

from conclave.node.client.async_connection import AsyncConnection, CallResult, parse_endpoints
from conclave.node.proto import rpc

KV, LEASE, AUTH = "/etcdserverpb.KV", "/etcdserverpb.Lease", "/etcdserverpb.Auth"
WATCH = "/etcdserverpb.Watch/Watch"
OVERLOADED = ("etcdserver: request timed out", "etcdserver: too many requests")
"""Errors with which a server may answer more work than it can do in time."""


class LoadFailed(Exception):
    """The server did not do what the load expects."""


class Client:
    """One connection."""

    def __init__(self, endpoint: str, token: str = "") -> None:
        self.connection = AsyncConnection(*parse_endpoints([endpoint], token=token))

    async def call(self, path: str, request: Message | bytes) -> bytes:
        """Return the response. Raises LoadFailed if there is none."""
        result = await self.connection.request(path, _encoded(request))
        if result.message is None:
            raise LoadFailed(f"{path}: {result.error}")
        return result.message

    async def prepare(self, path: str, requests: Iterable[Message], at_once: int = 200) -> None:
        """Send requests in portions. All of them have to succeed."""
        waiting = iter(requests)
        while portion := list(islice(waiting, at_once)):
            await self.burst(path, portion, tolerated=())

    async def burst(
        self, path: str, requests: Sequence[Message], tolerated: Sequence[str] = OVERLOADED
    ) -> None:
        """Send all requests at once, and wait for their ends."""
        ends = Counter()

        def done(result: CallResult) -> None:
            if result.message is None and result.error not in tolerated:
                ends.fail(result)
            ends.add(1)

        for request in requests:
            self.connection.call(path, _encoded(request), done)
        await ends.reach(len(requests))

    def stream(
        self, path: str, requests: Iterable[Message], take: Callable[[bytes], None], ends: Counter
    ) -> int:
        """Open a stream, and send requests. Its end is a failure of `ends`."""
        call_id = self.connection.open_stream(path, lambda message, _: take(message), ends.fail)
        if call_id is None:
            raise LoadFailed(f"{path}: the stream was not opened")
        for request in requests:
            self.connection.send(call_id, _encoded(request))
        return call_id


class Counter:
    """A number that a task can wait for."""

    def __init__(self) -> None:
        self.count = 0
        self._error: str | None = None
        self._changed = asyncio.Event()

    def add(self, count: int) -> None:
        self.count += count
        self._changed.set()

    def fail(self, result: CallResult) -> None:
        self._error = self._error or result.error
        self._changed.set()

    async def reach(self, count: int) -> None:
        """Wait for exactly this number. Raises LoadFailed if it is exceeded, or a call fails."""
        while self.count < count and self._error is None:
            self._changed.clear()
            await self._changed.wait()
        if self._error is not None or self.count > count:
            raise LoadFailed(self._error or f"received {self.count} instead of {count}")


class Watchers:
    """Counts the responses of watch streams."""

    def __init__(self) -> None:
        self.created = Counter()
        self.events = Counter()
        self.progress = Counter()

    def open(self, client: Client, creates: Iterable[rpc.WatchCreateRequest]) -> int:
        """Open a stream with these watchers, and return its call ID."""
        requests = (rpc.WatchRequest(create_request=create) for create in creates)
        return client.stream(WATCH, requests, self._take, self.events)

    def _take(self, message: bytes) -> None:
        response = rpc.WatchResponse.FromString(message)
        if response.canceled:
            self.events.fail(CallResult(None, f"a watcher was canceled: {response}"))
        elif response.created:
            self.created.add(1)
        elif response.events:
            self.events.add(len(response.events))
        elif response.watch_id == -1:
            self.progress.add(1)


def _encoded(request: Message | bytes) -> bytes:
    return request if isinstance(request, bytes) else request.SerializeToString()
