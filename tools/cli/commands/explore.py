"""`conclave explore`: inject a fault at each request of a program, and report the bugs it finds.

The package `tools.explore` is imported on use, because `conclave --help` imports this module.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session
from conclave.tools.click_types import PathType, duration

SEPARATOR = "conclave.explore.program"
"""The key in `ctx.meta` of the words after `--`."""


class ExploreCommand(Command):
    """Keeps the words after `--` apart from FILE, which click does not do."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the words before `--`."""
        end = args.index("--") if "--" in args else len(args)
        ctx.meta[SEPARATOR] = args[end + 1 :]
        return super().parse_args(ctx, args[:end])


@click.command(
    "explore", cls=ExploreCommand, short_help="Find bugs with a fault at each request of a program."
)
@click.argument("file", metavar="FILE | -- PROGRAM...", required=False)
@click.option("--list", "only_list", is_flag=True, help="Print the runs, and inject no fault.")
@click.option(
    "--faults",
    metavar="NAME,…",
    multiple=True,
    help="Only these of crash, lost, reject, delay, gap, pause and down.",
)
@click.option(
    "--only",
    metavar="POINT",
    multiple=True,
    help="Only this run of --list; without its fault, all runs at the point. Repeatable.",
)
@click.option("--for", "period", type=duration, help="Begin no run after this time.")
@click.option("--shard", metavar="K/N", help="Only part K of N, for parallel jobs in CI.")
@click.option(
    "--engine",
    type=click.Choice(["conclave", "etcd"]),
    help="Server of each run: conclave's own node, or a real etcd.  [default: conclave]",
)
@click.option("--etcd", "etcd_path", metavar="PATH", help="Path of etcd, for --engine etcd.")
@click.option(
    "--html", type=PathType(dir_okay=False, path_type=Path), help="Write an HTML report to FILE."
)
@click.option(
    "--junit", type=PathType(dir_okay=False, path_type=Path), help="Write JUnit XML to FILE."
)
@click.option(
    "--scenario",
    metavar="COMMAND",
    help="With PROGRAM: a test that uses it at $PORT, and has to succeed.",
)
@click.option("--setup", metavar="COMMAND", help="With PROGRAM: run this before it starts.")
@click.option(
    "--expect", metavar="COMMAND", help="With PROGRAM: repeat this at the end until it succeeds."
)
@click.option(
    "--ready",
    metavar="CHECK",
    help="With --scenario: a URL or a command that tells when PROGRAM is ready."
    "  [default: it listens at {port}]",
)
@click.option(
    "--step-timeout",
    type=duration,
    help="With PROGRAM: time limit of the scenario, of --expect, and of a PROGRAM that exits.",
)
@click.pass_context
def explore_command(ctx: click.Context, /, file: str | None, **options: Any) -> None:
    """Run a scenario again and again, with one fault at one request of your program each time.

    FILE is a drill file without faults. Each run has a new cluster, and a new directory in
    $TMPDIR. A running cluster is never used.

    Without a file, PROGRAM is a server that --scenario tests. Without --scenario, PROGRAM exits by
    itself, as a migration does. It is run again after the fault, and that run has to succeed.

    The exit code is 11 after a finding: a failure that repeats with its fault, and not without. It
    is 12 if the search is inconclusive, for example because the scenario fails without a fault.
    """
    from conclave.tools.cli.explore_run import explore

    explore(ctx.ensure_object(Session), file, ctx.meta[SEPARATOR], options)
