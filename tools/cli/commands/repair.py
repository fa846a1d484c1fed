"""`conclave repair`: perform the steps that the hints name."""

from __future__ import annotations

from collections.abc import Sequence

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.repair import (
    AutoRepairDocument,
    NextStep,
    PerformedStep,
    RepairDocument,
)
from conclave.tools.cli.backup.output import working
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.member_changes import changing, root_option
from conclave.tools.cli.quick.health import EXITS
from conclave.tools.settings.click_types import whole_duration
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.health_view import painted_verdict, warning_lines
from conclave.tools.terminal.view.table import printable
from conclave.wording import format_duration

INTERRUPTED = Hint("interrupted: a step that has begun goes on, and no further one begins")
TITLES = {
    "compact": "save a snapshot, compact and defragment",
    "defrag": "defragment",
    "disarm": "disarm the alarm",
    "transfer": "transfer the leadership from",
}


@click.command("repair", cls=Command)
@click.option("--dry-run", is_flag=True, help="Only print the steps.")
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@click.option("--pause", is_flag=True, help="Instead, pause --auto-repair until --resume.")
@click.option("--for", "for_ms", type=whole_duration, help="With --pause, resume after this time.")
@click.option("--resume", is_flag=True, help="End the pause, and retry what was given up.")
@root_option
@click.pass_context
def repair_command(
    ctx: click.Context,
    dry_run: bool,
    yes: bool,
    pause: bool,
    for_ms: int | None,
    resume: bool,
    user: str | None,
) -> None:
    """Repair the cluster, one step at a time, and look at it again after each.

    It starts members that are down, replaces those with a lost or corrupt store, frees the space of
    a full database, and moves the leadership away from a slow member. It never deletes a key, and
    never recovers a lost quorum. What it cannot repair is listed with the next command.

    The exit code is that of `conclave health` afterwards: 0 only if the cluster is healthy.
    """
    session = ctx.ensure_object(Session)
    if pause + resume + (dry_run or yes) > 1:
        raise click.UsageError("--pause and --resume cannot be combined with other actions")
    if for_ms is not None and not pause:
        raise click.UsageError("--for requires --pause")
    client = connect(session, writes=not dry_run)
    if pause or resume:
        done = client.repair_pause(for_ms=for_ms) if pause else client.repair_resume()
        session.done({"schema": "conclave/auto-repair.v1", **done}, [_pause_line(session, done)])
        return
    with changing(session, "repair", user):
        result = _repair(session, connect(session), dry_run=dry_run, yes=yes)
    session.done(result, result_lines(result, session.out))
    ctx.exit(EXITS[result["health"]["state"]])


def _repair(session: Session, client: ClusterClient, *, dry_run: bool, yes: bool) -> RepairDocument:
    """A step can bring up another one, such as a replacement after a failed start. Only what the
    user has seen is performed."""
    with working(session, "looking at the cluster"):
        found = client.repair(dry_run=True)
    performed = list[PerformedStep]()
    while not dry_run:
        tried = {each["id"] for each in performed}
        steps = [e for e in found["steps"] if not e["obstacle"] and e["id"] not in tried]
        if not steps:
            break
        if not session.json:
            (session.done if yes else session.result)(found, plan_lines(steps, session.out))
        no = "no further step was performed" if performed else "nothing was changed"
        confirm(session, f"repair {client.name}", yes, no=no)
        with working(session, "repairing", INTERRUPTED):
            found = client.repair(steps=[each["id"] for each in steps])
        if not session.json:
            session.done(found, performed_lines(found["performed"], session.out))
        if not found["performed"]:
            break
        performed += found["performed"]
    return {**found, "performed": performed}


def _pause_line(session: Session, done: AutoRepairDocument) -> str:
    if not done["paused"]:
        return "automatic repairs are resumed"
    until = done["until"] or session.addressed(command("repair", resume=True))
    return f"automatic repairs are paused until {until}"


def _title(step: NextStep) -> str:
    words = TITLES.get(step["action"], step["action"]), step["node"]
    return printable(" ".join(filter(None, words)))


def _details(step: NextStep, **fields: str) -> list[str]:
    fields |= {"gives up": step["loses"]}
    return [f"  {label}: {printable(text)}" for label, text in fields.items() if text]


def plan_lines(steps: Sequence[NextStep], paint: Paint = PLAIN) -> list[str]:
    """The steps that conclave would perform."""
    lines = []
    for step in steps:
        lines.append(f"{paint('plan:', 'bold')} {_title(step)}")
        lines += _details(step, because=step["finding"], command=step["hint"])
    return lines


def performed_lines(steps: Sequence[PerformedStep], paint: Paint = PLAIN) -> list[str]:
    lines = []
    for step in steps:
        word = paint("failed:", "red") if step["error"] else paint("done:", "green")
        lines.append(f"{word} {_title(step)} ({format_duration(step['ms'])})")
        lines += [f"  {printable(line)}" for line in step["error"].splitlines()]
        if step["snapshot"]:
            lines.append(f"  snapshot: {printable(step['snapshot'])}")
    return lines


def result_lines(result: RepairDocument, paint: Paint = PLAIN) -> list[str]:
    """The steps that remain, and the health."""
    steps, health = result["steps"], result["health"]
    lines = plan_lines([each for each in steps if not each["obstacle"]], paint)
    for step in (each for each in steps if each["obstacle"]):
        lines.append(f"{paint('needs a person:', 'yellow')} {printable(step['finding'])}")
        lines += _details(step, because=step["obstacle"], **{"try": step["hint"]})
    lines += [] if steps or result["performed"] else ["nothing to repair"]
    lines.append(f"{paint(printable(result['cluster']), 'bold')}  {painted_verdict(health, paint)}")
    return [*lines, *warning_lines(health)]
