"""Tells a drill when the command of `conclave run --drill` has exited.

Command and drill are separate children of `conclave run`, which writes the time to a file. The
drill reads it after its last step. All processes share the monotonic clock.
"""

from __future__ import annotations

import os
import time
from pathlib import Path

from conclave.syscalls import memfd_create


class ExitFile:
    """The file, which is empty while the command runs. It exists only in the memory of this
    process, so not even a kill leaves it behind."""

    def __init__(self) -> None:
        self._descriptor = memfd_create("command-exit")
        self.path = f"/proc/{os.getpid()}/fd/{self._descriptor}"
        """Where other processes read it."""

    def note_exit(self) -> None:
        """Record that the command has just exited."""
        os.write(self._descriptor, b"%d" % time.monotonic_ns())


def exited_ns(path: Path) -> int | None:
    """Return when the command exited; None = it still runs, or `conclave run` was killed."""
    try:
        text = path.read_text()
    except FileNotFoundError:
        return None
    return int(text) if text else None
