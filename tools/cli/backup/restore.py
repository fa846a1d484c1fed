"""`conclave snapshot restore`: gets the plan, asks, and has it applied."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from shlex import quote
from typing import Any

from msgspec.structs import replace

from conclave.cluster.model.backup import RestoredSnapshot
from conclave.cluster.model.errors import BadRequest, NoCluster
from conclave.cluster.model.recovery import command_for
from conclave.cluster.operations.entry import Operations
from conclave.cluster.operations.params import EXCLUSIVE_BUMP, RestoreSnapshot
from conclave.tools.cli.backup.latest import chosen_file
from conclave.tools.cli.backup.output import contents_text, result_lines, working
from conclave.tools.cli.backup.source import input_of
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.chosen_cluster import connect, is_guess
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import QUIET, Session
from conclave.tools.own_program import conclave_command

SCHEMA = "conclave/snapshot.restore.v1"
GOES_ON = (
    "interrupted too late: the restore goes on, and replaces the data; conclave doctor lists the "
    "old stores; to wait for its end: conclave up, then conclave wait healthy"
)


def restore_snapshot(session: Session, file: str, given: Mapping[str, Any]) -> None:
    """Run the command."""
    client = connect(session, writes=not given["dry_run"])
    file, doubts = chosen_file(session, file)
    params, source = _params(file, given), input_of(file)
    stream = None if isinstance(source, Path) else source
    warned: list[str] = []

    def run(params: RestoreSnapshot, text: str) -> RestoredSnapshot:
        try:
            with working(session, text, "" if params.dry_run else GOES_ON):
                done = operations.restore_snapshot(params, stream)
        except NoCluster as error:
            raise _no_cluster(client.name, file, doubts) from error
        name = str(Path(file)) if done["source"] == done["path"] != "stdin" else done["source"]
        warnings = [*doubts, *done["warnings"]]
        return {**done, "path": str(Path(file)), "source": name, "warnings": warnings}

    with Operations(client, conclave_command()) as operations:
        if params.dry_run or not given["yes"]:
            plan = run(replace(params, dry_run=True), "reading the snapshot")
            session.warn(warned := plan["warnings"])
            contents = contents_text(plan["revision"], plan["keys"], plan["bytes"])
            question = f"replace all data in {client.name} with the snapshot {file} ({contents})"
            if params.dry_run:
                session.result({"schema": SCHEMA, **plan, "ms": 0.0}, [f"Plan: {question}."])
                return
            confirm(session, question, yes=False, no="nothing was changed")
            params = replace(params, sha256=plan["sha256"])
        result = run(params, "restoring")
    session.done({"schema": SCHEMA, **result}, result_lines(client.name, result))
    if is_guess(session) and session.verbosity <= QUIET and result["undo"]:
        session.name_guess(
            f"cluster {client.name} was not named with -c, and its data was replaced\n"
            f"  to bring it back: {result['undo']}"
        )
    session.warn(text for text in result["warnings"] if text not in warned)


def _params(file: str, given: Mapping[str, Any]) -> RestoreSnapshot:
    bump = (given["bump"] or "auto") if given["mark_compacted"] else given["bump"]
    if given["keep_revisions"] and bump:
        raise BadRequest(EXCLUSIVE_BUMP)
    flags = ("keep_revisions", "skip_hash_check", "disable_auth", "dry_run")
    return RestoreSnapshot(
        path=str(Path(file).absolute()),
        bump_revision=bump if isinstance(bump, int) else True,
        **{name: given[name] for name in flags},
    )


def _no_cluster(name: str, file: str, doubts: list[str]) -> Failure:
    create = command_for(name, f"up --from-snapshot {quote(file)}")
    return Failure(
        f"cluster {name!r} does not exist",
        code=Exit.NOT_RUNNING,
        cause="\n".join(doubts),
        hint=f"conclave ls, or {create}" if Path(file).is_file() else "conclave ls",
    )
