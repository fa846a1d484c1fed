"""Reclaims disk space by compacting the whole database, when an operator asks for it, or some
ranges of it.

LevelDB keeps the space of deleted records until a compaction reaches them. A *rewrite* compacts
everything, which takes many seconds for a large database. It runs on its own thread, inside LevelDB
and without the GIL, so reads and writes continue.

Used by the loop's thread. A process that ends does not wait for a rewrite. LevelDB recovers from an
interrupted one as from any crash.
"""

import threading
from collections.abc import Callable
from functools import partial
from typing import Protocol

from conclave.store.engine import Engine, Ranges
from conclave.store.errors import NotFreed, check

EVERYTHING = (b"\x00", b"\xff")
"""A range that contains all keys of a member's database. They begin with letters."""
Shortage = list[NotFreed]
"""The result of a rewrite. It has an element if the rewrite could not free the space."""


class Rewriter(Protocol):
    """Runs one rewrite at a time."""

    @property
    def busy(self) -> bool:
        """Whether a rewrite is running."""

    def begin(self, ranges: Ranges = (), clean: Ranges = (), *, thorough: bool = True) -> Shortage:
        """Start a rewrite of `ranges`; () = of everything but `clean`. None may be running. The
        result is valid when the rewrite has ended. `thorough` is that of `Engine.rewrite`."""


class ThreadRewriter:
    """Runs a rewrite on its own thread."""

    def __init__(self, engine: Engine, die: Callable[[BaseException], None]) -> None:
        """`die` ends the process. It is called on the rewriting thread with the exception."""
        self._engine = engine
        self._die = die
        self._thread: threading.Thread | None = None

    @property
    def busy(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def begin(self, ranges: Ranges = (), clean: Ranges = (), *, thorough: bool = True) -> Shortage:
        check(not self.busy, "a rewrite is already running")
        shortage: Shortage = []
        work = partial(rewrite, self._engine, ranges, clean, thorough=thorough)
        self._thread = threading.Thread(
            target=self._run, args=(work, shortage), name="store-rewriter", daemon=True
        )
        self._thread.start()
        return shortage

    def _run(self, work: Callable[[], Shortage], shortage: Shortage) -> None:
        try:
            shortage += work()
        except BaseException as error:
            self._die(error)


def rewrite(engine: Engine, ranges: Ranges, clean: Ranges, *, thorough: bool) -> Shortage:
    try:
        for lo, hi in ranges:
            engine.compact(lo, hi)
        if not ranges:
            engine.rewrite(*EVERYTHING, clean, thorough=thorough)
    except NotFreed as shortage:
        return [shortage.with_traceback(None)]
    return []
