"""Runs the long parts of a recovery for the supervisor, each in a process of its own.

Reading and building stores takes seconds of CPU time, and LevelDB may crash on a corrupt file.
Neither may affect the supervisor.
"""

from __future__ import annotations

import json
import os
import signal
import traceback
from pathlib import Path
from typing import Any, Literal, NoReturn, cast

from conclave import syscalls
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError, error_from
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.process.forker import Fork
from conclave.cluster.settings.config import ClusterPaths

Job = Literal["plan", "before-stop", "prepare"]


async def run(
    fork: Fork, job: Job, status: StatusDocument, token: str, folder: Path | None = None
) -> RecoveryPlan:
    """Run a job, and return its plan. `folder` is the directory for new stores.

    Raises:
        ClusterError: the job has failed.
    """
    log = str(ClusterPaths(Path(status["directory"]), Path()).supervisor_log)
    order = {"job": job, "status": status, "token": token, "folder": str(folder), "log": log}
    child = ChildProcess(await fork("recovery", json.dumps(order).encode(), enter))
    try:
        while (reports := child.read_reports()) == []:
            await child.report_ready()
    finally:
        child.signal(signal.SIGKILL)
        await child.status()
        child.close()
    if reports is None:
        raise ClusterError(
            "the process that reads the stores has exited, and no store was changed",
            hint=f"see {log}, then run the command again",
        )
    if "error" in reports[0]:
        raise error_from(reports[0]["error"])
    return cast("RecoveryPlan", reports[0]["plan"])


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The child's main function, like `cluster.process.child_main.enter`."""
    try:
        order = json.loads(payload)
        leave_parents("conclave-recover", order["log"], lifeline, report)
        syscalls.die_with_parent()
        try:
            outcome: dict[str, Any] = {"plan": _perform(order)}
        except ClusterError as error:
            outcome = {"error": error.document()}
        os.set_blocking(report.fileno(), True)
        os.write(report.fileno(), json.dumps({"event": "done", **outcome}).encode() + b"\n")
        os._exit(0)
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    os._exit(CRASHED)


def _perform(order: dict[str, Any]) -> RecoveryPlan:
    # Imported here: the supervisor loads this module, and needs none of these.
    from conclave.cluster.operations.prepare import before_stop, prepare_recovery
    from conclave.cluster.operations.site import Site
    from conclave.cluster.operations.survey import survey
    from conclave.cluster.operations.survivor import plan

    site = Site(Path(order["status"]["directory"]), order["status"], order["token"])
    with site.explaining():
        match order["job"]:
            case "before-stop":
                return before_stop(site)
            case "prepare":
                return prepare_recovery(site, Path(order["folder"]))
        return plan(survey(site))
