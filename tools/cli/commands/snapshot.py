"""`conclave snapshot save|ls|status|restore`: the data of a cluster as an etcd snapshot file."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.hints import AS_ROOT
from conclave.cluster.model.recovery import BUMP
from conclave.tools.cli.backup.latest import chosen_file
from conclave.tools.cli.backup.output import contents_text, list_lines
from conclave.tools.cli.framework.chosen_cluster import (
    DEFAULT,
    checked_name,
    chosen_name,
    connect,
)
from conclave.tools.cli.framework.command import Command, CommandGroup
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session, write_bytes
from conclave.tools.cli.member_changes import root_login, root_option
from conclave.tools.cli.options.connection import connection_options
from conclave.tools.settings.click_types import PathType, SnapshotPath, click_type
from conclave.tools.terminal.progress_bar import WorkBar

if TYPE_CHECKING:
    from conclave.cluster.model.backup import SnapshotFacts
    from conclave.cluster.model.recovery import Bump
    from conclave.node.storage.snapshot_file import Summary

# The commands import most modules themselves, so that `--help` stays fast.

SCHEMA = "conclave/snapshot.save.v1"
STATUS_SCHEMA = "conclave/snapshot.status.v1"
LIST_SCHEMA = "conclave/snapshot.ls.v1"
DIRECTORY = PathType(exists=True, file_okay=False, resolve_path=True)
STDOUT = ("-", "/dev/stdout", "/dev/fd/1")


@click.group("snapshot", cls=CommandGroup)
def snapshot_command() -> None:
    """Save a snapshot, list or check backups, or restore a cluster from one.

    The files also work with `conclave up --from-snapshot` and `etcdutl snapshot restore`.
    """


@snapshot_command.command("save", cls=Command, short_help="Save a snapshot to FILE.")
@click.argument("file", type=PathType(dir_okay=False, allow_dash=True))
@click.option("--compress", is_flag=True, help="Compress the snapshot with gzip.")
@connection_options
@pass_session
def save_command(session: Session, /, **options: Any) -> None:
    """Save keys, history, leases and users of the most current node to FILE.

    An existing FILE is replaced only after the snapshot is complete. A backup of another cluster,
    or a newer one, is kept beside it. Use `-` to write to stdout. If stdout is a terminal or --json
    is set, `-` is treated as a file name.

    Without a quorum, the snapshot may lack acknowledged writes. The exit code is then 5.
    """
    from conclave.cluster.operations import jobs
    from conclave.tools.cli.backup.access import accessing_snapshot

    path, to_stdout = Path(options["file"]), options["file"] in STDOUT
    is_text = session.json or sys.stdout.isatty()
    if is_text and options["file"] == "-":
        to_stdout = False
        session.note("warning: cannot write a snapshot to a terminal; saving to the file ./-")
    elif is_text and to_stdout:
        raise Failure(
            "cannot write a binary snapshot to a terminal, or to stdout with --json",
            code=Exit.USAGE,
            hint="conclave snapshot save FILE, or conclave snapshot save - | gzip > FILE.gz",
        )
    with accessing_snapshot(session, options) as access, WorkBar("saving", shown=session.draws):
        if to_stdout:
            held = jobs.hold_snapshot(access)  # so that no reader gets a damaged snapshot
        else:
            saved = jobs.save_snapshot(access, path, compress=options["compress"])
    if to_stdout:
        for piece in held.pieces(compress=options["compress"]):
            write_bytes(piece)
        session.note(f"Snapshot of node {held.node}, {summary_text(held.summary)}")
        session.warn(filter(None, [held.doubt, *held.warnings]))
    else:
        lines = [f"Snapshot saved at {path}", f"  node {saved['node']}, {facts_text(saved)}"]
        session.done({"schema": SCHEMA, **saved}, lines)
        session.warn(saved["warnings"])
    if held.doubt if to_stdout else not saved["quorum"]:
        click.get_current_context().exit(Exit.PARTLY_DONE)


@snapshot_command.command("ls", cls=Command, short_help="List the scheduled backups.")
@click.argument("directory", metavar="[DIR]", type=DIRECTORY, required=False)
@root_option
@pass_session
def ls_command(session: Session, directory: str | None, user: str | None) -> None:
    """List the cluster's scheduled backups, or those of all clusters in DIR. The newest is last.

    The cluster may be stopped or wiped. The last column says why a file is never deleted.

    With --engine etcd and authentication, backups need a user with the role root. --user gives it
    to the supervisor, which keeps it in memory until it stops.
    """
    from conclave.cluster.operations.backups.catalogue import WITHOUT_DIRECTORY, listing

    if login := root_login(user):
        from conclave.cluster.operations.access import Access
        from conclave.cluster.operations.jobs import lacks_root

        client = connect(session)
        if (status := client.status())["engine"] == "etcd" and lacks_root(
            Access(status, login=login)
        ):
            raise Failure(
                f"backups require the role root, which the user {login[0]!r} lacks",
                code=Exit.USAGE,
                hint=AS_ROOT,
            )
        client.authenticate(*login)
    if directory is None:
        found = listing(chosen_name(session))
    else:
        found = listing(checked_name(session.cluster or DEFAULT), Path(directory))
    without = [f"no scheduled backups; try: {WITHOUT_DIRECTORY}"]
    lines = list_lines(found) if found["directory"] else without
    session.result({"schema": LIST_SCHEMA, **found}, lines)


@snapshot_command.command("status", cls=Command, short_help="Check the snapshot in FILE.")
@click.argument("file", type=SnapshotPath(exists=True, dir_okay=False, allow_dash=True))
@pass_session
def status_command(session: Session, file: str) -> None:
    """Check the checksum and all pages of FILE, and print its revision, keys and size.

    FILE may be compressed with gzip. Use `-` for stdin, or `latest` for the newest scheduled
    backup. The exit code is 2 for a corrupt file.
    """
    from conclave.cluster.operations.access import Access
    from conclave.cluster.operations.jobs import check_snapshot
    from conclave.tools.cli.backup.source import input_of

    file, doubts = chosen_file(session, file)
    with WorkBar("reading the snapshot", shown=session.draws):
        found = check_snapshot(Access(), input_of(file))
    found["warnings"] += doubts
    verdict = "intact" if found["checksum"] else "readable"
    lines = [f"{found['path']} is {verdict}: {facts_text(found)}", f"  sha256 {found['sha256']}"]
    session.result({"schema": STATUS_SCHEMA, **found, "path": file}, lines)
    session.warn(found["warnings"])


def parse_bump(text: str) -> Bump:
    if text == "auto":
        return "auto"
    if not text.isdecimal():
        raise ValueError(f"{text!r} must be a number or 'auto'; put FILE before the option")
    return int(text)


@snapshot_command.command(
    "restore", cls=Command, short_help="Restore the cluster's data from FILE."
)
@click.argument("file", type=SnapshotPath(exists=True, allow_dash=True))
@click.option(
    "--bump-revision",
    "bump",
    type=click_type("[n]", parse_bump),
    is_flag=False,
    flag_value="auto",
    help=f"Add at least N to the snapshot's revision.  [default: {BUMP:,} above the highest known "
    "revision]",
)
@click.option("--mark-compacted", is_flag=True, help="As in etcdutl; implied by any bump.")
@click.option(
    "--keep-revisions",
    is_flag=True,
    help="Keep the snapshot's revisions and history, for a copy. A client of the present data "
    "that resumes a watch then misses changes.",
)
@click.option("--skip-hash-check", is_flag=True, help="Accept a FILE without a checksum.")
@click.option("--disable-auth", is_flag=True, help="Accept a FILE that turns authentication off.")
@click.option("--dry-run", is_flag=True, help="Only check FILE, and print the warnings.")
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@pass_session
def restore_command(session: Session, /, file: str, **given: Any) -> None:
    """Replace a cluster's keys, history, leases and users with the snapshot in FILE.

    The cluster may be in any state, and keeps its settings. All nodes start again, which closes
    client connections. The revision jumps ahead and the history counts as compacted, so watchers
    list again. The old data is set aside, and the output says how to get it back.

    FILE may be compressed with gzip, or be a directory that was set aside. Use `-` for stdin.
    `latest` is the newest scheduled backup that has keys, unless a file has that name.
    """
    from conclave.tools.cli.backup.restore import restore_snapshot

    restore_snapshot(session, file, given)


def summary_text(summary: Summary) -> str:
    return contents_text(summary.revision, summary.keys, summary.size_bytes)


def facts_text(facts: SnapshotFacts) -> str:
    return contents_text(facts["revision"], facts["keys"], facts["bytes"])
