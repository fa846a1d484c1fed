"""Runs the functions of `jobs`, each in a child of the supervisor.

Reading and building stores takes seconds of CPU time, and LevelDB may crash on a corrupt file.
Neither may affect the supervisor.

The child sends its progress, and then its result or its error. If the caller interrupts the
command, the child's next report of progress raises KeyboardInterrupt. So a job stops between two
of its steps, and knows what it has done.

A job that goes on in the background is a generator. The child sends what it yields, and tells it
whether the supervisor has *nudged* it since.
"""

from __future__ import annotations

import asyncio
import json
import os
import pickle
import signal
import traceback
from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Concatenate, Final, NoReturn, ParamSpec, TypeVar, cast

from conclave import progress, syscalls
from conclave.cluster.client.interruption import response_to
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import ClusterError, Interrupted, WaitTimeout, error_from
from conclave.cluster.model.hints import again, then
from conclave.cluster.operations.access import Access
from conclave.cluster.process import backup_credentials
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.process.forker import Fork
from conclave.transport.readable import readable

IDLE_MS: Final = 1_800_000
"""Time limit without progress. One sync of large stores can take minutes."""
RESULT_BYTES_MAX: Final = 16 << 20
"""A list of 50,000 backups."""
POLL_S: Final = 0.05
"""Time between two checks for an interruption."""
NUDGES_MAX: Final = 4096
P = ParamSpec("P")
R = TypeVar("R")
Y = TypeVar("Y")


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
        self._hint = then(f"see {log}", again())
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
        what, child = await self._start(job, *args, **kwargs)
        deadline = Deadline(IDLE_MS)
        try:
            async with deadline.enforced():
                return cast("R", await self._result_of(what, child))
        except TimeoutError:
            raise WaitTimeout(f"{what}: {deadline.expiry}", hint=self._hint) from None

    async def follow(
        self,
        on_report: Callable[[Y, Callable[[bytes], None]], None],
        job: Callable[Concatenate[Access, P], Generator[Y | None, bytes, R]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> R:
        """As `run`, for a generator, and without a time limit. `on_report` gets each value besides
        None, and a function that sends bytes to the job. Its next `yield` returns them."""
        what, child = await self._start(job, *args, **kwargs)
        return cast("R", await self._result_of(what, child, lambda e: on_report(e, child.notify)))

    async def _start(
        self, job: Callable[Concatenate[Access, P], object], *args: P.args, **kwargs: P.kwargs
    ) -> tuple[str, ChildProcess]:
        self.check_not_interrupted()
        what = job.__name__.replace("_", " ")
        work = partial(job, self._access(), *args, **kwargs)
        order = pickle.dumps((what, work, self._log, backup_credentials.source()))
        return what, ChildProcess(await self._fork("worker", order, enter), RESULT_BYTES_MAX)

    async def _result_of(
        self, what: str, child: ChildProcess, on_report: Callable[[Any], None] = lambda _: None
    ) -> object:
        try:
            outcome = await self._await_outcome(child, on_report)
        finally:
            child.signal(signal.SIGKILL)
            await child.status()
            child.close()
        if outcome is None:
            text = f"the process that should {what} has exited, and no store was changed"
            raise WorkerExited(text, hint=self._hint)
        if "error" in outcome:
            raise error_from(outcome["error"])
        return outcome["result"]

    def check_not_interrupted(self) -> None:
        """Raise `Interrupted` if the caller has interrupted its command."""
        if self._is_interrupted():
            raise Interrupted

    async def _await_outcome(
        self, child: ChildProcess, on_report: Callable[[Any], None]
    ) -> dict[str, Any] | None:
        """Pass the child's progress on, until its last report; None = it has exited without it."""
        while (reports := child.read_reports()) is not None:
            for each in reports:
                if each["event"] == "done":
                    return each
                if each["event"] == "yielded":
                    on_report(each["value"])
                else:
                    progress.report(*each["step"])
            if self._is_interrupted():
                child.close_lifeline()
            with suppress(TimeoutError):  # `wait_for` may swallow a cancellation in Python 3.11
                async with asyncio.timeout(POLL_S):
                    await child.report_ready()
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

    def perform(work: Callable[[], object]) -> object:
        if not isinstance(result := work(), Generator):
            return result
        with progress.listening(lambda _: None):  # the lifeline carries the nudges
            try:
                value = next(result)
                while True:
                    if value is not None:
                        send("yielded", value=value)
                    is_nudged = readable(lifeline.fileno(), timeout_s=0)
                    nudges = os.read(lifeline.fileno(), NUDGES_MAX) if is_nudged else b""
                    if is_nudged and not nudges:
                        raise KeyboardInterrupt
                    value = result.send(nudges)
            except StopIteration as end:
                return end.value

    try:
        what, work, log, variables = pickle.loads(payload)  # noqa: S301  from the supervisor
        leave_parents("conclave-worker", str(log), lifeline, report)
        syscalls.die_with_parent()
        backup_credentials.follow(variables)
        os.set_blocking(report.fileno(), True)
        with progress.listening(on_step):
            outcome = _outcome_of(what, partial(perform, work))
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
