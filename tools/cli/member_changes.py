"""The etcd user of a command that manages members, and the report of its interruption."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError, NotRunning, Unreachable
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.node_actions import interruption_failure
from conclave.tools.cli.options.user_options import PASSWORD, read_login, warn_about_ps
from conclave.tools.terminal.signals import Terminated

REPORT_S = 3.0
RECORDED = ("add", "remove", "replace")
root_option = click.option(
    "--user",
    metavar="NAME[:PASSWORD]",
    callback=warn_about_ps(PASSWORD),
    help="etcd user with the role root, for --engine etcd with authentication. If the password is "
    f"omitted, it is read from {PASSWORD} or prompted for.",
)


def root_login(user: str | None) -> tuple[str, str] | None:
    """The name and the password for the value of `root_option`."""
    return read_login({"user": user, "password": None})


def connect_as(session: Session, user: str | None, *, writes: bool = False) -> ClusterClient:
    """A client whose calls have the rights of the user of `root_option`."""
    client = connect(session, writes=writes)
    client.call_login = root_login(user)
    return client


@contextmanager
def changing(session: Session, command: str, user: str | None) -> Iterator[None]:
    """Log in before the block. If the block is interrupted, say what has happened."""
    client, began = connect(session, writes=command in ("remove", "replace")), time.monotonic()
    if login := root_login(user):
        client.authenticate(*login)
        session.call_login = client.call_login
    try:
        yield
    except (KeyboardInterrupt, Terminated) as interruption:
        failure = interruption_failure(command, interruption)
        failure.cause = "a request that was sent may still take effect"
        if command in RECORDED:
            with suppress(ClusterError):
                failure.cause = _progress(client.within(REPORT_S), began)
        session.fail(failure)
        raise
    except NotRunning as error:
        from conclave.cluster.entry.inspection import unfinished_changes  # rarely needed

        changes = ", ".join(unfinished_changes(client.name))
        if changes and not isinstance(error, Unreachable):
            error.message += (
                f"; the next start completes '{changes}', or cancels it if it had no effect; "
                "it changes no other node"
            )
        raise


def _progress(client: ClusterClient, began: float) -> str:
    """The changes since a time of the monotonic clock."""
    status = client.status()
    since_ms = status["uptime_ms"] - (time.monotonic() - began) * 1e3
    lines = [
        f"'{event['command']} {event['node']}' is complete"
        for event in client.events()
        if event["type"] == "change.finished" and event["t_ms"] >= since_ms
        if event["command"] in RECORDED
    ]
    lines += [
        f"the supervisor goes on: {reason['text']}"
        for reason in status["health"]["reasons"]
        if reason["code"] == "unfinished"
    ]
    return "\n".join(
        [*lines, "all other nodes stay as they are"] if lines else ["nothing was changed"]
    )
