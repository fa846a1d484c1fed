"""Runs one step of a scenario once."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Callable, Mapping
from math import inf
from pathlib import Path
from random import Random
from types import FrameType
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.scenario import Function
from conclave.tools.explore.model.waits import FUNCTION_POLL_S
from conclave.tools.scenario.errors import ExecFailed, ExecKilled, StepFailed
from conclave.tools.scenario.plan.step import Restart, Shell, Start, Step, Stop, step_name
from conclave.tools.scenario.run.environment import exec_variables
from conclave.tools.scenario.run.execute import execute_step
from conclave.tools.scenario.run.perform import Performer

MESSAGE_LINES: Final = 7
LIBRARY_DIRECTORIES: Final = frozenset({"site-packages", "dist-packages"})
IsLate = Callable[[], bool]


def attempt_step(
    step: Step, client: ClusterClient, variables: Mapping[str, str], is_late: IsLate
) -> list[str]:
    """Run a step once, and return its output. It is given up when `is_late` returns True.

    Raises:
        ExecKilled: it was given up.
        ExecFailed: it has failed.
    """
    match step:
        case Shell():
            return execute_step(
                step, {**exec_variables(client.status()), **variables}, inf, is_late
            )
        case Function():
            _call_in_thread(lambda: step.act(client), is_late)
        case Start() | Stop() | Restart():
            # A replica may be in that state already: the fault can have changed the roles.
            try:
                client.call(step_name(step), **step.params(0))
            except ClusterError as error:
                raise ExecFailed(error.message) from error
        case _:
            performer = Performer(client, lambda: 0.0, lambda _: None, lifetime_ms=0)
            try:
                performer.perform([step], Random(0))  # noqa: S311
            except StepFailed as error:
                # The report names the step already, but not one that is nested in it.
                is_named = performer.failed_step and performer.failed_step.steps == (step,)
                cause = error.__cause__
                failure = cause if is_named and isinstance(cause, ClusterError) else error
                raise ExecFailed(failure.message) from error
    return []


def _call_in_thread(act: Callable[[], object], is_late: IsLate) -> None:
    """A function that hangs is left behind, because nothing can end it."""
    clock = Clock()
    call = clock.spawn(act)
    while not clock.join(call, FUNCTION_POLL_S):
        if is_late():
            raise ExecKilled("it did not return")
    error = call.exception()
    if isinstance(error, ExecFailed):
        raise error
    if error is not None:
        output = "".join(traceback.format_exception(error)).splitlines()
        raise ExecFailed(error_text(error), ending="it raised an exception", output=output)


def error_text(error: BaseException) -> str:
    """Return the message of an exception, and then the innermost line of the user's own code.

    That line is last, because failures with the same last line are one finding.
    """
    lines = "".join(traceback.format_exception_only(error)).strip().splitlines()[:MESSAGE_LINES]
    frames = traceback.walk_tb(error.__traceback__)
    own = traceback.StackSummary.extract(each for each in frames if _is_own(each[0]))
    if own:
        frame = own[-1]
        file = frame.filename.removeprefix(os.getcwd() + os.sep)
        lines.append(f"{type(error).__name__} at {file}:{frame.lineno}: {frame.line}".rstrip(": "))
    return "\n".join(lines)


def _is_own(frame: FrameType) -> bool:
    """Whether a frame belongs neither to Python, nor to conclave, nor to an installed package."""
    path, package = Path(frame.f_code.co_filename), frame.f_globals.get("__name__", "")
    is_known = package.partition(".")[0] in {"conclave", *sys.stdlib_module_names}
    return not is_known and LIBRARY_DIRECTORIES.isdisjoint(path.parts)
