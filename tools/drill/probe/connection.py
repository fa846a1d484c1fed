"""A connection to one endpoint that reconnects when it is lost, and whose calls have a time limit.

Each call is tried once. Without a connection, it is not sent, and the answer says so. If the
connection breaks during a call, the request may have taken effect.
"""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import dataclass, replace
from time import monotonic_ns
from typing import Final, Protocol

from conclave.node.client.async_connection import AsyncConnection, CallResult, Done, Endpoint
from conclave.node.client.token import NEEDS_LOGIN
from conclave.node.proto import rpc

CONNECT_S: Final = 2.0
AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
AGAIN_S: Final = 0.02
"""Pause between two attempts to connect."""
TIMED_OUT: Final = CallResult(None, "timed out")


class StreamListener(Protocol):
    """Receives the messages of a stream."""

    def message_received(self, message: bytes, at_ns: int) -> None:
        """Handle one message."""

    def stream_ended(self, at_ns: int) -> None:
        """Handle the end of the stream."""


@dataclass(slots=True)
class Login:
    """An etcd user, and the newest token. All connections share it."""

    name: str
    password: str
    token: str = ""
    running: bool = False
    """Whether a connection asks for a new token."""


class ProbeConnection(AsyncConnection):
    """Calls with a common time limit, and streams, to one endpoint."""

    def __init__(self, endpoint: Endpoint, timeout_ms: float, login: Login | None = None) -> None:
        """`login` is used when the endpoint does not know the token."""
        super().__init__(endpoint)
        self._login = login
        self.endpoint = str(endpoint.address)
        self._timeout_ns = round(timeout_ms * 1e6)
        self._deadlines: deque[tuple[int, int]] = deque()
        """Call IDs with their time limits, oldest first. Some of these calls have ended."""
        self._timer_running = False
        self._closed = False
        self._up = asyncio.Event()
        self._opening = self._loop.create_task(self._open())

    async def ready(self) -> None:
        """Wait until connected."""
        await self._up.wait()

    def close(self) -> None:
        """Close the connection for good. After `drop`, it would reconnect."""
        self._closed = True
        self._opening.cancel()
        self.drop()
        self._fail_calls()

    def call(self, path: str, message: bytes, done: Done) -> int | None:
        """Send a request, which ends as `TIMED_OUT` at the latest."""
        call_id = super().call(path, message, done)
        if call_id is not None:
            self._deadlines.append((call_id, monotonic_ns() + self._timeout_ns))
            if not self._timer_running:
                self._watch_time()
        return call_id

    def stream(self, path: str, message: bytes, listener: StreamListener) -> int | None:
        """Open a stream, and send its first message; None = not connected."""

        def done(result: CallResult) -> None:
            if result.sent and result.at_ns is not None:
                listener.stream_ended(result.at_ns)

        call_id = self.open_stream(path, listener.message_received, done)
        if call_id is not None:
            self.send(call_id, message)
        return call_id

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wake the tasks that wait in `ready`."""
        super().connection_made(transport)
        self._up.set()

    def connection_lost(self, exc: Exception | None) -> None:
        """End all calls, and reconnect."""
        self._up.clear()
        self._deadlines.clear()  # the next connection uses the same call IDs
        if not self._closed:
            self._opening = self._loop.create_task(self._open())
        super().connection_lost(exc)

    async def _open(self) -> None:
        while not self._closed:
            try:
                async with asyncio.timeout(CONNECT_S):
                    await self.connect()
            except (OSError, TimeoutError):
                await asyncio.sleep(AGAIN_S)
            else:
                return

    def _end(self, call_id: int, result: CallResult) -> None:
        is_unary = not self.has_stream(call_id)
        super()._end(call_id, result)
        if is_unary:
            self.refused(result.error)

    def refused(self, reason: str) -> None:
        """Reconnect with a new token, if that is why the endpoint refuses a request. One connection
        gets the token for all."""
        login = self._login
        if login is None or not reason.endswith(NEEDS_LOGIN):
            return

        def done(answer: CallResult) -> None:
            login.running = False
            if answer.message is not None:
                login.token = rpc.AuthenticateResponse.FromString(answer.message).token
                use(login.token)

        def use(token: str) -> None:
            self._endpoint = replace(self._endpoint, token=token)
            self.drop()

        if login.token not in ("", self._endpoint.token):
            use(login.token)
        elif not login.running:
            login.running = True
            request = rpc.AuthenticateRequest(name=login.name, password=login.password)
            self.call(AUTHENTICATE, request.SerializeToString(), done)

    def _watch_time(self) -> None:
        """End calls whose time limit has passed. All have the same limit, so the oldest one is the
        next."""
        now_ns = monotonic_ns()
        self._timer_running = True  # also for the calls that `cancel` causes
        while self._deadlines:
            call_id, deadline_ns = self._deadlines[0]
            is_open = call_id in self._open_calls
            if is_open and deadline_ns > now_ns:
                self._loop.call_later((deadline_ns - now_ns) / 1e9, self._watch_time)
                return
            self._deadlines.popleft()
            if is_open:
                self.cancel(call_id, TIMED_OUT)
        self._timer_running = False
