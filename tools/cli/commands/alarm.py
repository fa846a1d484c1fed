"""`conclave alarm`: list and disarm etcd's alarms."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.command import Command, CommandGroup
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.member_changes import connect_as, root_option

NONE = "no alarm is active"


@click.group("alarm", cls=CommandGroup)
def alarm_command() -> None:
    """List or disarm the alarms NOSPACE and CORRUPT."""


@alarm_command.command("list", cls=Command)
@root_option
@pass_session
def list_command(session: Session, user: str | None) -> None:
    """List the active alarms, each with the member that raised it."""
    alarms = connect_as(session, user).alarm_list()["alarms"]
    lines = [f"{each['alarm']} on {each['member']}" for each in alarms]
    session.done({"schema": "conclave/alarm.list.v1", "alarms": alarms}, lines or [NONE])


@alarm_command.command("disarm", cls=Command)
@click.option(
    "--force", is_flag=True, help="Also disarm CORRUPT, and NOSPACE while a database is full."
)
@root_option
@pass_session
def disarm_command(session: Session, force: bool, user: str | None) -> None:
    """Disarm the alarms, so that the cluster accepts writes again.

    Free space first, with `conclave compact` and `conclave defrag all`. The exit code
    is 7 if a database still exceeds the quota, or if the CORRUPT alarm is active.
    """
    alarms = connect_as(session, user).alarm_disarm(force=force)["alarms"]
    lines = [f"disarmed {each['alarm']} on {each['member']}" for each in alarms]
    session.done({"schema": "conclave/alarm.disarm.v1", "alarms": alarms}, lines or [NONE])
