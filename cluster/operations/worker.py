"""Runs the functions of `jobs`, each in a child of the supervisor.

Reading and building stores takes seconds of CPU time, and LevelDB may crash on a corrupt file.
Neither may affect the supervisor.

The child sends its progress, and then its result or its error. If the caller interrupts the
command, the child's next report of progress raises KeyboardInterrupt. So a job stops between two
of its steps, and knows what it has done.
"""

from __future__ import annotations

import asyncio
import json
import os
import pickle
import signal
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Concatenate, Final, NoReturn, ParamSpec, TypeVar, cast

from conclave import progress, syscalls
from conclave.cluster.client.interruption import response_to
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import ClusterError, Interrupted, WaitTimeout, error_from
from conclave.cluster.operations.access import Access
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.process.forker import Fork
from conclave.transport.readable import readable

IDLE_MS: Final = 1_800_000
"""Time limit without progress. One sync of large stores can take minutes."""
RESULT_BYTES_MAX: Final = 16 << 20
"""A list of 50,000 backups."""
LOOK_S: Final = 0.05
"""Time between two checks for an interruption."""
P = ParamSpec("P")
R = TypeVar("R")


class WorkerExited(ClusterError):
    """The child has exited without a result."""


class Worker:
    """Runs the jobs of one supervisor."""

    def __init__(
        self,
        fork: Fork,
        log: Path,
        access: Callable[[], Access],
        is_interrupted: Callable[[], bool],
    ) -> None:
        """Both functions concern the command of the current task."""
        self._fork = fork
        self._log = log
        self._access = access
        self._is_interrupted = is_interrupted

    def also_interrupted(self, condition: Callable[[], bool]) -> Worker:
        """A worker whose jobs also stop when a condition holds."""
        return Worker(
            self._fork, self._log, self._access, lambda: self._is_interrupted() or condition()
        )

    async def run(
        self, job: Callable[Concatenate[Access, P], R], *args: P.args, **kwargs: P.kwargs
    ) -> R:
        """Run a job, and return its result.

        Raises:
            ClusterError: the job has failed.
            Interrupted: the caller has interrupted it.
        """
        self.check_not_interrupted()
        what = job.__name__.replace("_", " ")
        order = pickle.dumps((what, partial(job, self._access(), *args, **kwargs), self._log))
        child = ChildProcess(await self._fork("worker", order, enter), RESULT_BYTES_MAX)
        deadline = Deadline(IDLE_MS)
        hint = f"see {self._log}, then run the command again"
        try:
            async with deadline.enforced():
                outcome = await self._await_outcome(child)
        except TimeoutError:
            raise WaitTimeout(f"{what}: {deadline.expiry}", hint=hint) from None
        finally:
            child.signal(signal.SIGKILL)
            await child.status()
            child.close()
        if outcome is None:
            text = f"the process that should {what} has exited, and no store was changed"
            raise WorkerExited(text, hint=hint)
        if "error" in outcome:
            raise error_from(outcome["error"])
        return cast("R", outcome["result"])

    def check_not_interrupted(self) -> None:
        """Raise `Interrupted` if the caller has interrupted its command."""
        if self._is_interrupted():
            raise Interrupted

    async def _await_outcome(self, child: ChildProcess) -> dict[str, Any] | None:
        """Pass the child's progress on, until its last report; None = it has exited without it."""
        while (reports := child.read_reports()) is not None:
            for each in reports:
                if each["event"] == "done":
                    return each
                progress.report(*each["step"])
            if self._is_interrupted():
                child.close_lifeline()
            with suppress(TimeoutError):
                await asyncio.wait_for(child.report_ready(), LOOK_S)
        return None


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The child's main function, like `cluster.process.child_main.enter`."""

    def send(event: str, **facts: object) -> None:
        os.write(report.fileno(), json.dumps({"event": event, **facts}).encode() + b"\n")

    send_step = progress.throttled(lambda step: send("step", step=step))

    def on_step(step: progress.Step) -> None:
        if readable(lifeline.fileno(), timeout_s=0):
            raise KeyboardInterrupt
        send_step(step)

    try:
        what, work, log = pickle.loads(payload)  # noqa: S301  from the supervisor
        leave_parents("conclave-worker", str(log), lifeline, report)
        syscalls.die_with_parent()
        os.set_blocking(report.fileno(), True)
        with progress.listening(on_step):
            outcome = _outcome_of(what, work)
        send("done", **outcome)
        os._exit(0)
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    os._exit(CRASHED)


def _outcome_of(what: str, work: Callable[[], object]) -> dict[str, Any]:
    from conclave.cluster.client.etcd_access import failing_to  # loads etcd's messages

    try:
        with failing_to(what):
            return {"result": work()}
    except ClusterError as error:
        return {"error": error.document()}
    except KeyboardInterrupt as interruption:
        return response_to(interruption) or {"error": Interrupted().document()}
