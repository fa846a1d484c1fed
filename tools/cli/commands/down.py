"""`conclave down`: stop a cluster."""

from __future__ import annotations

from contextlib import suppress
from shlex import quote

import click

from conclave.cluster.client.client import known_clusters
from conclave.cluster.directories.known_clusters import describe, is_ephemeral
from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.deletion import (
    FORGOTTEN,
    allow_data_loss_option,
    check_wipes,
    confirm_deletion,
    confirm_forgetting,
    has_backups,
    only_disconnects,
    take_down,
)
from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.command import CONTEXT_SETTINGS, Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import duration


@click.command(
    "down",
    cls=Command,
    context_settings={**CONTEXT_SETTINGS, "allow_extra_args": True},
)
@click.option("--wipe", is_flag=True, help="Also delete the data, except drill reports.")
@allow_data_loss_option
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@click.option("--all", "every", is_flag=True, help="Stop all of the current user's clusters.")
@click.option(
    "--timeout",
    type=duration,
    default="10s",
    show_default=True,
    help="Time to wait for a graceful shutdown before sending SIGKILL.",
)
@pass_session
def down_command(
    session: Session, wipe: bool, allow_data_loss: bool, yes: bool, every: bool, timeout: float
) -> None:
    """Stop all nodes and the supervisor. The data is kept unless --wipe is set.

    If the cluster was chosen only because it runs, --wipe sets its data aside, and prints how to
    bring it back or delete it. An external etcd is only disconnected. A wipe is refused while
    scheduled backups lack writes.
    """
    if extra := click.get_current_context().args:
        name, cluster = extra[0], "NAME"
        with suppress(Failure):  # several clusters run
            cluster = chosen_name(session)
        stop = command("stop", name).on(cluster)
        raise Failure(
            f"down takes no arguments, got {quote(name)}",
            code=Exit.USAGE,
            hint=Hint("for a cluster: ", command("down", c=name), "; for a node: ", stop),
        )
    if wipe and not every and session.cluster is None:
        session.require_settings()  # they may name the cluster
    names = running_names() if every else [chosen_name(session, wipes=wipe)]
    if not every and is_ephemeral(describe(names[0])):  # its data ends with it
        chosen_name(session, writes=True)
    external = [name for name in names if only_disconnects(name)]
    if wipe:
        check_wipes(names, allow_data_loss)
    session.warn(warnings := _unsaved(names))  # before the question
    if wipe and (local := [name for name in names if name not in external]):
        confirm_deletion(session, ", ".join(local), yes)
    if wipe and external:
        confirm_forgetting(session, ", ".join(external), yes)
    stopped = [name for name in names if take_down(session, name, wipe, timeout, allow_data_loss)]
    already = [name for name in names if name not in stopped]
    document = {"schema": "conclave/down.v1", "stopped": stopped, "already_down": already}
    words = dict.fromkeys(stopped, "stopped and wiped" if wipe else "stopped")
    words |= dict.fromkeys(already, "wiped" if wipe else "was not running")
    words |= dict.fromkeys(external, FORGOTTEN if wipe else "disconnected; the etcd is unchanged")
    lines = [f"{name} {text}" for name, text in words.items()]
    document |= {"warnings": warnings} if warnings else {}
    session.done({**document, "wiped": wipe}, lines or ["no cluster is running"])


def _unsaved(names: list[str]) -> list[str]:
    """Warnings about writes that scheduled backups lack."""
    if not (backed_up := list(filter(has_backups, names))):
        return []
    from conclave.cluster.entry.inspection import unsaved_writes  # most clusters have none

    return list(filter(None, map(unsaved_writes, backed_up)))


def running_names() -> list[str]:
    return [known.name for known in known_clusters() if known.state == "running"]
