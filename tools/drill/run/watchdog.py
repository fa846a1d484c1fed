"""Aborts a drill when a limit under the drill file's key `abort` is exceeded.

    clients cannot write for too long ───┐
    the supervisor of a target objects ──┤
    a command of `abort` fails ──────────┴─► no further step, and all faults are undone at once

A target is an existing cluster that conclave did not start.

The watchdog has a thread of its own, because a step may wait for half a minute.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from threading import Event, Thread
from typing import Final, Self

from conclave.tools.scenario.errors import ExecFailed, StepFailed
from conclave.tools.scenario.plan.drill import Abort
from conclave.tools.scenario.plan.variable import as_written, for_shell, variables_in
from conclave.tools.scenario.run.execute import execute
from conclave.tools.settings.shell_command import shell_command
from conclave.wording import format_duration

POLL_S: Final = 0.25


class Watchdog:
    """A context manager that checks the limits from entry to exit.

    Args:
        unavailable_ms: returns for how long clients could not write.
        environment: returns the variables for the commands.
        end: stops the steps, and undoes all faults. It is called from the thread.
        objection: returns why the supervisor of a target ends the drill; None = there is no target.
    """

    def __init__(
        self,
        limits: Abort,
        unavailable_ms: Callable[[], float],
        environment: Callable[[], Mapping[str, str]],
        end: Callable[[], object],
        objection: Callable[[], str] | None = None,
    ) -> None:
        self._target_objection = objection
        self._limits = limits
        self._unavailable_ms = unavailable_ms
        self._environment = environment
        self._end = end
        self._exited = Event()
        self._thread = Thread(target=self._watch, daemon=True)
        self.reason = ""
        """Why the drill was ended; "" = it was not."""

    def __enter__(self) -> Self:
        """Begin to watch.

        Raises:
            StepFailed: a command fails already. No step was executed.
        """
        if reason := self._run_abort_commands(self._exited.is_set):
            raise StepFailed(f"no step was executed: {reason}")
        if self._limits != Abort() or self._target_objection is not None:
            self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._exited.set()
        if self._thread.is_alive():
            self._thread.join()

    def _watch(self) -> None:
        asked_s = time.monotonic()
        while not self._exited.wait(POLL_S):
            if not self._is_over() and time.monotonic() - asked_s >= self._limits.every_ms / 1e3:
                asked_s = time.monotonic()
                failure = self._run_abort_commands(self._is_over)
                self.reason = self.reason or failure
            if self.reason:
                self._end()
                return

    def _is_over(self) -> bool:
        """Check all limits but the commands, and set `reason`. Also called while a command runs."""
        if not self.reason and self._target_objection is not None:
            self.reason = self._target_objection()
        limit_ms = self._limits.unavailable_ms
        if not self.reason and limit_ms is not None and (ms := self._unavailable_ms()) > limit_ms:
            self.reason = f"clients could not write for {format_duration(ms)}"
        return bool(self.reason) or self._exited.is_set()

    def _run_abort_commands(self, stopped: Callable[[], bool]) -> str:
        """Run the commands. Return why one of them ends the drill; "" = none does."""
        for command in self._limits.command:
            words, timeout_s = shell_command(for_shell(command)), self._limits.every_ms / 1e3
            environment = {**self._environment(), **variables_in(command)}
            try:
                execute(words, environment, timeout_s, stopped)
            except ExecFailed as error:
                return "" if self._exited.is_set() else f"{as_written(command)}: {error.message}"
        return ""
