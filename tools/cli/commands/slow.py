"""`conclave slow`: slow CPUs and disks, full disks, wrong clocks."""

from __future__ import annotations

from typing import Any

import click

from conclave.tools.cli.fault_actions import change_faults, for_option
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.node_actions import nodes_argument
from conclave.tools.settings.click_types import duration, offset, share


@click.command("slow", cls=Command)
@nodes_argument
@click.option(
    "--cpu", type=share, help="Limit CPU usage to this percentage of one core, such as 20%."
)
@click.option("--fsync", "fsync_ms", type=duration, help="Delay each fsync by this duration.")
@click.option(
    "--disk-full", "disk", flag_value="full", help="Fail writes with 'no space left on device'."
)
@click.option("--disk-error", "disk", flag_value="error", help="Fail writes with an I/O error.")
@click.option("--clock", "clock_ms", type=offset, help="Shift the wall clock, such as +5s or -5s.")
@click.option(
    "--clock-rate", type=click.FloatRange(0.1, 10), help="Clock speed factor; 1.1 runs 10% fast."
)
@for_option
@pass_session
def slow_command(session: Session, /, **params: Any) -> None:
    """Slow down nodes, make their disks fail, or skew their clocks.

    These faults persist across node restarts. Services support only --cpu.
    """
    if params["cpu"] in (0, 1):
        reason = "must be above 0% and below 100%; to give a process no CPU, use `conclave pause`"
        raise click.BadParameter(reason, param_hint="--cpu")
    change_faults(session, "slow", **params)
