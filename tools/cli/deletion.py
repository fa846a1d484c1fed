"""Stops clusters and deletes their data, for `conclave down` and `conclave rm`."""

from __future__ import annotations

import os
import sys
from shlex import quote

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories import wiped
from conclave.cluster.directories.known_clusters import (
    describe,
    expect_down,
    has_schedule,
    is_ephemeral,
    stored_capabilities,
)
from conclave.cluster.directories.missing import check_location, missing_directory, older_copy
from conclave.cluster.directories.removal import deletable_paths, remove
from conclave.cluster.model.errors import NotRunning
from conclave.cluster.model.hints import again, command
from conclave.tools.cli.framework.chosen_cluster import is_guess
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.table import printable

FORGOTTEN = "disconnected and forgotten; the etcd is unchanged"
allow_data_loss_option = click.option(
    "--allow-data-loss",
    is_flag=True,
    help="Delete the data even if the scheduled backups lack some of its writes.",
)


def only_disconnects(name: str) -> bool:
    """Whether the members and their data outlive the supervisor of a cluster and its directory."""
    return stored_capabilities(describe(name)).follows_members


def check_wipes(names: list[str], allow_data_loss: bool) -> None:
    """Call it before the question, and before any cluster is stopped.

    Raises:
        Conflict: one has the only copy of writes that its scheduled backups should have.
    """
    if names := list(filter(has_backups, names)):
        from conclave.cluster.entry.inspection import prepare_wipe  # most clusters have none

        for name in names:
            prepare_wipe(name, allow_data_loss=allow_data_loss)


def has_backups(name: str) -> bool:
    """Whether a cluster has or had a schedule."""
    known = describe(name)
    return has_schedule(known) or os.path.exists(known.directory / "backups.json")


def take_down(
    session: Session, name: str, wipe: bool, timeout: float, allow_data_loss: bool = False
) -> bool:
    """Stop a cluster, and delete its data if `wipe`; False = it was down already.

    The data of a guessed cluster is set aside instead. A wipe by name deletes that too.

    Raises:
        Failure: not all data could be deleted.
    """
    if is_guess(session) and wipe:
        return _set_aside(session, name, timeout)
    try:
        was_running = _take_down(name, wipe, timeout, allow_data_loss)
        if wipe:
            wiped.delete(name)
        if wipe and (older := older_copy(name)):
            session.warn([f"an older copy remains in {older}; to delete it: {command('rm', name)}"])
        return was_running
    except (KeyboardInterrupt, Terminated):
        rest = command("down", wipe=wipe).on(name)
        session.note(f"interrupted: {_state_text(name, wipe)}; to complete the work: {rest}")
        raise


def _set_aside(session: Session, name: str, timeout: float) -> bool:
    known = describe(name)
    ephemeral = is_ephemeral(known)
    place = wiped.new_place(name, known.directory, ephemeral=ephemeral)
    try:
        if ephemeral:  # its supervisor deletes the data when it exits
            ClusterClient(name).stop(["all"])
            wiped.copy_aside(name, known.directory, place)
        was_running = _take_down(name, False, timeout)
        if not ephemeral:
            wiped.set_aside(name, place)
            remove(name)
        return was_running
    except (KeyboardInterrupt, Terminated):
        if not wiped.is_whole(place):
            start = command("up").on(name)
            session.name_guess(f"interrupted: the data of {name} is whole; {start}")
        raise
    finally:
        if wiped.is_whole(place):
            session.name_guess(
                f"cluster {name} was not named with -c, so its data was set aside\n"
                f"  to bring it back: {wiped.return_command(name, place)}\n"
                f"  to delete it for good: rm -r {quote(str(place))}\n"
                f"  `conclave doctor` lists it, also after a new {name} was created"
            )


def _state_text(name: str, wipe: bool) -> str:
    known = describe(name)
    if wipe and not os.path.exists(known.directory / "cluster.json"):
        return f"the deletion of {name} has begun, and its data cannot be used any more"
    if known.state == "running":
        return f"the supervisor of {name} may still stop{' and delete the data' if wipe else ''}"
    return f"{name} is stopped, and its data is whole"


def _take_down(name: str, wipe: bool, timeout: float, allow_data_loss: bool = False) -> bool:
    known = describe(name)
    try:
        ClusterClient(name).down(
            wipe=wipe, allow_data_loss=allow_data_loss, timeout_ms=int(timeout)
        )
    except NotRunning:
        expect_down(name)
        if wipe:
            check_location(name, missing_directory(name))  # absent data cannot be deleted
            if known.state == "running":  # it has exited since `check_wipes`
                check_wipes([name], allow_data_loss)
            remove(name)
        return False
    if wipe and (left := deletable_paths(known.directory)) and describe(name).state != "running":
        raise Failure(
            f"cluster {name!r} was stopped, but not all of its data could be deleted",
            cause=f"{left[0]} still exists",
            hint=command("rm", name),
        )
    return True


def confirm_deletion(session: Session, what: str, yes: bool) -> None:
    """Ask on a terminal before the data of `what` is deleted. Elsewhere, `--yes` is required.

    Raises:
        Failure: the answer is no, or there is no terminal.
    """
    if is_guess(session):
        confirm(session, f"wipe {what}, and set its data aside", yes)
    else:
        confirm(session, f"delete all data of {what}, except drill reports", yes)


def confirm_forgetting(session: Session, names: str, yes: bool) -> None:
    """As `confirm_deletion`, for connected clusters."""
    confirm(session, f"forget the connection to {names}, and its recorded events", yes)


def confirm(session: Session, question: str, yes: bool, no: str = "nothing was deleted") -> None:
    """Ask on a terminal before something is done that cannot be undone.

    Args:
        question: begins with a verb.
        no: what is reported if the answer is no.

    Raises:
        Failure: the answer is no, or there is no terminal.
    """
    if yes:
        return
    if session.json or not sys.stdin.isatty():
        raise Failure(
            f"--yes is required to {question}",
            code=Exit.USAGE,
            cause="cannot prompt for confirmation in non-interactive mode",
            hint=again(yes=True),
        )
    if not click.confirm(printable(f"{question[0].upper()}{question[1:]}?"), err=True):
        raise Failure(no, cause="canceled at the prompt")
