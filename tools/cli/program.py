"""The program `conclave`: the order of its commands, and its start."""

from __future__ import annotations

import atexit
import gc
from typing import Any

import click

from conclave.tools.cli.framework.command import Root
from conclave.tools.cli.framework.errors import PROGRAM
from conclave.tools.cli.framework.session import Session
from conclave.tools.terminal.signals import leave_signals, take_signals

SECTIONS = {
    "Cluster": ("up", "down", "run", "ls", "rm", "status", "health", "wait", "env"),
    "Nodes": (
        *("start", "stop", "restart", "kill", "pause", "resume", "transfer", "defrag"),
        *("add", "promote", "remove", "replace"),
    ),
    "Services": ("service", "kube"),
    "Faults": ("partition", "link", "slow", "failpoint", "heal", "faults"),
    "Drills": ("drill", "explore", "target"),
    "Data": ("kv", "snapshot", "mirror", "bench", "check"),
    "Observability": ("logs", "trace", "events", "history", "metrics", "top", "dashboard"),
    "Other": ("doctor", "completion", "version"),
}
"""Headings and order of `--help`."""
MODULES = {name: "nodes" for name in SECTIONS["Nodes"] if name not in ("transfer", "add")}
"""Commands that do not have a module of their own name."""
ALIASES = {"st": "status"}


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


def main() -> None:
    """Run the program `conclave`."""
    # Saves 15 ms: the garbage collection at the end would visit every object and free nothing.
    atexit.register(gc.freeze)
    take_signals()
    try:
        conclave.main()
    finally:
        leave_signals()
