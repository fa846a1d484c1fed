"""Lets long work report its progress to the code that started it, across all layers.

    with listening(print):                      # a progress bar, or a pipe to another process
        report("reading the snapshot", 5, 20)   # anywhere below, on the same thread

A report is evidence of progress, and callers restart their time limits at it. So work reports after
a step that it has completed, never from a timer.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import NamedTuple

THROTTLE_S = 0.1
RECEIVING = "receiving the snapshot"
"""An activity that counts bytes. Its total tells a save how much space it needs."""
UPLOADING = "uploading the backup"
GRPC_METADATA = b"conclave-progress"
"""With this key, a client asks for progress while a node prepares a snapshot. etcd ignores it."""


class Step(NamedTuple):
    """The progress of one activity, in a unit of its choice."""

    activity: str
    """Words for a progress bar."""
    done: int
    total: int = 0
    """An estimate, which `done` may exceed; 0 = unknown."""


_listener: ContextVar[Callable[[Step], object] | None] = ContextVar("progress", default=None)


def report(activity: str, done: int, total: int = 0) -> None:
    """Pass a step to the listener, if there is one. Call it up to a few hundred times a second."""
    if (listener := _listener.get()) is not None:
        listener(Step(activity, done, total))


@contextmanager
def listening(listener: Callable[[Step], object]) -> Iterator[None]:
    """Receive the reports of this thread or task, instead of an outer listener."""
    token = _listener.set(listener)
    try:
        yield
    finally:
        _listener.reset(token)


def current_listener() -> Callable[[Step], object]:
    """The listener of this thread or task, for work that runs in another."""
    return _listener.get() or (lambda _: None)


def also_listening(listener: Callable[[Step], object]) -> AbstractContextManager[None]:
    """Receive the reports of this thread or task, and pass them on to an outer listener."""
    outer = current_listener()
    return listening(lambda step: (listener(step), outer(step)))


def throttled(listener: Callable[[Step], object]) -> Callable[[Step], None]:
    """Pass only the first step of each activity to a listener, and then one per THROTTLE_S."""
    due, seen = 0.0, set[str]()

    def listen(step: Step) -> None:
        nonlocal due
        if (now := time.monotonic()) >= due or step.activity not in seen:
            seen.add(step.activity)
            due = now + THROTTLE_S
            listener(step)

    return listen
