"""Tells a drill about the command of `conclave run --drill`: its process, and how it has exited.

Command and drill are separate children of `conclave run`, which writes these facts to a file. All
processes share the monotonic clock.
"""

from __future__ import annotations

import os
import time
from pathlib import Path

import msgspec

from conclave.syscalls import memfd_create


def cluster_of_run(pid: int) -> str:
    """Return the name of the cluster that a process of `conclave run` starts without `-c`."""
    return f"run-{pid}"


class CommandFacts(msgspec.Struct, frozen=True, kw_only=True):
    """A line of the file. The last one is valid."""

    pid: int | None = None
    tap: str | None = None
    """The name of its trace, with `--trace`."""
    exited_ns: int | None = None
    exit_code: int = 0
    is_interrupted: bool = False
    """`conclave run` had received a signal before the command exited."""


class CommandFile:
    """The file. It exists only in the memory of this process, so not even a kill leaves it
    behind."""

    def __init__(self) -> None:
        self._descriptor = memfd_create("command")
        self._facts = CommandFacts()
        self.path = f"/proc/{os.getpid()}/fd/{self._descriptor}"
        """Where other processes read it."""

    def note_tap(self, name: str) -> None:
        """Record that the command is traced."""
        self._note(tap=name)

    def note_process(self, pid: int) -> None:
        """Record the command's process."""
        self._note(pid=pid)

    def note_exit(self, code: int, is_interrupted: bool) -> None:
        """Record that the command has just exited."""
        at_ns = time.monotonic_ns()
        self._note(pid=None, exited_ns=at_ns, exit_code=code, is_interrupted=is_interrupted)

    def _note(self, **changes: object) -> None:
        self._facts = msgspec.structs.replace(self._facts, **changes)
        os.write(self._descriptor, msgspec.json.encode(self._facts) + b"\n")


def read_command(path: Path) -> CommandFacts:
    """Return the facts. There are none if `conclave run` was killed."""
    try:
        *lines, _ = path.read_bytes().split(b"\n")
    except OSError:
        return CommandFacts()
    return msgspec.json.decode(lines[-1], type=CommandFacts) if lines else CommandFacts()
