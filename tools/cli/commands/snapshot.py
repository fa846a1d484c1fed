"""`conclave snapshot save|restore`: the data of a cluster as an etcd snapshot file."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command, CommandGroup
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session, write_bytes
from conclave.tools.cli.options.connection import connected, connection_options, load_token
from conclave.tools.settings.click_types import PathType

SCHEMA = "conclave/snapshot.save.v1"
RESTORE_SCHEMA = "conclave/snapshot.restore.v1"
STDOUT = ("-", "/dev/stdout", "/dev/fd/1")


@click.group("snapshot", cls=CommandGroup)
def snapshot_command() -> None:
    """Save a snapshot to a file, or restore a running cluster from one.

    The files also work with `conclave up --from-snapshot` and `etcdutl snapshot restore`.
    """


@snapshot_command.command("save", cls=Command, short_help="Save a snapshot to FILE.")
@click.argument("file", type=PathType(dir_okay=False, allow_dash=True))
@connection_options
@pass_session
def save_command(session: Session, /, **options: Any) -> None:
    """Save keys, history, leases and users to FILE.

    An existing FILE is replaced only after the snapshot is complete. Use `-` to write to stdout. If
    stdout is a terminal or --json is set, `-` is treated as a file name.
    """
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
    with connected(session, options) as client:
        client.token = client.token or load_token(session, options)
        if to_stdout:
            save_to_stdout(client.snapshot())
            return
        size, digest = save(client.snapshot(), path)
    session.done(
        {"schema": SCHEMA, "path": str(path), "bytes": size, "sha256": digest},
        [f"Snapshot saved at {path}"],
    )


@snapshot_command.command(
    "restore", cls=Command, short_help="Restore the cluster's data from FILE."
)
@click.argument("file", type=PathType(exists=True, dir_okay=False, path_type=Path))
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@pass_session
def restore_command(session: Session, file: Path, yes: bool) -> None:
    """Replace a running cluster's keys, history, leases and users with the snapshot in FILE.

    All nodes restart, which closes client connections and watches. Revisions are restored from the
    snapshot.
    """
    client = connect(session)
    status = client.status()
    confirm(session, f"replace all data in {client.name} with the snapshot {file}", yes)
    from conclave.cluster.management.snapshot_import import imported

    with imported(status, file.absolute()) as name:
        done = client.restore(name)
    restarted = done["restarted"]
    lines = [f"{client.name} restored from {file}"]
    if restarted:
        lines.append(f"  restarted because they cache the data: {' '.join(restarted)}")
    document = {"schema": RESTORE_SCHEMA, "path": str(file), "ms": done["ms"]}
    session.done(document | {"restarted": restarted}, lines)


def save_to_stdout(pieces: Iterable[bytes]) -> None:
    """Check a snapshot in a temporary file first, so that no reader gets a damaged one."""
    from tempfile import TemporaryDirectory

    with TemporaryDirectory(prefix="conclave-snapshot-") as folder:
        path = Path(folder, "snapshot.db")
        save(pieces, path)
        with open(path, "rb") as file:
            while piece := file.read(1 << 20):
                write_bytes(piece)


def save(pieces: Iterable[bytes], path: Path) -> tuple[int, str]:
    """Write a snapshot to a file beside `path`, check it, and rename it to `path`.

    Returns:
        Size and SHA-256.

    Raises:
        Failure: the file cannot be written, or the snapshot is damaged.
    """
    if path.exists() and not path.is_file():
        raise Failure(
            f"cannot write {path}: not a regular file",
            hint="use a regular file, or - for stdout",
        )
    from conclave.node.errors import ConfigError
    from conclave.node.storage.restore import digest_of

    unfinished = path.with_name(f"{path.name}.part")
    try:
        descriptor = os.open(
            unfinished, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600
        )
        with os.fdopen(descriptor, "wb") as file:
            for piece in pieces:
                file.write(piece)
            file.flush()
            os.fsync(file.fileno())
            size = file.tell()
        digest = digest_of(unfinished)
        os.replace(unfinished, path)
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise Failure(
            f"cannot write {path}: {reason}", hint="rerun with a different FILE"
        ) from error
    except ConfigError as error:
        raise Failure(
            "the received snapshot is corrupt", cause=str(error), hint="rerun the command"
        ) from error
    finally:
        with suppress(OSError):
            unfinished.unlink()
    return size, digest
