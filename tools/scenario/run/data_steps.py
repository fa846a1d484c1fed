"""Executes the steps `snapshot`, `restore` and `recover`, and records what the checks need."""

from __future__ import annotations

import time
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any, Final

from conclave.cluster.backups.jobs import save_snapshot
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import failing_to, open_client
from conclave.cluster.client.permission import LOAD_KEYS
from conclave.cluster.entry.operations import Operations
from conclave.cluster.methods.data import RestoreSnapshot, SaveSnapshot
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.node_choice import endpoints_of
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import ClientError
from conclave.node.proto import rpc
from conclave.tools.check.convert import message_of, response_of
from conclave.tools.check.history import Operation, Range
from conclave.tools.scenario.errors import StepFailed
from conclave.tools.scenario.measure.rollback import READER, Rollback
from conclave.tools.scenario.plan.step import DataStep, Restore, Snapshot

READ_IDS: Final = 1 << 41
"""Above the IDs of the load and of compactions."""


class DataSteps:
    """The snapshots and rollbacks of one run."""

    def __init__(self, cluster: ClusterClient) -> None:
        self._cluster = cluster
        self._operations = Operations(cluster)
        self._snapshots: dict[str, tuple[Path, int]] = {}
        """The snapshots by name, each with the time of its request; "" = the latest."""
        self._ids = count(READ_IDS)
        self.rollbacks: list[Rollback] = []
        self.reads: list[Operation] = []
        """The data with which the members started after each rollback, for the history."""

    def close(self) -> None:
        """Delete the snapshots."""
        self._operations.close()

    def execute(self, step: DataStep) -> dict[str, Any]:
        """Execute a step, and return a response like that of a command on nodes.

        Raises:
            ClusterError: the step failed.
        """
        if isinstance(step, Snapshot):
            return self._snapshot(step.name)
        return self._restore(step.name) if isinstance(step, Restore) else self._recover()

    def _snapshot(self, name: str) -> dict[str, Any]:
        status, asked_ns = self._cluster.status(), time.monotonic_ns()
        try:
            path = self._operations.directory() / "snapshot.db"
            with failing_to("take a snapshot"):
                saved = save_snapshot(
                    Access(status, self._cluster.token()["token"]), SaveSnapshot(path=str(path))
                )
        except ClusterError as error:
            raise StepFailed(error.message, hint=error.advice) from error
        if not saved["quorum"]:
            hint = "take the snapshot while the cluster has a quorum"
            raise StepFailed(saved["warnings"][0], hint=hint)
        self._snapshots[name] = self._snapshots[""] = path, asked_ns
        return {"done": [saved["node"]], "output": f"revision {saved['revision']}"}

    def _restore(self, name: str) -> dict[str, Any]:
        if name not in self._snapshots:
            raise StepFailed("no step has taken this snapshot", hint="add a 'snapshot' step")
        (path, asked_ns), began_ns = self._snapshots[name], time.monotonic_ns()
        # The snapshot is the cluster's own, so its authentication is what the drill has had.
        params = RestoreSnapshot(path=str(path), disable_auth=True)
        result = self._operations.restore_snapshot(params)
        return self._record(result, began_ns, result["revision"], snapshot_ns=asked_ns)

    def _recover(self) -> dict[str, Any]:
        began_ns = time.monotonic_ns()
        try:
            recovery = self._cluster.recover()
        except Conflict as error:
            if "plan" not in error.data:
                raise
            raise BadRequest(error.message, hint=error.advice) from error  # the drill's mistake
        plan, result = recovery["plan"], recovery["result"]
        if plan is None or result is None:
            return {**recovery, "resolved": []}
        intact = [node["name"] for node in plan["nodes"] if node["store"] == "intact"]
        held = (node["revision"] or 0 for node in plan["nodes"] if node["name"] == result["source"])
        answer = self._record(result, began_ns, max(held, default=0), survivors=tuple(intact))
        return {**recovery, **answer, "output": f"{answer['output']} of {result['source']}"}

    def _record(
        self,
        result: Replaced,
        began_ns: int,
        held: int,
        *,
        snapshot_ns: int = 0,
        survivors: tuple[str, ...] = (),
    ) -> dict[str, Any]:
        assert result["bumped_to"] is not None
        self.rollbacks.append(
            Rollback(
                began_ns=began_ns,
                ended_ns=time.monotonic_ns(),
                revision=result["revision"],
                bumped_to=result["bumped_to"],
                held=held,
                snapshot_ns=snapshot_ns,
                survivors=survivors,
                set_aside=result["set_aside"],
            )
        )
        self._read(result["bumped_to"])
        return {"done": result["nodes"], "output": f"revision {result['revision']}"}

    def _read(self, revision: int) -> None:
        """Read the first state of each new store. The load has already overwritten its keys."""
        status = self._cluster.status()
        request = Range(LOAD_KEYS, LOAD_KEYS[:-1] + b"0", revision=revision, serializable=True)
        message = rpc.RangeRequest.FromString(message_of(request).SerializeToString())
        for endpoint in endpoints_of(status):
            with (
                suppress(ClientError),  # without any response, the run is inconclusive
                open_client(status, [endpoint], token=self._cluster.token()["token"]) as client,
            ):
                start_ns = time.monotonic_ns()
                response = response_of(request, client.range(message).SerializeToString())
                times = start_ns, start_ns, time.monotonic_ns()
                self.reads.append(
                    Operation(next(self._ids), READER, "", *times, "ok", request, response)
                )
