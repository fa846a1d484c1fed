"""`conclave health`: the cluster's health, with reasons."""

from __future__ import annotations

from typing import Any

import click

from conclave.tools.cli.external.options import external_options
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.health import health
from conclave.tools.settings.click_types import duration


@click.command("health", cls=Command)
@click.option(
    "--heartbeat-max",
    type=duration,
    help="Limit on heartbeat latency, such as 100ms. The cluster is degraded if heartbeats on a "
    "link take longer, or go unanswered.",
)
@click.option("--strict", is_flag=True, help="The cluster is degraded if it has warnings.")
@external_options
@click.pass_context
def health_command(ctx: click.Context, /, **options: Any) -> None:
    """Print the cluster's health, the reasons for it, and how many more failures it tolerates.

    The exit code is 0 if the cluster is healthy, 5 if it is degraded, and 6 if it is unavailable. A
    degraded cluster still serves requests, but a member is unhealthy, a link is cut, an alarm is
    active or a backup is overdue. An expired certificate makes a local cluster unavailable, and a
    connected one degraded.

    Each reason has a next step. If the supervisor knows the cause, such as a slow disk or an
    injected fault, it is printed below the reasons. `conclave diagnose` looks for one.

    Warnings name a low disk, a nearly full quota, and a certificate that expires soon. They change
    the exit code only with --strict.
    """
    ctx.exit(health(ctx.ensure_object(Session), options))
