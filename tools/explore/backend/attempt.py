"""Runs one step of a scenario once."""

from __future__ import annotations

import os
import sys
import traceback
from collections.abc import Callable, Mapping
from concurrent.futures import Future, wait
from math import inf
from pathlib import Path
from random import Random
from threading import Thread
from types import FrameType
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import exit_reason
from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.errors import ExecFailed, ExecKilled, StepFailed
from conclave.tools.drill.plan.step import Restart, Shell, Start, Step, Stop, step_name
from conclave.tools.drill.run.execute import execute_step
from conclave.tools.drill.run.perform import Performer
from conclave.tools.drill.run.services import exec_variables
from conclave.tools.explore.model.scenario import Function, OneShot, text_of
from conclave.tools.explore.model.waits import FUNCTION_POLL_S
from conclave.tools.explore.run.services import Services

MESSAGE_LINES: Final = 7
LIBRARY_DIRECTORIES: Final = frozenset({"site-packages", "dist-packages"})
IsLate = Callable[[], bool]


class Attempts:
    """Runs steps on the cluster of one run.

    Args:
        variables: are added to those of the cluster.
        program: the service whose port is also `$PORT`; "" = none.
    """

    def __init__(
        self,
        client: ClusterClient,
        services: Services,
        variables: Mapping[str, str],
        program: str = "",
    ) -> None:
        self._client = client
        self._services = services
        self._variables = variables
        self._program = program
        self._performer = Performer(client, lambda: 0.0, lambda _: None, lifetime_ms=0)

    def run(self, step: Step, is_late: IsLate) -> None:
        """Run a step once. Code of the user is given up when `is_late` returns True.

        Raises:
            ExecKilled: it was given up.
            ExecFailed: it has failed.
        """
        match step:
            case Shell():
                environment = {**exec_variables(self._client.status()), **self._variables}
                if self._program:
                    environment["PORT"] = str(self._services.row(self._program)["port"])
                execute_step(step, environment, inf, is_late)
            case Function():
                call_in_thread(lambda: step.act(self._client), is_late)
            case OneShot():
                self._run_to_completion(step.service, is_late)
            case Start() | Stop() | Restart():
                # A replica may be in that state already: the fault can have changed the roles.
                try:
                    self._client.call(step_name(step), **step.params(0))
                except ClusterError as error:
                    raise ExecFailed(error.message) from error
            case _:
                try:
                    self._performer.perform([step], Random(0))  # noqa: S311
                except StepFailed as error:
                    raise ExecFailed(error.message.removeprefix(f"{text_of(step)}: ")) from error

    def _run_to_completion(self, service: str, is_late: IsLate) -> None:
        self._services.start(service)
        while not self._services.reaches(service, "down"):
            if is_late():
                raise ExecKilled("\n".join(["it did not exit", *self._services.log_of(service)]))
        ended = self._services.row(service)["exit"]
        if ended is not None and ended["code"] != 0:
            raise ExecFailed("\n".join([exit_reason(ended), *self._services.log_of(service)]))


def call_in_thread(act: Callable[[], object], is_late: IsLate) -> None:
    """Call a function of the user. One that hangs is left behind, because nothing can end it.

    Raises:
        ExecKilled, ExecFailed: as `Attempts.run`.
    """
    end = Future[BaseException | None]()

    def call() -> None:
        try:
            act()
        except BaseException as error:  # `pytest.fail` does not raise an `Exception`
            end.set_result(error)
        else:
            end.set_result(None)

    Thread(target=call, daemon=True).start()
    while not wait([end], FUNCTION_POLL_S).done:
        if is_late():
            raise ExecKilled("it did not return")
    if (error := end.result()) is not None:
        raise error if isinstance(error, ExecFailed) else ExecFailed(error_text(error))


def error_text(error: BaseException) -> str:
    """Return the message of an exception, and then the innermost line of the user's own code.

    That line is last, because failures with the same last line are one finding.
    """
    lines = "".join(traceback.format_exception_only(error)).strip().splitlines()[:MESSAGE_LINES]
    frames = traceback.walk_tb(error.__traceback__)
    own = traceback.StackSummary.extract(each for each in frames if _is_own(each[0]))
    for frame in own[-1:]:
        file = frame.filename.removeprefix(os.getcwd() + os.sep)
        lines.append(f"{type(error).__name__} at {file}:{frame.lineno}: {frame.line}".rstrip(": "))
    return "\n".join(lines)


def _is_own(frame: FrameType) -> bool:
    """Whether a frame belongs neither to Python, nor to conclave, nor to an installed package."""
    path, package = Path(frame.f_code.co_filename), frame.f_globals.get("__name__", "")
    is_known = package.partition(".")[0] in {"conclave", *sys.stdlib_module_names}
    return not is_known and LIBRARY_DIRECTORIES.isdisjoint(path.parts)
