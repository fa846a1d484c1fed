"""The commands that read or restore past keys, find the revision for a time, and compact.

Restores and compactions run one at a time, in a queue of their own, because a restore reads the
history. A restore that has begun goes on without its client, so the event `keys.restored` has the
command that undoes it. A cluster that stops first interrupts the restore, and waits for its report.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from conclave.cluster.backups.schedule.schedule import BackupSchedule
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.keys import jobs
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.data import (
    Compact,
    Compacted,
    FindRevision,
    OnKeys,
    ReadKeys,
    RestoreKeys,
)
from conclave.cluster.model.errors import ClusterError, NotExact, OutcomeUnknown, WaitTimeout
from conclave.cluster.model.restored_keys import WRITTEN, PastKeys, RestoredKeys, RevisionAt
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker, WorkerExited
from conclave.cluster.times.recorder import RevisionRecorder

STOP_MS: Final = 3_000
"""Time for the transactions that are under way. It is part of a client's grace after `down`."""


class KeyCommands:
    """The commands of one cluster."""

    def __init__(
        self,
        commands: Commands,
        worker: Worker,
        revisions: RevisionRecorder,
        backups: BackupSchedule,
    ) -> None:
        """Register the commands."""
        self._supervisor = supervisor = commands.supervisor
        self._worker = worker.also_interrupted(lambda: supervisor.closing)
        self._revisions = revisions
        self._backups = backups
        self._turns = Turns()
        commands.dispatcher.handle(ReadKeys, self._get)
        commands.dispatcher.handle(RestoreKeys, self._restore)
        commands.dispatcher.handle(FindRevision, self._revision)
        commands.dispatcher.handle(Compact, self._compact)

    async def close(self) -> None:
        """Wait for the end of the running operation. Call it before the nodes stop."""
        with suppress(WaitTimeout):
            await self._supervisor.until(lambda: self._turns.is_idle, STOP_MS, "kv restore")

    async def _revision(self, params: FindRevision) -> RevisionAt:
        return self._revisions.revision_at(params.at)

    async def _compact(self, params: Compact) -> Compacted:
        compact = partial(self._worker.run, jobs.compact_history, params)
        limit = None if params.timeout_ms is None else Deadline(params.timeout_ms, fixed=True)
        return {"revision": await self._turns.run("compact", compact, limit)}

    async def _get(self, params: ReadKeys) -> PastKeys:
        at = self._checked_time(params)
        await self._backups.flush(times=params.at is not None and at is None)
        return await self._turns.run(
            "kv get", partial(self._worker.run, jobs.read_keys, params, at)
        )

    def _checked_time(self, params: OnKeys) -> RevisionAt | None:
        params.checked_key()  # a mistake does not wait in the queue
        try:
            if params.at is not None and params.snapshot is None:
                return self._revisions.revision_at(params.at)
        except NotExact:
            if self._backups.document() is None:
                raise  # else the job looks for the time in the backups
        return None

    async def _restore(self, params: RestoreKeys) -> RestoredKeys:
        at = self._checked_time(params)
        if not params.copy:
            await self._backups.flush(times=params.at is not None and at is None)
        return await self._turns.run("kv restore", partial(self._run, params, at))

    async def _run(self, params: RestoreKeys, at: RevisionAt | None) -> RestoredKeys:
        try:
            report = await self._worker.run(jobs.restore_keys, params, at)
        except WorkerExited as error:
            if params.dry_run:
                raise
            text = "the process that restores the keys has exited, and may have written some"
            raise OutcomeUnknown(text, hint=error.advice) from error
        except ClusterError as error:
            self._record(error.data)
            if self._supervisor.closing:
                error.data["cause"] = "the cluster is stopping"
            raise
        self._record(report)
        return report

    def _record(self, report: Mapping[str, Any]) -> None:
        if report.get("undo"):
            facts = {name: report[name] for name in (*WRITTEN, "undo")}
            self._supervisor.events.append("keys.restored", **facts)
