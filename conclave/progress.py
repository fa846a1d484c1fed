"""Lets long work report its progress to the code that started it, across all layers.

    with listening(print):                      # a progress bar, or a pipe to another process
        report("reading the snapshot", 5, 20)   # anywhere below, on the same thread

A report is evidence of progress, and callers restart their time limits at it. So work reports after
a step that it has completed, never from a timer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple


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
