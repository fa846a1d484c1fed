"""Runs the long parts of a recovery or a first start, each in a child of the supervisor.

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

from conclave import progress, syscalls
from conclave.cluster.directories.missing import unused_name
from conclave.cluster.host.refusal import usable
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError, StartFailed, error_from
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.process.forker import Fork
from conclave.cluster.settings.config import ClusterPaths, load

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
    return cast("RecoveryPlan", await _run(fork, order))


async def seed(fork: Fork, paths: ClusterPaths, folder: Path) -> None:
    """Create the stores of a new cluster from its snapshot, in `folder`.

    Raises:
        ClusterError: the job has failed.
    """
    files = {"config": paths.config, "folder": folder, "log": paths.supervisor_log}
    await _run(fork, {"job": "seed", **{name: str(path) for name, path in files.items()}})


async def _run(fork: Fork, order: dict[str, Any]) -> object:
    child = ChildProcess(await fork("recovery", json.dumps(order).encode(), enter))
    try:
        outcome = await _await_outcome(child)
    finally:
        child.signal(signal.SIGKILL)
        await child.status()
        child.close()
    if outcome is None:
        raise ClusterError(
            "the process that reads the stores has exited, and no store was changed",
            hint=f"see {order['log']}, then run the command again",
        )
    if "error" in outcome:
        raise error_from(outcome["error"])
    return outcome["plan"]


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
        perform = _seed if order["job"] == "seed" else _perform
        try:
            with progress.listening(progress.throttled(lambda step: send("step", step=step))):
                send("done", plan=perform(order))
        except ClusterError as error:
            send("done", error=error.document())
        os._exit(0)
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    os._exit(CRASHED)


def _seed(order: dict[str, Any]) -> None:
    # Imported here, as in `_perform`.
    from conclave.cluster.engine.stores.own import OwnStores
    from conclave.cluster.operations.stores.aside import sync_tree
    from conclave.node.errors import ConfigError
    from conclave.node.storage.restore import open_seed
    from conclave.store.errors import StoreError

    stored, folder = load(Path(order["config"])), Path(order["folder"])
    assert stored is not None
    config, identity = stored
    try:
        snapshot = open_seed(Path(config.seed_path), config.seed_digest)
        with usable(Path(order["config"]).parent):
            OwnStores().create(
                snapshot, folder, identity, learners=(), bump_to=0, may_keep_ids=True
            )
            sync_tree(folder)
    except ConfigError as error:
        hint = f"conclave up -c {unused_name()} --from-snapshot FILE, with another backup"
        raise StartFailed(str(error), hint=hint) from error
    except StoreError as error:
        raise StartFailed(f"cannot create the stores: {error}", hint="conclave doctor") from error


def _perform(order: dict[str, Any]) -> RecoveryPlan:
    # Imported here: the supervisor loads this module, and needs none of these.
    from conclave.cluster.operations.stores.prepare import before_stop, prepare_recovery
    from conclave.cluster.operations.stores.site import Site
    from conclave.cluster.operations.stores.survey import survey
    from conclave.cluster.operations.stores.survivor import plan

    site = Site(Path(order["status"]["directory"]), order["status"], order["token"])
    with site.explaining():
        match order["job"]:
            case "before-stop":
                return before_stop(site)
            case "prepare":
                return prepare_recovery(site, Path(order["folder"]))
        return plan(survey(site))
