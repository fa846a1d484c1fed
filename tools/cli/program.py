"""The program `conclave`, as a group of click commands."""

from __future__ import annotations

from typing import Any

import click

from conclave.tools.cli.catalogue import ALIASES, MODULES, SECTIONS
from conclave.tools.cli.framework.command import Root
from conclave.tools.cli.framework.errors import PROGRAM
from conclave.tools.cli.framework.session import Session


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
    ALIASES,
    MODULES,
    name=PROGRAM,
    help="A local etcd-compatible cluster for fault injection and resilience testing.",
    epilog="Get started: conclave up · conclave status · conclave kill leader · conclave down",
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
