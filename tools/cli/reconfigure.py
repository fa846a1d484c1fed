"""The part of `conclave up` that compares a running cluster's settings with the wanted ones, and
changes them with `--rolling`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import NotRunning, Stopping, Unreachable, WaitTimeout
from conclave.cluster.model.hints import again, command
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.settings.config import (
    ANY_PORTS,
    OF_BACKUPS,
    OF_SEED_STATE,
    ClusterConfig,
    load,
    read_fallback,
)
from conclave.cluster.settings.live_change import (
    AFTER_DOWN,
    WAYS,
    Way,
    differences,
    option_of,
    refusal,
)
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.options.setting_sources import FIELDS
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.colour import Paint

SETTLED = (
    *("directory", "ephemeral", "first_leader", "nodes"),
    *("seed_digest", *OF_SEED_STATE, "seed_identity", "unsafe_no_fsync"),
)
"""Settings that apply only when a cluster is created, and are not compared."""
GOES_ON = "a change that has begun goes on"


def compared(wanted: ClusterConfig, directory: Path | str) -> tuple[ClusterConfig, ClusterConfig]:
    """The settings of a running cluster, and those that `up` asks of it."""
    found = load(Path(directory, "cluster.json"))
    running = found[0] if found is not None else wanted
    kept = [*SETTLED, "port_base"] if wanted.port_base == ANY_PORTS else SETTLED
    return running, replace(wanted, **{name: getattr(running, name) for name in kept})


def check_settings(wanted: ClusterConfig, status: StatusDocument) -> None:
    """Check that a running cluster has the wanted settings.

    Raises:
        Failure: it has others.
    """
    old, new = compared(wanted, status["directory"])
    # Scripts may match the texts of the other settings, which are the names of their fields.
    names = (option_of(name) if name in OF_BACKUPS else name for name in differences(old, new))
    if others := [name.replace("_", " ").replace("-", " ") for name in names]:
        raise Failure(
            f"cluster {status['cluster']!r} is already running with different settings: "
            f"{', '.join(others)}",
            code=Exit.CONFLICT,
            cause="a cluster reads its settings only when it starts",
            hint=AFTER_DOWN if refusal(old, new) else again(rolling=True),
            data={"settings": list(differences(old, new))},
        )


def check_rolling(wanted: ClusterConfig) -> None:
    """Check a change before `up` starts any node that is down. Raises what `refusal` returns."""
    known = describe(wanted.name)
    # `up` replaces a supervisor whose start has failed.
    is_settled = known.state == "running" and not read_fallback(known.directory / "cluster.json")
    if is_settled and (error := refusal(*compared(wanted, known.directory))):
        raise error


def reconfigure(
    ctx: click.Context, wanted: ClusterConfig, status: StatusDocument, timeout_s: float | None
) -> Reconfigured | None:
    """Give a running cluster the wanted settings; None = it has them.

    Raises:
        Failure: it has others, and `--rolling` is not given.
    """
    if not ctx.params["rolling"]:
        check_settings(wanted, status)
        return None
    settings = differences(*compared(wanted, status["directory"]))
    if not settings and status["operation"] != "reconfigure":
        return None
    # A given value also counts if it is the present one: an unfinished change may have another.
    given = {FIELDS.get(name, name) for name, value in ctx.params.items() if value is not None}
    settings |= {name: getattr(wanted, name) for name in given if isinstance(WAYS.get(name), Way)}
    session, client = ctx.ensure_object(Session), ClusterClient(wanted.name)
    try:
        with WorkBar("changing the settings", shown=session.draws):
            return (client.within(timeout_s) if timeout_s else client).reconfigure(settings)
    except (KeyboardInterrupt, Terminated) as interruption:
        from conclave.tools.cli.node_actions import interruption_failure  # few commands need it

        failure = interruption_failure("up --rolling", interruption)
        failure.cause, failure.advice = GOES_ON, command("wait", "healthy")
        session.fail(failure)
        raise
    except WaitTimeout as error:
        error.message, error.advice = f"{error.message}; {GOES_ON}", command("wait", "healthy")
        raise
    except (NotRunning, Stopping) as error:
        if not isinstance(error, Unreachable):
            error.message += f"; {GOES_ON} at the next start"
        raise


def changed_lines(done: Reconfigured, paint: Paint) -> list[str]:
    """`Changed quota-backend-bytes in 0.41 s, restarted n2 n3 n1`."""
    what = ", ".join(map(option_of, done["changed"])) or "the settings"
    nodes = " ".join(done["restarted"]) or "no node"
    took = f"{done['ms'] / 1000:.2f} s"
    return [f"{paint('Changed', 'green', 'bold')} {what} in {took}, restarted {nodes}"]
