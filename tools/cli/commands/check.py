"""`conclave check`: put load on a cluster, and check that the answers are consistent."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from conclave.tools.cli.drill_result import report_document
from conclave.tools.cli.drill_run import announcer
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.options.connection import endpoints_option, load_token, status_command
from conclave.tools.cli.options.tls_options import client_tls_options, destination
from conclave.tools.cli.options.user_options import user_options
from conclave.tools.settings.click_types import duration
from conclave.tools.terminal.progress_bar import ProgressBar


@click.command("check", cls=Command)
@click.option(
    "--for", "period", type=duration, default="5s", show_default=True, help="Duration of the load."
)
@endpoints_option
@client_tls_options
@user_options
@pass_session
def check_command(session: Session, /, **options: Any) -> None:
    """Put a light load on the cluster, without faults, and check every response.

    The checks cover linearizability, watches, leases, and identical data on all members. The keys
    start with drill/ and are deleted afterwards. Exit codes: 0 consistent, 11 inconsistent, 12
    inconclusive.
    """
    from tempfile import TemporaryDirectory

    from conclave.cluster.client.permission import check_owned
    from conclave.tools.drill.errors import NoLoad
    from conclave.tools.drill.run.batch import with_seed
    from conclave.tools.drill.run.runner import observe_etcd
    from conclave.tools.drill.view.text import report_lines
    from conclave.tools.scenario.plan.drill import Drill

    hint = status_command(options)
    client = None if options["endpoints"] else connect(session, writes=True)
    endpoints, tls, status = destination(session, options)
    check_owned(status, "a second load")
    token = load_token(session, options)
    drill = with_seed(Drill(name="check", title="Load without faults", steps=()))
    try:
        with (
            TemporaryDirectory(prefix="conclave-check-") as directory,
            ProgressBar(drill.name, shown=session.draws) as gauge,
        ):
            show_step = announcer(session, gauge)(drill)
            report = observe_etcd(
                drill,
                endpoints,
                tls,
                Path(directory),
                options["period"],
                show_step,
                token,
                status,
                client,
            )
    except NoLoad as error:
        error.advice = hint
        raise
    session.result(report_document(report), report_lines(report, session.out))
    if report.exit_code:
        raise Failure(report.reasons[0], code=Exit(report.exit_code), hint=hint)
