"""`conclave target`: an etcd that others run, and how drills may break it."""

from __future__ import annotations

from pathlib import Path

import click

from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.framework.command import CommandGroup
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import PathType
from conclave.tools.terminal.view.table import columns, printable


@click.group("target", cls=CommandGroup)
def target_command() -> None:
    """Run drills on an external etcd cluster, such as a staging cluster.

    A target file lists the members and the commands that kill, stop and pause them. Use it with
    `conclave drill run DRILL --target FILE`.
    """


@target_command.command("check", short_help="Check a target file without injecting faults.")
@click.argument("path", metavar="FILE", type=PathType(dir_okay=False, path_type=Path))
@pass_session
def check_command(session: Session, path: Path) -> None:
    """Check all endpoints, dry-run all commands, and show which built-in drills can run.

    \b
    members:
      a: {endpoint: "https://a.staging.example:2379", via: ssh a.staging.example, unit: etcd}
      b: {endpoint: "https://b.staging.example:2379", via: ssh b.staging.example, unit: etcd}
    tls: {cacert: ca.crt, cert: client.crt, key: client.key}
    """
    import msgspec

    from conclave.tools.cli.target_run import member_rows
    from conclave.tools.drill.library import NAMES, built_in
    from conclave.tools.drill.target.ability import objection_to
    from conclave.tools.drill.target.file import load_target
    from conclave.tools.drill.target.room import lack_of_room
    from conclave.tools.drill.target.survey import survey, troubles, warnings
    from conclave.tools.drill.target.trial import failures_of, obstacles_of, try_commands
    from conclave.tools.scenario.plan.drill import Workload

    target = load_target(path)
    members, trials = survey(target), try_commands(target)
    found = list(troubles(members))
    if not found and (lack := lack_of_room(members, Workload())):
        found.append(lack)
    failures = list(failures_of(trials))
    abilities = {trial.name: trial.actions for trial in trials}
    drills = {name: objection_to(built_in(name), abilities) for name in NAMES}
    for text in (*warnings(members), *obstacles_of(trials)):
        session.note(f"warning: {printable(text)}")
    rows = member_rows(target, members)
    rows[0].append("ACTIONS")
    for row, trial in zip(rows[1:], trials, strict=True):
        row.append(" ".join(trial.actions) or "-")
    lines = [
        *columns(rows, session.out.width),
        "",
        *map(printable, [*found, *failures]),
        *([""] if found or failures else []),
    ]
    lines += columns(
        [["DRILL", "SUPPORTED"], *([name, why or "yes"] for name, why in drills.items())],
        session.out.width,
    )
    document = {
        "schema": "conclave/target-check.v1",
        "members": [
            {**msgspec.to_builtins(trial), "endpoint": member.endpoint, "leads": member.leads}
            for member, trial in zip(members, trials, strict=True)
        ],
        "troubles": [*found, *failures],
        "drills": [{"name": name, "objection": why} for name, why in drills.items()],
    }
    session.result(document, lines)
    if found or failures:
        raise Failure(
            f"{printable(path.name)} is not ready for drills: {[*found, *failures][0]}",
            hint=Hint("fix the problem, then run ", command("target.check", str(path))),
        )
