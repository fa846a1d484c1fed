"""`conclave diagnose`: why a cluster is slow or unwell, now or in the past."""

from __future__ import annotations

from math import ceil
from pathlib import Path
from typing import Any, Final

import click

from conclave.cluster.model.diagnosis import DiagnosisDocument
from conclave.cluster.model.errors import NotRunning
from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.external.options import external_options
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick import EXTERNAL
from conclave.tools.cli.quick.source import source_of
from conclave.tools.cli.recorded import paths_of
from conclave.tools.diagnosis.file import check_report, write_report
from conclave.tools.settings.click_types import PathType, duration
from conclave.tools.terminal.view.diagnosis_view import diagnosis_lines
from conclave.tools.terminal.view.table import printable
from conclave.wording import format_duration

FOR_MS: Final = 10_000
FOR_MS_MIN: Final = 1_000
FOR_MS_MAX: Final = 300_000
SINCE_MS_MAX: Final = 3_650 * 86_400_000
"""A longer period is shortened to this, which includes all records."""


@click.command("diagnose", cls=Command)
@click.option(
    "--for",
    "for_ms",
    type=duration,
    help="How long to observe the cluster, from 1s to 5m.  [default: 10s]",
)
@click.option(
    "--since",
    "since_ms",
    type=duration,
    help="Instead of observing, explain the elections and degraded periods of this past time, "
    "such as 1h. Also works when the cluster is stopped.",
)
@click.option(
    "--report",
    type=PathType(dir_okay=False, path_type=Path),
    help="Also write an HTML page with the causes, plots, versions and settings. It contains no "
    "values and no secrets. It replaces only an earlier report.",
)
@external_options
@click.pass_context
def diagnose_command(
    ctx: click.Context,
    /,
    for_ms: float | None,
    since_ms: float | None,
    report: Path | None,
    **options: Any,
) -> None:
    """Find out why the cluster is slow or unwell: a disk, a CPU, the network, the load, a lack of
    space, or a node that is down.

    The command observes the members, and writes nothing to them. It prints each cause with its
    evidence and a next step, the most likely first. If the evidence does not decide, it says so.

    The exit code is 0 if it finds no cause, and 5 otherwise. If it has not seen a part of the
    cluster, such as the disks while nothing is written, its first line says so, and `verdict` in
    JSON is not `clear`.
    """
    session = ctx.ensure_object(Session)
    if for_ms is not None and since_ms is not None:
        raise click.UsageError("--for and --since cannot be used together")
    if report is not None:
        check_report(report)
    if since_ms is None:
        document = observed(session, options, FOR_MS if for_ms is None else for_ms)
    else:
        document = recorded(session, options, since_ms)
    session.done(document, diagnosis_lines(document, session.out))
    if report is not None:
        write_report(report, document)
        session.note(f"report: {printable(str(report))}")
    ctx.exit(Exit.PARTLY_DONE if document["causes"] else Exit.DONE)


def observed(session: Session, options: dict[str, Any], for_ms: float) -> DiagnosisDocument:
    """Observe the etcd at `--endpoints`, or else the chosen cluster."""
    if not FOR_MS_MIN <= for_ms <= FOR_MS_MAX:
        raise click.BadParameter("must be from 1s to 5m", param_hint="--for")
    source = source_of(session, options)
    if session.draws:
        session.note(f"observing for {format_duration(for_ms)}…")
    return source.diagnose(for_ms=round(for_ms))


def recorded(session: Session, options: dict[str, Any], since_ms: float) -> DiagnosisDocument:
    """Explain the incidents of the chosen cluster, running or not."""
    if since_ms <= 0:
        raise click.BadParameter("must be positive", param_hint="--since")
    if any(options[name] is not None for name in EXTERNAL):
        raise Failure(
            "--since requires a supervisor's records, and --endpoints has none",
            code=Exit.USAGE,
            hint=Hint(
                command("connect", "NAME", endpoints="URL"),
                ", which records from then on; later, ",
                command("diagnose", c="NAME", since="1h"),
            ),
        )
    client, since_ms = connect(session), min(since_ms, SINCE_MS_MAX)
    try:
        return client.diagnose(since_ms=ceil(since_ms))
    except NotRunning:
        from conclave.cluster.measurement.records.incidents import recorded_diagnosis

        return recorded_diagnosis(paths_of(client.name), client.name, since_ms / 1_000)
