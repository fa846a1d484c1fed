"""`conclave snapshot save|ls|status|verify|restore`: snapshot files, and scheduled backups."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.backup import LATEST, damage_hint
from conclave.cluster.model.hints import AS_ROOT, Hint, command, either
from conclave.cluster.model.location import is_object_url
from conclave.cluster.model.recovery import BUMP
from conclave.tools.cli.backup.output import contents_text
from conclave.tools.cli.backup.source import (
    absolute,
    identity_option,
    state_options,
    state_params,
    with_stream,
)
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
from conclave.tools.settings.click_types import Location, NewFile, SnapshotPath, click_type
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.view.backup_view import backup_text, list_lines, verification_lines
from conclave.wording import counted

if TYPE_CHECKING:
    from conclave.cluster.methods.data import SaveSnapshot
    from conclave.cluster.model.backup import BackupState, SnapshotFacts
    from conclave.cluster.model.recovery import Bump
    from conclave.cluster.operations.access import Access
    from conclave.node.storage.snapshot_file import Summary

# The commands import most modules themselves, so that `--help` stays fast.

SCHEMA = "conclave/snapshot.save.v1"
STATUS_SCHEMA = "conclave/snapshot.status.v1"
LIST_SCHEMA = "conclave/snapshot.ls.v1"
VERIFY_SCHEMA = "conclave/snapshot.verify.v1"
DIRECTORY = Location(exists=True, file_okay=False, resolve_path=True)
STDOUT = ("-", "/dev/stdout", "/dev/fd/1")


@click.group("snapshot", cls=CommandGroup)
def snapshot_command() -> None:
    """Save a snapshot, list or check backups, or restore a cluster from one.

    The files also work with `conclave up --from-snapshot` and `etcdutl snapshot restore`.
    """


@snapshot_command.command("save", cls=Command, short_help="Save a snapshot to FILE.")
@click.argument("file", type=NewFile(dir_okay=False, allow_dash=True))
@click.option("--compress", is_flag=True, help="Compress the snapshot with gzip.")
@click.option(
    "--from",
    "source",
    type=SnapshotPath(exists=True),
    metavar="DIR",
    help="Save a state from the scheduled backups in this directory or S3 URL. With --at, --rev "
    "or --history, the default is the cluster's own: `latest`.",
)
@state_options
@connection_options
@pass_session
def save_command(session: Session, /, **options: Any) -> None:
    """Save keys, history, leases and users of the most current node to FILE.

    FILE may be a URL such as s3://BUCKET/NAME. An existing FILE is replaced only after the snapshot
    is complete. A backup of another cluster, or a newer one, is kept beside it. Use `-` to write to
    stdout. If stdout is a terminal or --json is set, `-` is treated as a file name.

    Without a quorum, the snapshot may lack acknowledged writes. The exit code is then 5.

    With --from, --at, --rev or --history, FILE gets a state from the scheduled backups, for example
    for etcdutl. The cluster need not exist.
    """
    from conclave.cluster.backups import jobs
    from conclave.cluster.methods.data import SaveSnapshot

    is_url, to_stdout = is_object_url(options["file"]), options["file"] in STDOUT
    path = options["file"] if is_url else Path(options["file"])
    is_text = session.json or sys.stdout.isatty()
    if is_text and options["file"] == "-":
        to_stdout = False
        session.note("warning: cannot write a snapshot to a terminal; saving to the file ./-")
    elif is_text and to_stdout:
        raise Failure(
            "cannot write a binary snapshot to a terminal, or to stdout with --json",
            code=Exit.USAGE,
            hint=either(
                command("snapshot.save", "FILE"),
                Hint(command("snapshot.save", "-"), " | gzip > FILE.gz"),
            ),
        )
    params = SaveSnapshot(
        path=str(path if is_url else Path(path).absolute()),
        compress=options["compress"],
        source=options["source"] and absolute(options["source"]),
        **state_params(options),
    )
    with (
        _saving(session, options, params) as (access, name),
        WorkBar("saving", shown=session.draws),
    ):
        if to_stdout:
            held = jobs.hold_snapshot(access, params, name)  # so that no reader gets a damaged one
        else:
            saved = jobs.save_snapshot(access, params, name)
            saved["path"] = str(path)
    if to_stdout:
        for piece in held.pieces(compress=options["compress"]):
            write_bytes(piece)
        session.note(f"Snapshot of {_origin(held.node, held.backup)}, {summary_text(held.summary)}")
        session.warn(filter(None, [held.doubt, *held.warnings]))
    else:
        origin = _origin(saved["node"], saved["backup"])
        lines = [f"Snapshot saved at {path}", f"  {origin}, {facts_text(saved)}"]
        session.done({"schema": SCHEMA, **saved}, lines)
        session.warn(saved["warnings"])
    if held.doubt if to_stdout else not saved["quorum"]:
        click.get_current_context().exit(Exit.PARTLY_DONE)


@contextmanager
def _saving(
    session: Session, options: Mapping[str, Any], params: SaveSnapshot
) -> Iterator[tuple[Access, str]]:
    """The first and the last argument of the job."""
    from conclave.cluster.operations.access import Access
    from conclave.tools.cli.backup.access import accessing_snapshot

    if params.from_backups:
        yield Access(), _flushed_name(session, params.source, params.at)
        return
    with accessing_snapshot(session, options) as access:
        yield access, ""


def _origin(node: str, backup: BackupState | None) -> str:
    return backup_text(backup) if backup else f"node {node}"


def _flushed_name(session: Session, source: str | None, at: str | None = None) -> str:
    """The cluster whose backups are read. If it runs, it first saves its latest changes."""
    from conclave.cluster.client.client import ClusterClient
    from conclave.cluster.entry.operations import Operations

    is_own = source in (None, LATEST)
    name = chosen_name(session) if is_own else checked_name(session.cluster or DEFAULT)
    Operations(ClusterClient(name)).flush_changes(times=at is not None)
    return name


@snapshot_command.command("ls", cls=Command, short_help="List the scheduled backups.")
@click.argument("directory", metavar="[DIR]", type=DIRECTORY, required=False)
@root_option
@pass_session
def ls_command(session: Session, directory: str | None, user: str | None) -> None:
    """List the cluster's scheduled backups, or those of all clusters in DIR. The newest is last.

    The cluster may be stopped or wiped. DIR may be an S3 URL. The last column says why a file is
    never deleted. The periods that can be restored, and the last verification, follow.

    With --engine etcd and authentication, backups need a user with the role root. --user gives it
    to the supervisor, which keeps it in memory until it stops.
    """
    from conclave.cluster.backups.catalogue import WITHOUT_DIRECTORY, listing

    if login := root_login(user):
        from conclave.cluster.backups.jobs import lacks_root
        from conclave.cluster.operations.access import Access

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
    name = _flushed_name(session, directory)
    found = listing(name, directory)
    without = [f"no scheduled backups; try: {WITHOUT_DIRECTORY.on(name)}"]
    lines = list_lines(found) if found["directory"] else without
    session.result({"schema": LIST_SCHEMA, **found}, lines)


@snapshot_command.command("status", cls=Command, short_help="Check the snapshot in FILE.")
@click.argument("file", type=SnapshotPath(exists=True, allow_dash=True))
@state_options
@pass_session
def status_command(session: Session, /, file: str, **options: Any) -> None:
    """Check the checksum and all pages of FILE, and print its revision, keys and size.

    FILE is as for `snapshot restore`. The exit code is 2 for a corrupt file.
    """
    from conclave.cluster.backups.jobs import check_snapshot
    from conclave.cluster.methods.data import CheckSnapshot
    from conclave.cluster.operations.access import Access

    params = CheckSnapshot(path=absolute(file), **state_params(options))
    params, stream = with_stream(file, params)
    is_file = file == "-" or Path(file).is_file()
    with WorkBar("reading the snapshot", shown=session.draws):
        name = "" if is_file else _flushed_name(session, params.path, params.at)
        found = check_snapshot(Access(), params, stream, name)
    verdict, what = "intact" if found["checksum"] else "readable", "stdin" if stream else file
    if backup := found["backup"]:
        is_whole = backup["history"] is None and params.revision is None
        file, what = backup["path"], f"{'' if is_whole else 'the state of '}{backup_text(backup)}"
    lines = [f"{what} is {verdict}: {facts_text(found)}", f"  sha256 {found['sha256']}"]
    session.result({"schema": STATUS_SCHEMA, **found, "path": file}, lines)
    session.warn(found["warnings"])


@snapshot_command.command("verify", cls=Command, short_help="Prove that the backups restore.")
@click.argument("directory", metavar="[DIR]", type=DIRECTORY, required=False)
@identity_option
@pass_session
def verify_command(session: Session, directory: str | None, identity: str | None) -> None:
    """Verify the cluster's scheduled backups, or those of all clusters in DIR.

    It checks each file, and that each snapshot and its changes give the next snapshot. It then
    starts the newest state in a temporary cluster, and reads all keys back. The supervisor does the
    same once a day.

    The exit code is 5 if a file is damaged or missing, or if the latest writes are not saved. It is
    12 if an older file cannot be read, or if only checksums were verified without --identity.
    """
    from tempfile import TemporaryDirectory

    from conclave.cluster.backups.jobs import verify_backups
    from conclave.cluster.methods.data import VerifySnapshots
    from conclave.cluster.operations.access import Access

    params = VerifySnapshots(directory=directory, identity=identity)
    name = _flushed_name(session, directory)
    with TemporaryDirectory() as scratch, WorkBar("verifying", shown=session.draws):
        result = verify_backups(Access(), params, Path(scratch), name)
    doubts = ("problems", "unsaved", "warnings", "encrypted", "unreadable")
    is_proved = not any(map(result.get, doubts))
    lines = list(verification_lines(result))
    if is_proved:
        lines.append("The backups are intact.")
    session.result({"schema": VERIFY_SCHEMA, **result}, lines)
    session.warn(filter(None, [*result["warnings"], result["unsaved"]]))
    if result["problems"] or result["unsaved"]:
        hint = damage_hint(result) if result["problems"] else command("health")
        session.note(f"next: {hint.on(name)}")
        click.get_current_context().exit(Exit.PARTLY_DONE)
    if result["encrypted"]:
        session.note(
            f"{counted(result['encrypted'], 'encrypted file')} had the right checksum, but nothing "
            "was restored from them; to prove that, add --identity FILE"
        )
    if result["encrypted"] or result["unreadable"]:
        click.get_current_context().exit(Exit.VOID)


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
@state_options
@click.option("--dry-run", is_flag=True, help="Only check FILE, and print the warnings.")
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@pass_session
def restore_command(session: Session, /, file: str, **given: Any) -> None:
    """Replace a cluster's keys, history, leases and users with the snapshot in FILE.

    The cluster may be in any state, and keeps its settings. All nodes start again, which closes
    client connections. The revision jumps ahead and the history counts as compacted, so watchers
    list again. The old data is set aside, and the output says how to get it back.

    FILE may be compressed, or encrypted with age. It may be a URL, an archive or a directory with
    one snapshot, or a directory that was set aside. Use `-` for stdin.

    It may also be a directory or an S3 URL with scheduled backups. `latest` is the cluster's own,
    unless a file has that name. Their newest state is restored, or that of --at or --rev.
    """
    from conclave.tools.cli.backup.restore import restore_snapshot

    restore_snapshot(session, file, given)


def summary_text(summary: Summary) -> str:
    return contents_text(summary.revision, summary.keys, summary.size_bytes)


def facts_text(facts: SnapshotFacts) -> str:
    return contents_text(facts["revision"], facts["keys"], facts["bytes"])
