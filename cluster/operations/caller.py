"""Tells a running command whether its client still waits for it, and the client its progress.

A command that acts on one node at a time stops when its client has gone. A client goes by closing
the connection. Closing only the sending side is not enough, because `nc` and `socat` do that after
every request. A client that sends the header `Interrupt: half-close` gives it that meaning. It can
then still read what the command has done. Only that stops a restore, which otherwise goes on.
"""

from __future__ import annotations

import asyncio
import json
import select
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from functools import partial

from conclave.cluster.model.errors import ClusterError
from conclave.progress import Step, listening, throttled
from conclave.transport.http1 import Request, Responder

_HAS_LEFT: ContextVar[Callable[[], bool]] = ContextVar("has_left", default=lambda: False)
_INTERRUPTS: ContextVar[Callable[[], bool]] = ContextVar("interrupts", default=lambda: False)
_LOGIN: ContextVar[tuple[str, str] | None] = ContextVar("login", default=None)


def command_context(
    request: Request, response: Responder, login: tuple[str, str] | None = None
) -> Context:
    """The context for the task of a command, in which `caller_has_left` and `caller_login` work.

    Raises:
        ClusterError: the client gave up before its request was read, as it does while the
            supervisor is paused. It has reported a failure, so the command must not run.
    """
    half_close = request.headers.get("interrupt") == "half-close"
    has_left = partial(_is_closed, response, select.POLLRDHUP if half_close else 0)
    if half_close and has_left():
        raise ClusterError("the command was interrupted before it started")
    context = copy_context()
    context.run(_HAS_LEFT.set, has_left)
    has_interrupted = False

    def interrupts() -> bool:
        nonlocal has_interrupted  # the client may disconnect afterwards
        has_interrupted = has_interrupted or (has_left() and not _is_closed(response, 0))
        return has_interrupted

    context.run(_INTERRUPTS.set, interrupts)
    context.run(_LOGIN.set, login)
    return context


def caller_login() -> tuple[str, str] | None:
    """The etcd user and the password that the client has sent with the running command."""
    return _LOGIN.get()


def caller_has_left() -> bool:
    """Whether the client of the running command has disconnected, or has interrupted it."""
    return _HAS_LEFT.get()()


def caller_interrupts() -> bool:
    """Whether the client has interrupted the running command. A disconnection does not count."""
    return _INTERRUPTS.get()()


@contextmanager
def without_caller() -> Iterator[None]:
    """Let a block go on after its client has left."""
    token = _HAS_LEFT.set(lambda: False)
    try:
        yield
    finally:
        _HAS_LEFT.reset(token)


@contextmanager
def sending_progress(response: Responder) -> Iterator[None]:
    """Send the reports of a block and of its threads as interim responses (RFC 9110, 15.2)."""
    loop, transport = asyncio.get_running_loop(), response.transport

    def send(step: Step) -> None:
        # None waits behind another, so the kernel gets each in one piece.
        if transport and not (transport.is_closing() or transport.get_write_buffer_size()):
            document = json.dumps(step._asdict()).encode()
            transport.write(b"HTTP/1.1 102 Processing\r\nprogress: %b\r\n\r\n" % document)

    try:
        with listening(throttled(lambda step: loop.call_soon_threadsafe(send, step))):
            yield
    finally:
        transport = None  # an operation may go on after its response


def _is_closed(response: Responder, events: int) -> bool:
    """poll(2) always reports POLLHUP, which a unix socket has once its peer is closed."""
    transport = response.transport
    if transport is None or transport.is_closing():
        return True
    if (connection := transport.get_extra_info("socket")) is None:  # a transport in memory
        return False
    poller = select.poll()
    poller.register(connection.fileno(), events)
    return bool(poller.poll(0))
