"""`conclave snapshot restore`: gets the plan, asks, and has it applied.

With `--yes`, a local cluster needs neither the plan nor the question.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, cast

from msgspec.structs import replace

from conclave.cluster.backups.catalogue import directory_of
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.entry.operations import Operations
from conclave.cluster.methods.data import EXCLUSIVE_BUMP, RestoreSnapshot
from conclave.cluster.model.backup import LATEST, RestoredSnapshot
from conclave.cluster.model.errors import BadRequest, NoCluster
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.location import is_object_url
from conclave.cluster.model.moment import pinned
from conclave.cluster.model.recovery import has_done
from conclave.cluster.settings.age_keys import identity_in_hint
from conclave.tools.cli.backup.output import contents_text, result_lines, working
from conclave.tools.cli.backup.resumption import resumed_result
from conclave.tools.cli.backup.source import absolute, state_params, with_stream
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.external.machine_plan import machine_lines, needs_plan
from conclave.tools.cli.framework.chosen_cluster import connect, is_guess
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import QUIET, Session
from conclave.tools.own_program import conclave_command
from conclave.tools.terminal.view.backup_view import state_text

SCHEMA = "conclave/snapshot.restore.v1"
GOES_ON = Hint(
    "interrupted too late: the restore goes on, and replaces the data; ",
    command("doctor"),
    " lists the old stores; to wait for its end: ",
    then(command("up"), command("wait", "healthy")),
)


def restore_snapshot(session: Session, file: str, given: Mapping[str, Any]) -> None:
    """Run the command."""
    client = connect(session, writes=not given["dry_run"])
    params, stream = with_stream(file, _params(file, given))
    warned: list[str] = []

    def run(params: RestoreSnapshot, text: str) -> RestoredSnapshot:
        try:
            with working(session, text, None if params.dry_run else GOES_ON):
                done = operations.restore_snapshot(params, stream)
        except NoCluster as error:
            raise _no_cluster(client.name, params) from error
        return _as_typed(done, file)

    plans_changes, resumed = needs_plan(client), None
    if plans_changes:
        resumed = resumed_result(session, client, params.dry_run, given["yes"])
    with Operations(client, conclave_command()) as operations:
        result = None
        if params.dry_run or not given["yes"] or plans_changes:
            plan = run(replace(params, dry_run=True), "reading the snapshot")
            session.warn(warned := plan["warnings"])
            contents = contents_text(plan["revision"], plan["keys"], plan["bytes"])
            what = state_text(plan["backup"]) if plan["backup"] else f"the snapshot {file}"
            question = f"replace all data in {client.name} with {what} ({contents})"
            steps, commands = machine_lines(client, "restore")
            lines = [f"Plan: {question}.", *commands]
            if params.dry_run:
                document = {"schema": SCHEMA, **plan, "ms": 0.0}
                session.result({**document, "steps": steps} if steps else document, lines)
                return
            if resumed and has_done(resumed, plan["sha256"], params.bump):
                result = cast("RestoredSnapshot", {**plan, **resumed})
            else:
                if steps and not session.json:
                    (session.done if given["yes"] else session.result)(plan, lines)
                confirm(session, question, given["yes"], no="nothing was changed")
            params = replace(params, sha256=plan["sha256"])
        result = result or run(params, "restoring")
    head, *lines = result_lines(client.name, result)
    if result["backup"]:
        head = f"{client.name} restored from {state_text(result['backup'])}"
    session.done({"schema": SCHEMA, **result}, [head, *lines])
    if is_guess(session) and session.verbosity <= QUIET and result["undo"]:
        session.name_guess(
            f"cluster {client.name} was not named with -c, and its data was replaced\n"
            f"  to bring it back: {result['undo']}"
        )
    session.warn(text for text in result["warnings"] if text not in warned)


def _as_typed(done: RestoredSnapshot, file: str) -> RestoredSnapshot:
    """The result with the path that the user has typed, instead of the absolute one."""
    if done["backup"]:
        return done  # it names the backup that was chosen
    typed = str(Path(file))
    is_that_file = done["source"] == done["path"] != "stdin"  # or else a store in that directory
    return {**done, "path": typed, "source": typed if is_that_file else done["source"]}


def _params(file: str, given: Mapping[str, Any]) -> RestoreSnapshot:
    bump = (given["bump"] or "auto") if given["mark_compacted"] else given["bump"]
    if given["keep_revisions"] and bump:
        raise BadRequest(EXCLUSIVE_BUMP)
    flags = ("keep_revisions", "skip_hash_check", "disable_auth", "dry_run")
    return RestoreSnapshot(
        path=absolute(file),
        **state_params(given),
        bump_revision=bump if isinstance(bump, int) else True,
        **{name: given[name] for name in flags},
    )


def _no_cluster(name: str, params: RestoreSnapshot) -> Failure:
    """The hint creates the cluster with the same state."""
    source = directory_of(name, describe(name).directory) if params.path == LATEST else params.path
    hint = command("ls")
    if is_object_url(source) or os.path.exists(source):
        hint = command(
            "up",
            from_snapshot=source,
            at=pinned(params.at) if params.at else None,
            rev=params.revision,
            history=params.history,
            identity=identity_in_hint(params.identity),
            keep_revisions=params.bump == 0,
            skip_hash_check=params.skip_hash_check,
        ).on(name)
    return Failure(f"cluster {name!r} does not exist", code=Exit.NOT_RUNNING, hint=hint)
