"""The means by which a search acts on a run while another thread performs it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from threading import Barrier, BrokenBarrierError, Event

from conclave.tools.explore.model.result import CleanResult


@dataclass(frozen=True, kw_only=True)
class RunControl:
    """The defaults are those of a single run on a calm machine."""

    ended: Event = field(default_factory=Event)
    """Ends the run early. The run also sets it at its own end."""
    load: Callable[[float], float] = lambda _: 0.0
    """As `Machine.load`."""
    lockstep: Barrier | None = None
    """Keeps runs at the same step, so that they use a shared port or file at the same time."""
    on_step: Callable[[CleanResult], None] | None = None
    """Gets the result so far of a `FirstRun`, whenever it has the objects of a step."""

    def keep_step(self) -> None:
        """Wait for the other runs, unless one of them has ended."""
        if self.lockstep is not None:
            with suppress(BrokenBarrierError):
                self.lockstep.wait()

    def end(self) -> None:
        """End the run, and let no other run wait for it."""
        self.ended.set()
        if self.lockstep is not None:
            self.lockstep.abort()
