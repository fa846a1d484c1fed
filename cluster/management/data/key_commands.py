"""The commands that restore keys, and that find the revision for a time.

Restores run one at a time, in a queue of their own. One that has begun goes on without its client,
so the event `keys.restored` has the command that undoes it.
"""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Mapping
from functools import partial
from typing import Any, cast

from conclave.cluster.management import params as api
from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.management.data.revision_recorder import RevisionRecorder
from conclave.cluster.management.members.requests import Requests
from conclave.cluster.model.errors import BadRequest, ClusterError, OutcomeUnknown
from conclave.cluster.model.restored_keys import WRITTEN
from conclave.cluster.operations.keys.request import as_bytes, check_arguments
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker, WorkerExited


class KeyCommands:
    """The commands of one cluster."""

    def __init__(
        self, commands: Commands, requests: Requests, worker: Worker, revisions: RevisionRecorder
    ) -> None:
        """Register the commands."""
        self._supervisor = commands.supervisor
        self._engine = commands.engine
        self._requests = requests
        self._worker = worker
        self._revisions = revisions
        self._turns = Turns()
        commands.register(kv_restore=self._restore, kv_revision=self._revision)

    async def _revision(self, params: api.FindRevision) -> Result:
        return self._revisions.revision_at(params.at)

    async def _restore(self, params: api.RestoreKeys) -> Result:
        key = _key_of(params)
        check_arguments(key, params.prefix, params.revision, params.at, params.snapshot)
        at = None if params.at is None else self._revisions.revision_at(params.at)
        order = {
            "key": key.hex(),
            "request": {
                "prefix": params.prefix,
                "revision": at["revision"] if at else params.revision or 0,
                "snapshot": params.snapshot or "",
                "until": params.until or 0,
                "delete_extras": params.delete_extras,
                "skip_hash_check": params.skip_hash_check,
            },
            "at": at,
            "dry_run": params.dry_run,
            "login": self._requests.login or self._engine.login(),
        }
        return await self._turns.run("kv restore", partial(self._run, order))

    async def _run(self, order: Mapping[str, Any]) -> Result:
        try:
            report = cast("Result", await self._worker.run("keys", **order))
        except WorkerExited as error:
            if order["dry_run"]:
                raise
            text = "the process that restores the keys has exited, and may have written some"
            raise OutcomeUnknown(text, hint=error.hint) from error
        except ClusterError as error:
            self._record(error.data)
            raise
        self._record(report)
        return report

    def _record(self, report: Mapping[str, Any]) -> None:
        if report.get("undo"):
            facts = {name: report[name] for name in (*WRITTEN, "undo")}
            self._supervisor.events.append("keys.restored", **facts)


def _key_of(params: api.RestoreKeys) -> bytes:
    if params.key is not None and params.key_base64 is None:
        return as_bytes(params.key)
    if params.key is not None or params.key_base64 is None:
        raise BadRequest("kv.restore requires either 'key' or 'key_base64'")
    try:
        return b64decode(params.key_base64, validate=True)
    except ValueError:
        raise BadRequest("'key_base64' is not valid base64") from None
