"""`conclave slow`: slow processors and disks, full disks, wrong clocks."""

from __future__ import annotations

from typing import Any

import click

from conclave.tools.cli.fault_actions import change_faults, for_option
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.node_actions import nodes_argument
from conclave.tools.settings.click_types import duration, offset, share


@click.command("slow", cls=Command, short_help="Slow a node, fill its disk, or skew its clock.")
@nodes_argument
@click.option("--cpu", type=share, help="Limit to this share of a core, such as 20%.")
@click.option("--fsync", "fsync_ms", type=duration, help="Delay each disk sync by this time.")
@click.option("--disk-full", "disk", flag_value="full", help="Writes fail: no space left.")
@click.option("--disk-error", "disk", flag_value="error", help="Writes fail: I/O error.")
@click.option("--clock", "clock_ms", type=offset, help="Shift the wall clock, such as +5s or -5s.")
@click.option("--clock-rate", type=click.FloatRange(0.1, 10), help="1.1 = 10% too fast.")
@for_option
@pass_session
def slow_command(session: Session, /, **params: Any) -> None:
    """Slow nodes down, make their disks fail, or skew their clocks. Restarts do not end this.

    Services, such as lockd, can be limited with --cpu only.
    """
    if params["cpu"] in (0, 1):
        reason = "the share must be above 0% and below 100%; conclave pause takes all time"
        raise click.BadParameter(reason, param_hint="--cpu")
    change_faults(session, "slow", **params)
