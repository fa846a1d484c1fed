"""The commands `recover`, `snapshot.restore` and `install`, which give all nodes new stores.

A worker builds the stores, or for `install` the caller has. `replacement` does the rest.
"""

from __future__ import annotations

import asyncio
from typing import Any, cast

from conclave.cluster.management.commands import Commands
from conclave.cluster.management.data.replacement import Replacement
from conclave.cluster.management.params import Install, Recover, RestoreSnapshot
from conclave.cluster.model.backup import LATEST, RestoredSnapshot, SnapshotList
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.recovery import RECOVER_SCHEMA, Recovery, RecoveryPlan, Replaced
from conclave.cluster.operations.stores import scratch
from conclave.cluster.operations.stores.revisions import chosen_bump
from conclave.cluster.operations.worker import Worker


class RecoveryCommands:
    """The commands of one cluster."""

    def __init__(self, commands: Commands, replacement: Replacement, worker: Worker) -> None:
        """Register the commands."""
        self._supervisor = commands.supervisor
        self._replacement = replacement
        self._worker = worker
        self._readings: object = {}
        """The `Readings` of the last dry run. Only the next recovery may use them."""
        commands.register(
            recover=self._recover, install=self._install, snapshot_restore=self._restore
        )

    async def _recover(self, params: Recover) -> Recovery:
        from conclave.cluster.operations.backups.catalogue import name_backup, name_backup_in

        cluster = self._supervisor.config.name, self._replacement.paths.data
        try:
            done = await self._plan_and_recover(params)
        except ClusterError as error:
            error.hint = await asyncio.to_thread(name_backup, error.hint, *cluster)
            raise
        if done["plan"]:
            await asyncio.to_thread(name_backup_in, done["plan"], *cluster)
        return done

    async def _plan_and_recover(self, params: Recover) -> Recovery:
        replacement, made = self._replacement, None
        result, before = None, replacement.last

        async def recover() -> Replaced | None:
            nonlocal made
            await replacement.complete()
            if replacement.last is before:  # else another command was first
                readings, self._readings = self._readings, {}
                made, readings = await self._run_step("before-stop", readings)
                if not made["needed"]:
                    return None
                await self._commit_survivor(readings)
            return await replacement.result()

        if not params.dry_run:
            result = await replacement.alone("recover", recover)
        elif not replacement.unfinished():
            made, self._readings = await self._run_step("plan", {})
            if replacement.unfinished() or replacement.last is not before:
                made = None  # another command has changed the stores meanwhile
        name = self._supervisor.config.name
        return {"schema": RECOVER_SCHEMA, "cluster": name, "plan": made, "result": result}

    async def _run_step(
        self, job: str, readings: object, **order: object
    ) -> tuple[RecoveryPlan, object]:
        """Run a job that surveys the stores. Returns its plan, and its readings for the next."""
        done = cast("dict[str, Any]", await self._worker.run(job, readings=readings, **order))
        return done["plan"], done["readings"]

    async def _commit_survivor(self, readings: object) -> None:
        """Stop the nodes, so that their logs are final, and commit stores from the survivor."""
        supervisor, replacement = self._supervisor, self._replacement
        were_live = [node for node in supervisor.nodes if node.live]
        replacement.is_preparing = True
        try:
            await replacement.stop_nodes()
            with scratch.Scratch(replacement.paths) as folder:
                await self._run_step("recover", readings, folder=str(folder.path))
                replacement.commit(folder.path)
        except (ClusterError, OSError):
            if replacement.intent is None:
                supervisor.stores_in_use = False
                await asyncio.gather(*map(supervisor.start_quietly, were_live))
            raise
        finally:
            replacement.is_preparing = False

    async def _restore(self, params: RestoreSnapshot) -> RestoredSnapshot:
        replacement, began_ms = self._replacement, self._supervisor.events.now_ms()
        options = {
            "bump": chosen_bump(params.bump_revision, keep_revisions=params.keep_revisions),
            "skip_hash_check": params.skip_hash_check,
            "disable_auth": params.disable_auth,
            "dry_run": params.dry_run,
        }
        path, warnings = params.path, list[str]()
        if path == LATEST:
            from conclave.cluster.operations.backups.catalogue import choose_latest

            found = cast("SnapshotList", await self._worker.run("list", directory=None))
            snapshot, warnings = choose_latest(self._supervisor.config.name, found)
            path = snapshot["path"]
        order = {"path": path, "options": options}

        async def restore() -> Replaced:
            if params.dry_run:
                return cast("Replaced", await self._worker.run("restore", **order))
            await replacement.complete()
            with scratch.Scratch(replacement.paths) as folder:
                await self._worker.run("restore", folder=str(folder.path), **order)
                replacement.commit(folder.path)
            return await replacement.result()

        result = await replacement.alone("snapshot restore", restore)
        ms = round(self._supervisor.events.now_ms() - began_ms, 3)
        return {"path": path, "ms": ms, **result, "warnings": [*warnings, *result["warnings"]]}

    async def _install(self, params: Install) -> Replaced:
        replacement = self._replacement
        if params.name and (not params.name.startswith(scratch.PREFIX) or "/" in params.name):
            raise BadRequest(f"{params.name!r} is not a directory of conclave snapshot restore")

        async def install() -> Replaced:
            if params.name:
                replacement.commit(replacement.paths.saved / params.name)
            return await replacement.result()

        return await replacement.alone("snapshot restore", install)
