"""`conclave rm`: delete a cluster."""

from __future__ import annotations

import click

from conclave.cluster.client.client import known_clusters
from conclave.cluster.directories import wiped
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.directories.missing import missing_directory, older_copy, was_deleted
from conclave.cluster.directories.removal import remove_location_file
from conclave.cluster.model.hints import Hint, command, either
from conclave.tools.cli.deletion import (
    FORGOTTEN,
    allow_data_loss_option,
    check_wipes,
    confirm,
    confirm_deletion,
    confirm_forgetting,
    only_disconnects,
    take_down,
)
from conclave.tools.cli.framework.chosen_cluster import checked_name, chosen_name, is_guess
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_cluster
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.terminal.view.table import printable

STOP_TIMEOUT_MS = 1_000


@click.command("rm", cls=Command)
@click.argument("victim", metavar="[NAME]", required=False, shell_complete=complete_cluster)
@click.option("--force", is_flag=True, help="Stop the cluster first if it is running.")
@allow_data_loss_option
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@pass_session
def rm_command(
    session: Session, victim: str | None, force: bool, allow_data_loss: bool, yes: bool
) -> None:
    """Delete a stopped cluster's data, except drill reports. An external etcd is only forgotten.

    To remove a node, use `conclave remove`. To remove a service, use `conclave service rm`.
    """
    if not victim and session.cluster is None:
        session.require_settings()  # they may name the cluster
    name = session.chosen = checked_name(victim) if victim else chosen_name(session, wipes=True)
    missing = None if describe(name).state == "running" else missing_directory(name)
    if missing and (older := older_copy(name)) and was_deleted(name, missing):
        confirm_deletion(session, f"{name} in {older}", yes)
        remove_location_file(name)
        missing, yes = None, True
    if missing:
        confirm(session, f"forget that cluster {name} has its data in {missing}", yes)
        older = older_copy(name)
        remove_location_file(name)
        document = {"schema": "conclave/rm.v1", "cluster": name, "removed": True}
        lines = [f"{name} removed; nothing in {missing} was deleted"]
        if older:
            lines.append(f"  its older copy in {older} is the cluster's data again")
        session.done(document, map(printable, lines))
        return
    known = next((k for k in known_clusters() if k.name == name), None)
    places = {} if is_guess(session) else wiped.places(name)
    is_forgotten = known is not None and only_disconnects(name)
    if is_forgotten:
        confirm_forgetting(session, name, yes)
        take_down(session, name, wipe=True, timeout=STOP_TIMEOUT_MS)
    elif known is not None:
        if known.state == "running" and not force:
            raise Failure(
                f"cluster {name!r} is running (supervisor {known.pid})",
                code=Exit.CONFLICT,
                hint=either(command("down", c=name), command("rm", name, force=True)),
            )
        check_wipes([name], allow_data_loss)
        confirm_deletion(session, f"{name} in {known.directory}", yes)
        take_down(session, name, True, STOP_TIMEOUT_MS, allow_data_loss)
    elif places:
        confirm_deletion(session, f"{name} in {', '.join(map(str, places))}", yes)
        wiped.delete(name)
    found = bool(known or places)
    document = {"schema": "conclave/rm.v1", "cluster": name, "removed": found}
    outcome = FORGOTTEN if is_forgotten else "removed"
    session.done(document, [f"{name} {outcome}" if found else f"cluster {name} not found"])
    if victim and not found:
        others = Hint(
            "for a node: ",
            command("remove", name),
            "; for a service: ",
            command("service.rm", name),
        )
        # The argument was not a cluster, so only `-c` can name one.
        session.note(f"  {others.on(session.cluster) if session.cluster else others}")
