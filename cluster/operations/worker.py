"""Runs the long parts of operations, each in a child of the supervisor. `jobs` lists them.

Reading and building stores takes seconds of CPU time, and LevelDB may crash on a corrupt file.
Neither may affect the supervisor.
"""

from __future__ import annotations

import json
import os
import signal
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NoReturn

from conclave import progress, syscalls
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError, WaitTimeout, error_from
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.process.forker import Fork

IDLE_MS: Final = 1_800_000
"""Time limit without progress. One sync of large stores can take minutes."""


class WorkerExited(ClusterError):
    """The child has exited without a result."""


class Worker:
    """Runs the jobs of one supervisor."""

    def __init__(
        self,
        fork: Fork,
        log: Path,
        status: Callable[[], StatusDocument],
        token: Callable[[], str],
    ) -> None:
        self._fork = fork
        self._log = log
        self._status = status
        self._token = token

    async def run(self, job: str, **order: object) -> object:
        """Run a function of `jobs.JOBS`, and return its result. The order also gets the cluster's
        status and token.

        Raises:
            ClusterError: the job has failed.
        """
        order |= {"job": job, "status": self._status(), "token": self._token()}
        payload = json.dumps({**order, "log": str(self._log)}).encode()
        child = ChildProcess(await self._fork("recovery", payload, enter))
        deadline = Deadline(IDLE_MS)
        hint = f"see {self._log}, then run the command again"
        try:
            async with deadline.enforced():
                outcome = await _await_outcome(child)
        except TimeoutError:
            raise WaitTimeout(f"{job}: {deadline.expiry}", hint=hint) from None
        finally:
            child.signal(signal.SIGKILL)
            await child.status()
            child.close()
        if outcome is None:
            text = "the process that reads the data has exited, and no store was changed"
            raise WorkerExited(text, hint=hint)
        if "error" in outcome:
            raise error_from(outcome["error"])
        return outcome["result"]


async def _await_outcome(child: ChildProcess) -> dict[str, Any] | None:
    """Pass the child's progress on, until its last report; None = it has exited without that."""
    while (reports := child.read_reports()) is not None:
        for each in reports:
            if each["event"] == "done":
                return each
            progress.report(*each["step"])
        await child.report_ready()
    return None


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The child's main function, like `cluster.process.child_main.enter`."""

    def send(event: str, **facts: object) -> None:
        os.write(report.fileno(), json.dumps({"event": event, **facts}).encode() + b"\n")

    try:
        order = json.loads(payload)
        leave_parents("conclave-recover", order["log"], lifeline, report)
        syscalls.die_with_parent()
        os.set_blocking(report.fileno(), True)
        from conclave.cluster.operations.jobs import JOBS  # the supervisor needs none of these

        try:
            with progress.listening(progress.throttled(lambda step: send("step", step=step))):
                send("done", result=JOBS[order["job"]](order))
        except ClusterError as error:
            send("done", error=error.document())
        os._exit(0)
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    os._exit(CRASHED)
