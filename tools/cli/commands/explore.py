"""`conclave explore`: inject a fault at each request of a program, and report the bugs it finds.

The package `tools.explore` is imported on use, because `conclave --help` imports this module.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource
from click.shell_completion import CompletionItem

from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.settings.click_types import PathType, duration

SEPARATOR = "conclave.explore.program"
"""The key in `ctx.meta` of the words after `--`."""
SCENARIO_FILES = (".yaml", ".yml", ".json", ".toml")
OF_OTHER_CLUSTERS = ("--target", "--endpoints")
"""Options of `conclave drill run` that a user may try here."""


class ExploreCommand(Command):
    """Keeps the words after `--` apart from FILE, which click does not do."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the words before `--`.

        Raises:
            Failure: a program stands before `--`, or an option names another cluster.
        """
        end = args.index("--") if "--" in args else len(args)
        ctx.meta[SEPARATOR] = args[end + 1 :]
        if not ctx.resilient_parsing:
            self._check_words(args[:end])
        return super().parse_args(ctx, args[:end])

    def _check_words(self, args: list[str]) -> None:
        lenient = click.Context(self, ignore_unknown_options=True, **self.context_settings)
        with suppress(click.UsageError):  # click reports it next
            found, rest, _ = self.make_parser(lenient).parse_args(args)
            file = found.get("file")
            words = [file, *rest] if isinstance(file, str) else []
            if words and is_program(words[0]):
                raise Failure(
                    f"{words[0]} is a program, so it must follow --",
                    code=Exit.USAGE,
                    hint=Hint(command("explore", "--", *words), "  # options go before --"),
                )
            for word in words:
                if (option := word.partition("=")[0]) in OF_OTHER_CLUSTERS:
                    raise own_clusters_only(option)


def is_program(word: str) -> bool:
    """Whether the word in the place of FILE is a program. A file here hides one on PATH."""
    found = shutil.which(f"./{word}" if os.path.lexists(word) and "/" not in word else word)
    return found is not None and not word.lower().endswith(SCENARIO_FILES)


def own_clusters_only(option: str) -> Failure:
    """Return the refusal of an option that names a cluster."""
    return Failure(
        f"{option} does not work with explore, which never uses a running cluster",
        code=Exit.USAGE,
        cause="each run needs a new, empty cluster, so that your program sends the same requests",
        hint=f"rerun without {option}; to test against the etcd binary, add --engine etcd",
    )


def complete_file(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Let the shell complete the name of a file."""
    return [CompletionItem(incomplete, type="file")]


def complete_faults(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of faults, also after a comma."""
    from conclave.tools.explore.faults.table import FAULTS

    return _completed(incomplete, FAULTS)


def complete_properties(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of properties, also after a comma."""
    from conclave.tools.explore.model.properties import PROPERTIES, STANDARD

    return _completed(incomplete, (*PROPERTIES, STANDARD))


def _completed(incomplete: str, names: Iterable[str]) -> list[CompletionItem]:
    *before, last = incomplete.split(",")
    words = (*names, "all") if before else (*names, "all", "none")
    fitting = (each for each in words if each.startswith(last) and each not in before)
    return [CompletionItem(",".join([*before, each])) for each in fitting]


@click.command("explore", cls=ExploreCommand)
@click.argument(
    "file", metavar="FILE | -- PROGRAM...", required=False, shell_complete=complete_file
)
@click.option(
    "--list",
    "only_list",
    is_flag=True,
    help="List the planned runs (one per request and fault) without injecting faults.",
)
@click.option(
    "--faults",
    metavar="NAME,…",
    multiple=True,
    shell_complete=complete_faults,
    help="Faults to inject, or 'all'. Default: 'faults' in FILE, or else crash, lost, reject, "
    "delay, gap, pause and down. The others are race, stale, conflict, late and cut. 'none' checks "
    "only the properties.",
)
@click.option(
    "--properties",
    metavar="NAME,…",
    multiple=True,
    shell_complete=complete_properties,
    help="Properties of a controller to check before the first fault: 'standard', 'all', 'none', "
    "or some of alive, quiet, updates, cleanup and repair. 'standard' is 'all', but a choice of "
    "design is not a finding. Default: 'properties' in FILE, or all with --faults none.",
)
@click.option(
    "--only",
    metavar="POINT",
    multiple=True,
    help="Perform only this run from --list, such as 'lost at app txn lock/*'. Omit 'lost at' to "
    "inject every fault at that request. A selector, such as 'crash during step 1' or "
    "'lost on lock/*', still works after a fix. Repeatable.",
)
@click.option(
    "--accept",
    metavar="ENTRY",
    multiple=True,
    help="Accept a known finding. ENTRY is an entry of 'accept' in FILE, as JSON. Repeatable.",
)
@click.option(
    "--resume",
    metavar="REPORT",
    multiple=True,
    type=PathType(dir_okay=False, path_type=Path),
    help="Continue from a JSON report: repeat its failed runs, then perform the runs that are "
    "left. Repeat the option to merge shards.",
)
@click.option(
    "--for",
    "period",
    type=duration,
    help="Time limit. The first runs, earlier failures and confirmations can outlast it.",
)
@click.option(
    "--min-coverage",
    metavar="N|N%",
    help="Exit with 12 instead of 0 if fewer than N fields and faults were tried, unless that is "
    "all of them. Results of the same build from --resume count.",
)
@click.option(
    "--jobs",
    metavar="N|auto",
    help="Perform up to N runs side by side, each with its own cluster, ports and $TMPDIR. 'auto' "
    "follows free CPU and memory.  [default: 'jobs' in FILE, or 1]",
)
@click.option(
    "--shard",
    metavar="K/N",
    help="Split the runs into N shards and perform only shard K, for parallel CI jobs.",
)
@click.option(
    "--engine",
    type=click.Choice(["conclave", "etcd"]),
    help="Server for each run: conclave's built-in server, or the etcd binary.  "
    "[default: conclave]",
)
@click.option(
    "--etcd",
    "etcd_path",
    metavar="PATH",
    type=PathType(exists=True, dir_okay=False),
    help="Path to the etcd binary, for --engine etcd.",
)
@click.option(
    "--kube",
    is_flag=True,
    help="Inject faults into requests to a Kubernetes API server. Same as 'kubernetes: true' in "
    "FILE.",
)
@click.option(
    "--report",
    type=PathType(dir_okay=False, path_type=Path),
    help="Write the JSON report to this file, and update it after each run.",
)
@click.option(
    "--github", is_flag=True, help="In GitHub Actions: add annotations and a job summary."
)
@click.option(
    "--html",
    type=PathType(dir_okay=False, path_type=Path),
    help="Write an HTML report to this file.",
)
@click.option(
    "--junit",
    type=PathType(dir_okay=False, path_type=Path),
    help="Write a JUnit XML report to this file.",
)
@click.option(
    "--test",
    metavar="COMMAND",
    multiple=True,
    help="Test to run once in each run. Its exit code is the verdict. Alone, its own requests get "
    "the faults. With PROGRAM, or instead of the steps of FILE, the services get them. Repeat the "
    "option to search several tests, one at a time.",
)
@click.option(
    "--scenario",
    metavar="COMMAND",
    help="Command that uses PROGRAM, which listens on $PORT. It is retried after the fault, and "
    "the run fails only if no retry succeeds. For a test, use --test.",
)
@click.option(
    "--setup", metavar="COMMAND", help="Command to run before PROGRAM starts, in each run."
)
@click.option(
    "--expect",
    metavar="COMMAND",
    help="Command that checks PROGRAM's result at the end of each run. It is retried until it "
    "exits with 0 or times out.",
)
@click.option(
    "--ready",
    metavar="CHECK",
    help="With --scenario or --test: URL or command that succeeds once PROGRAM is ready.  "
    "[default: wait until PROGRAM listens on {port}]",
)
@click.option(
    "--ready-timeout",
    type=duration,
    help="With --scenario or --test: time for PROGRAM to become ready.  [default: 30s]",
)
@click.option(
    "--step-timeout",
    type=duration,
    help="Timeout for each of --test, --scenario, --expect, and a PROGRAM that runs to completion.",
)
@click.option(
    "--fail-on",
    metavar="TEXT",
    multiple=True,
    help="Fail the run, without a retry, if a step, a test or PROGRAM's first run fails with this "
    "text in its output. Also matches 'exit code 3'. Repeatable.",
)
@click.option(
    "--allow-error",
    metavar="TEXT",
    multiple=True,
    help="Count a failed test with this text in its output as the injected error, and not as a "
    "bug. --fail-on takes precedence. Repeatable.",
)
@click.option(
    "--show-values",
    is_flag=True,
    help="Allow FILE to start its clusters from a snapshot. The reports then have its values.",
)
@click.pass_context
def explore_command(ctx: click.Context, /, file: str | None, **options: Any) -> None:
    """Run a scenario repeatedly, injecting one fault at one of your program's requests each time.

    FILE is a drill file without faults. Each run has a new cluster, and a new directory in
    $TMPDIR. A running cluster is never used.

    On Kubernetes, your controller gets a KUBECONFIG, and one control plane is restored for each
    run. After each step, the objects must converge to the state they reach without a fault.
    --properties finds the bugs that need no fault, such as a field whose change is ignored.
    `conclave kube scenario` writes FILE from an operator's manifests.

    To search with a test that you already have, use --test 'go test ./store -run TestSell'. A
    failure that shows only the injected error is counted apart, and is not a finding.

    With --test or --scenario, PROGRAM is a server. Otherwise it runs to completion, like a
    migration. It is run again after the fault, and only that second run must succeed.

    The output has each finding, and counts the rest. -v prints the whole report, with the entries
    of 'accept' for its findings.

    The exit code is 11 after a finding: a failure that reproduces with its fault but not without,
    or a property that does not hold. It is 12 if the search is inconclusive, for example because
    the scenario fails without a fault, or because the result of a run is unclear.
    """
    # CONCLAVE_CLUSTER and the settings files name the cluster of other commands, and are ignored.
    for each in (ctx, ctx.find_root()):
        if each.get_parameter_source("cluster") is ParameterSource.COMMANDLINE:
            raise own_clusters_only("--cluster")
    from conclave.tools.cli.explore_run import explore

    explore(ctx.ensure_object(Session), file, ctx.meta[SEPARATOR], options)
