"""Waits for the end of processes that are not children of the test.

A zombie has ended: its parent may be a container's first process, which may never collect it.
"""

from __future__ import annotations

import os
import select
import signal
from collections.abc import Iterable
from contextlib import suppress

import psutil

from conclave import syscalls

DEADLINE_S = 60.0


def wait_ended(processes: Iterable[psutil.Process | int]) -> None:
    """Wait until all these processes, or their pids, have ended."""
    for process in processes:
        try:
            descriptor = syscalls.pidfd_open(process if isinstance(process, int) else process.pid)
        except ProcessLookupError:
            continue
        ready, _, _ = select.select([descriptor], [], [], DEADLINE_S)
        os.close(descriptor)
        assert ready, f"{process} still runs"


def end_all(processes: list[psutil.Process]) -> None:
    """Kill all processes at once and wait for their end."""
    for process in processes:
        with suppress(ProcessLookupError):
            os.kill(process.pid, signal.SIGKILL)
    wait_ended(processes)
