"""`conclave recover`: bring back a cluster whose majority is lost for good."""

from __future__ import annotations

import click

from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.recovery import RECOVER_SCHEMA, check_plan
from conclave.tools.cli.backup.output import plan_lines, result_lines, working
from conclave.tools.cli.backup.resumption import resumed_result
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.external.machine_plan import machine_lines
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.own_program import conclave_command

UNFINISHED = "A recovery or a restore is unfinished. Plan: complete it."
INTERRUPTED = Hint(
    "interrupted, but a recovery that has begun goes on, and sets the old stores aside; to wait "
    "for its end: ",
    command("recover"),
)


@click.command("recover", cls=Command)
@click.option("--dry-run", is_flag=True, help="Only print the plan.")
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@pass_session
def recover_command(session: Session, dry_run: bool, yes: bool) -> None:
    """Bring back a running or stopped cluster whose majority has lost its data.

    All nodes restart with the whole log of the most up-to-date survivor, and keep their settings.
    The revision jumps ahead, and the history counts as compacted. The old stores are set aside.
    After an interruption, run the command again. On a connected cluster, the plan has the commands
    for each machine.

    If other commands are enough, the plan names them and nothing changes. The exit code is then 7
    if the cluster needs them to serve. It is 6 if no node has readable data.
    """
    from conclave.cluster.entry.operations import Operations  # so that `--help` stays fast

    if session.cluster is None:
        session.require_settings()  # they may name the cluster
    client = connect(session, writes=not dry_run)
    operations = Operations(client, conclave_command())
    if resumed := resumed_result(session, client, dry_run, yes):
        document = {"schema": RECOVER_SCHEMA, "cluster": client.name, "plan": None}
        session.done({**document, "result": resumed}, result_lines(client.name, resumed))
        session.warn(resumed["warnings"])
        return
    with working(session, "reading the stores"):
        planned = operations.recover(dry_run=True)
    plan, name = planned["plan"], planned["cluster"]
    lines, warned = (plan_lines(plan), plan["warnings"]) if plan else ([UNFINISHED], [])
    steps, commands = machine_lines(client, "recover") if plan and plan["survivor"] else ([], [])
    if not session.json:
        (session.done if yes and not dry_run else session.result)(planned, [*lines, *commands])
    session.warn(warned)
    if plan and not dry_run:
        check_plan(plan)
    if dry_run or (plan and not plan["needed"]):
        if session.json:
            session.result({**planned, "steps": steps} if steps else planned, ())
        return
    confirm(session, f"recover {name}", yes, no="nothing was changed")
    with working(session, "recovering", INTERRUPTED):
        done = operations.recover()
    if result := done["result"]:
        session.done(done, result_lines(name, result))
        session.warn(text for text in result["warnings"] if text not in warned)
    else:
        session.done(done, [f"{name} has a quorum again, so this command changed nothing"])
