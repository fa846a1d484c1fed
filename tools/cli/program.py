"""The program `conclave`, as a group of click commands."""

from __future__ import annotations

from typing import Any

import click

from conclave.tools.cli.catalogue import MODULES, SECTIONS
from conclave.tools.cli.framework.command import Root
from conclave.tools.cli.framework.errors import PROGRAM
from conclave.tools.cli.framework.session import Session

INTRODUCTION = """\
A local etcd-compatible cluster for fault injection and resilience testing.

Get started:
  conclave up 5                   Start five nodes.
  conclave status                 Show the leader, health and heartbeat latency.
  conclave kill leader            Crash a node.
  conclave start down             Start it again.
  conclave restart all --rolling  Restart one node at a time, and keep serving.
  conclave drill run leader-kill  Kill under load, and check for lost writes.
  conclave drill service NAME     Test your service for common etcd client bugs.
  conclave env                    Print the endpoints and the management socket.
  conclave down                   Stop the cluster."""
EPILOG = """\
\b
If something seems wrong:
  health    Does the cluster serve? Its exit code tells a script.
  diagnose  Why is it slow? Observes the members, and names the cause.
  check     Are its responses consistent? Writes test keys.
  doctor    Can this machine run a cluster? Needs none.

Commands take a node's name, such as n2, or a selector: leader, followers, any-follower, minority,
majority, down or all.

`conclave help COMMAND` explains a command. The manual begins at docs/README.md in the source tree.
"""


def show_help(ctx: click.Context, /, **_: Any) -> None:
    """Answer `conclave` without a command."""
    if ctx.invoked_subcommand is None:
        ctx.obj.line(ctx.get_help())


def show_version(ctx: click.Context, _: click.Parameter, wanted: bool) -> None:
    """Answer `--version` as `conclave version` does."""
    if wanted and not ctx.resilient_parsing:
        from conclave.tools.version import version_document, version_lines

        ctx.ensure_object(Session).result(version_document(), version_lines())
        ctx.exit()


conclave = Root(
    SECTIONS,
    MODULES,
    name=PROGRAM,
    help=INTRODUCTION,
    epilog=EPILOG,
    invoke_without_command=True,
    callback=click.pass_context(show_help),
    params=[
        click.Option(
            ["--version"],
            is_flag=True,
            expose_value=False,
            callback=show_version,
            help="Print the version and exit.",
        )
    ],
)
