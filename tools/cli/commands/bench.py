"""`conclave bench`: put load on the cluster, and measure it.

The load generator is `tools.bench`. It is imported when it runs, because it needs asyncio.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.hints import command
from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.options.connection import endpoints_option, load_token
from conclave.tools.cli.options.tls_options import client_tls_options, destination
from conclave.tools.cli.options.user_options import user_options
from conclave.tools.settings.click_types import duration, size
from conclave.tools.terminal.progress_bar import ProgressBar

if TYPE_CHECKING:
    from conclave.tools.bench.plan import Plan
    from conclave.tools.bench.report import Report
    from conclave.transport.tls import ClientFiles

WORKLOADS = (
    "put",
    "range",
    "range-serializable",
    "txn-put",
    "mixed",
    "keep-alive",
    "watch",
    "kubernetes",
)


@click.command("bench", cls=Command)
@click.argument("workload", metavar="[WORKLOAD]", type=click.Choice(WORKLOADS), default="put")
@click.option(
    "--clients", type=click.IntRange(1), default=100, show_default=True, help="Number of clients."
)
@click.option(
    "--connections",
    type=click.IntRange(0),
    default=0,
    help="Number of connections.  [default: one per client, up to 100]",
)
@click.option(
    "--total",
    type=click.IntRange(0),
    default=10_000,
    show_default=True,
    help="Number of requests to send; 0 = no limit (requires --for).",
)
@click.option(
    "--for",
    "period",
    type=duration,
    default="0",
    help="Stop after this duration, even if --total has not been reached.",
)
@click.option(
    "--key-size",
    type=size,
    default="8B",
    show_default=True,
    help="Size of each key without the prefix, such as 8B or 1KiB.",
)
@click.option(
    "--key-space",
    type=click.IntRange(0),
    default=0,
    help="Pick each key at random from this many keys.  [default: sequential keys]",
)
@click.option(
    "--value-size",
    type=size,
    default="256B",
    show_default=True,
    help="Size of each value, such as 256B or 1KiB.",
)
@click.option("--prefix", default="bench/", show_default=True, help="Prefix for all keys.")
@endpoints_option
@client_tls_options
@user_options
@pass_session
def bench_command(session: Session, /, **options: Any) -> None:
    """Run a benchmark against the cluster and print throughput and latency.

    WORKLOAD is put, range, range-serializable, txn-put, mixed (nine ranges per put), keep-alive,
    watch or kubernetes (an API server's write pattern). Delete the keys afterwards with: conclave
    kv del bench/ --prefix
    """
    from conclave.cluster.client.permission import check_owned
    from conclave.tools.bench.errors import BenchFailed
    from conclave.tools.bench.load import measure

    if not options["endpoints"]:
        chosen_name(session, writes=True)
    endpoints, tls, status = destination(session, options)
    check_owned(status, "a benchmark")
    total = options["total"] or None
    try:
        plan = plan_of(options, endpoints, tls, load_token(session, options))
        with ProgressBar(options["workload"], shown=session.draws) as gauge:
            report = measure(plan, lambda done: gauge.move(done, total))
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    except BenchFailed as error:
        raise Failure(f"benchmark failed: {error}", hint=command("status")) from error
    session.result(report.document(), [report.line()])
    check_errors(report)


def plan_of(
    options: Mapping[str, Any],
    endpoints: Sequence[str],
    tls: ClientFiles | None = None,
    token: str = "",
) -> Plan:
    """The options as the load generator takes them.

    Raises:
        ValueError: the options contradict each other.
    """
    from conclave.tools.bench.plan import Plan

    return Plan(
        endpoints=tuple(endpoints),
        tls=tls,
        token=token,
        workload=options["workload"],
        clients=options["clients"],
        connections=options["connections"],
        total=options["total"],
        duration_s=options["period"] / 1_000,
        key_bytes=options["key_size"],
        key_space=options["key_space"],
        value_bytes=options["value_size"],
        prefix=options["prefix"].encode(),
    )


def check_errors(report: Report) -> None:
    """Check that all requests succeeded.

    Raises:
        Failure: some did not; it counts the errors.
    """
    if not report.errors:
        return
    counted = [f"{count} × {text}" for text, count in report.errors.items()]
    raise Failure(
        f"{sum(report.errors.values())} requests failed",
        code=Exit.PARTLY_DONE if report.requests else Exit.FAILED,
        cause="\n".join(counted),
        hint=command("status"),
    )
