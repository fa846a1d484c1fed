"""`conclave kube scenario`: write a scenario for an operator."""

from __future__ import annotations

import os
from pathlib import Path

import click
import msgspec

from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import STEPS, Session, pass_session
from conclave.tools.cli.options.file_options import file_option, image_option, unmounted_option
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.settings.click_types import PathType
from conclave.tools.settings.stand_in import FileOptions
from conclave.tools.terminal.shell_words import as_argument
from conclave.tools.terminal.view.table import printable


@click.command("scenario", cls=Command, short_help="Write an operator's scenario for explore.")
@click.option(
    "--install",
    metavar="MANIFESTS",
    multiple=True,
    help="File, directory, kustomization, Helm chart, or command that prints manifests. "
    "Repeatable.  [default: config/default]",
)
@click.option("--run", metavar="COMMAND", help="The operator's program.  [default: bin/manager]")
@click.option(
    "--deployment",
    metavar="NAME",
    help="Deployment, StatefulSet or DaemonSet that the program stands in for.  "
    "[default: the operator's in the manifests]",
)
@click.option(
    "--sample",
    "samples",
    metavar="PATH",
    multiple=True,
    help="File or directory with sample objects. Repeatable.  [default: config/samples]",
)
@file_option
@unmounted_option
@image_option
@click.option("--no-check", is_flag=True, help="Write the steps without trying them.")
@click.argument("file", type=PathType(dir_okay=False, path_type=Path), default="scenario.yaml")
@pass_session
def scenario_command(
    session: Session,
    install: tuple[str, ...],
    run: str | None,
    deployment: str | None,
    samples: tuple[str, ...],
    files: dict[str, str],
    unmounted: tuple[str, ...],
    images: dict[str, str],
    no_check: bool,
    file: Path,
) -> None:
    """Write a scenario for `conclave explore` to a new FILE, by default scenario.yaml.

    Its steps create each sample, change it, delete it, and create it again. Each step is first
    tried with the operator, on a temporary control plane. If the operator is stuck, the command
    says why, and fixes the namespace, a storage class or the number of nodes.

    A kubebuilder or operator-sdk project needs no options if it uses Go or Helm. The Deployment's
    arguments are appended to --run.
    """
    from conclave.tools.explore.report.view.progress import step_texts, stuck_lines
    from conclave.tools.explore.scaffold.check import checked
    from conclave.tools.explore.scaffold.draft import Draft
    from conclave.tools.explore.scaffold.project import find_project

    other = Hint("name another file: ", command("kube.scenario", "FILE"))
    if os.path.lexists(file):
        raise Failure(f"{file} already exists", code=Exit.USAGE, hint=other)
    if not os.access(file.parent, os.W_OK):
        raise Failure(f"{file.parent} is not a writable directory", code=Exit.USAGE, hint=other)
    project = find_project(install, run, deployment, samples)
    draft = Draft(project, FileOptions(files, unmounted), images)
    clean = CleanResult()
    if no_check:
        draft.guess_steps()
    else:
        session.note("trying the steps on a temporary control plane")
        draft.try_steps()
        draft, clean = checked(draft, session.note)
    try:
        with open(file, "x", encoding="utf-8") as new:
            new.write(draft.text())
    except OSError as error:
        raise Failure(f"cannot write {file}: {error.strerror}", hint=other) from error
    lines = [
        *(f"assumed: {each}" for each in draft.assumed),
        *(f"fixed: {each}" for each in draft.fixed),
        *(f"note: {each}" for each in draft.notes),
        *step_texts(clean.progress),
    ]
    search = command("explore", as_argument(file), for_="5m", min_coverage=10)
    last = f"wrote {file}; next: {search}"
    stuck = stuck_lines(clean.stuck, session.out, whole=session.verbosity >= STEPS)
    document = {
        "schema": "conclave/kube-scenario.v1",
        "file": str(file),
        "steps": draft.steps,
        "assumed": draft.assumed,
        "notes": draft.notes,
        "fixed": draft.fixed,
        "progress": msgspec.to_builtins(clean.progress),
        "stuck": msgspec.to_builtins(clean.stuck),
    }
    session.done(document, [*map(printable, lines), *stuck, printable(last)])
