"""Signals that end a program in good order: its `finally` clauses run, as after Ctrl-C."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import FrameType

ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Terminated(SystemExit):
    """SIGTERM or SIGHUP arrived. Raised where the program was, as KeyboardInterrupt is.

    It is a SystemExit, because event loops log any other exception of a callback and go on.
    """

    code: int

    def __init__(self, number: int = signal.SIGTERM) -> None:
        super().__init__(128 + number)


def take_signals() -> None:
    """Turn SIGINT, SIGTERM and SIGHUP into exceptions, also where the caller ignores SIGINT.

    A shell starts the background jobs of a script with SIGINT ignored, and `kill -INT` would never
    end them. An ignored SIGHUP stays ignored: that is what `nohup` is for.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, _terminate)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        signal.signal(signal.SIGHUP, _terminate)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # else wait() finds no child


def leave_signals() -> None:
    """Let signals end the process at once. For the time after the last `finally` clause."""
    for number in ENDING:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)


@contextmanager
def held_signals() -> Iterator[None]:
    """Let SIGINT, SIGTERM and SIGHUP raise their exception only at the end of the block, so that it
    can start a process and arrange its end. A signal mask would be inherited by that process."""
    from threading import current_thread, main_thread  # quick commands do without it

    arrived = list[int]()

    def raise_arrived() -> None:
        for number in arrived:
            signal.raise_signal(number)

    with ExitStack() as exits:
        exits.callback(raise_arrived)
        # Only the main thread runs handlers.
        for number in ENDING if current_thread() is main_thread() else ():
            if callable(handler := signal.getsignal(number)):
                exits.callback(signal.signal, number, handler)
                signal.signal(number, lambda number, _: arrived.append(number))
        yield


def _terminate(number: int, _: FrameType | None) -> None:
    raise Terminated(number)
