"""The commands `recover` and `snapshot.restore`, which give all nodes new stores.

A worker builds the stores, and `replacement` does the rest. `install` waits for stores that were
committed while the cluster was stopped.
"""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from functools import partial
from typing import Any

from conclave.cluster.backups.schedule.schedule import BackupSchedule
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.data import Install, Recover, RestoreSnapshot
from conclave.cluster.model.backup import RestoredSnapshot
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.recovery import RECOVER_SCHEMA, Bump, Recovery, Replaced, has_done
from conclave.cluster.operations.worker import Worker
from conclave.cluster.resources import scratch
from conclave.cluster.stores import jobs
from conclave.cluster.stores.replacement import Replacement


class RecoveryCommands:
    """The commands of one cluster."""

    def __init__(
        self, commands: Commands, replacement: Replacement, worker: Worker, backups: BackupSchedule
    ) -> None:
        """Register the commands."""
        self._supervisor = commands.supervisor
        self._replacement = replacement
        self._worker = worker
        self._backups = backups
        self._readings: dict[str, Any] = {}
        """The `Readings` of the last dry run. Only the next recovery may use them."""
        commands.dispatcher.handle(Recover, self._recover)
        commands.dispatcher.handle(Install, self._install)
        commands.dispatcher.handle(RestoreSnapshot, self._restore)

    async def _recover(self, params: Recover) -> Recovery:
        from conclave.cluster.backups.catalogue import name_backup

        cluster = self._supervisor.config.name, self._replacement.paths.data
        try:
            return await self._plan_and_recover(params)
        except ClusterError as error:
            error.advice = await asyncio.to_thread(name_backup, error.advice, *cluster)
            raise

    async def _plan_and_recover(self, params: Recover) -> Recovery:
        replacement, made = self._replacement, None
        result, before = None, replacement.last
        readable = partial(replacement.placement.readable, is_recovery=True)

        async def recover() -> Replaced | None:
            nonlocal made
            await replacement.complete()
            if replacement.last is before:  # else another command was first
                readings, self._readings = self._readings, {}
                async with readable():
                    surveyed = await self._worker.run(jobs.check_recovery, readings)
                made = surveyed["plan"]
                if not made["needed"]:
                    return None
                await self._commit_survivor(surveyed["readings"])
            return await replacement.result()

        if not params.dry_run:
            result = await replacement.alone("recover", recover)
        elif not replacement.unfinished():
            async with readable():
                surveyed = await self._worker.run(jobs.plan_recovery)
            made, self._readings = surveyed["plan"], surveyed["readings"]
            if replacement.unfinished() or replacement.last is not before:
                made = None  # another command has changed the stores meanwhile
        name = self._supervisor.config.name
        return {"schema": RECOVER_SCHEMA, "cluster": name, "plan": made, "result": result}

    async def _commit_survivor(self, readings: dict[str, Any]) -> None:
        """Stop the nodes, so that their logs are final, and commit stores from the survivor."""
        supervisor, replacement = self._supervisor, self._replacement
        placement = replacement.placement
        replacement.is_preparing = True
        try:
            await replacement.stop_nodes()
            with scratch.Scratch(replacement.paths) as folder:
                async with placement.readable(is_recovery=True):
                    await self._worker.run(jobs.build_recovery, readings, folder.path)
                await placement.deliver(folder.path)
                replacement.commit(folder.path)
        except (ClusterError, OSError):
            if replacement.intent is None:
                supervisor.stores_in_use = False
                await placement.resume()
            raise
        finally:
            replacement.is_preparing = False

    async def _restore(self, params: RestoreSnapshot) -> RestoredSnapshot:
        replacement, clock = self._replacement, self._supervisor.events.now_ms
        began_ms, was_unfinished = clock(), bool(replacement.unfinished())
        bump = params.bump  # refuses contradictory options before the command waits
        work = partial(
            self._restore_in_turn, params, bump, replacement.last, was_unfinished=was_unfinished
        )
        result = await replacement.alone("snapshot restore", work)
        return {**result, "ms": round(clock() - began_ms, 3)}

    async def _restore_in_turn(
        self, params: RestoreSnapshot, bump: Bump, before: Replaced | None, *, was_unfinished: bool
    ) -> RestoredSnapshot:
        """`before` is the latest result when the command arrived. `was_unfinished` tells whether
        another replacement was unfinished then."""
        replacement, placement = self._replacement, self._replacement.placement
        await self._backups.flush(times=True)  # this history may end here
        if params.dry_run:
            planned = await self._plan_restore(params)
            await placement.check_room(planned["bytes"])
            return planned
        await replacement.complete()
        if was_unfinished and (earlier := replacement.last) and earlier is not before:
            planned = await self._plan_restore(params)
            if has_done(earlier, planned["sha256"], bump):
                return {**planned, **earlier}
        with scratch.Scratch(replacement.paths) as folder:
            async with placement.readable(is_recovery=False):
                planned = await self._worker.run(jobs.build_restore, params, folder.path)
            await placement.deliver(folder.path)
            self._worker.check_not_interrupted()
            replacement.commit(folder.path)
        return {**planned, **await replacement.result()}

    async def _plan_restore(self, params: RestoreSnapshot) -> RestoredSnapshot:
        """No store is read while an earlier operation moves them."""
        replacement, placement = self._replacement, self._replacement.placement
        async with nullcontext() if replacement.intent else placement.readable(is_recovery=False):
            return await self._worker.run(jobs.plan_restore, params)

    async def _install(self, _: Install) -> Replaced:
        return await self._replacement.alone("snapshot restore", self._replacement.result)
