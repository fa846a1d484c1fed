"""`conclave mirror`: copy the keys of one etcd to another, and keep the copy up to date.

Source and destination are the two *ends*. Each is the name of a cluster of this machine, or the
endpoints of any etcd. The copying is in `tools.mirror`, which is imported when the command runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict
from threading import Timer
from time import monotonic, strftime
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint, again, command, either, then
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command, Function, option_group
from conclave.tools.cli.framework.errors import failure_from
from conclave.tools.cli.framework.etcd_failures import call_failure
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, encode, pass_session
from conclave.tools.cli.options.tls_options import client_files
from conclave.tools.cli.options.user_options import read_login, warn_about_ps
from conclave.tools.settings.click_types import FILE, duration
from conclave.tools.terminal.progress_bar import ProgressBar
from conclave.tools.terminal.view.kv_view import argument_bytes

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument
    from conclave.node.client.etcd_client import EtcdClient
    from conclave.tools.mirror.follower import Options, Progress
    from conclave.tools.mirror.plan import Names

SCHEMA = "conclave/mirror.v1"
CALL_S = 5.0
"""Time limit of one call. The mirror repeats calls until `--timeout`."""
LINE_S = 1.0
"""Time between two lines of progress."""


def password_variable(side: str) -> str:
    """Each end has its own variable, so that no server receives the password of the other."""
    return f"CONCLAVE_MIRROR_{side.upper()}_PASSWORD"


def end_options(side: str) -> Callable[[Function], Function]:
    """Certificates and user for one end, `source` or `dest`."""
    variable = password_variable(side)
    name = {"source": "source", "dest": "destination"}[side]
    return option_group(
        click.option(f"--{side}-cacert", type=FILE, help=f"CA certificate of the {name}."),
        click.option(f"--{side}-cert", type=FILE, help=f"Client certificate for the {name}."),
        click.option(f"--{side}-key", type=FILE, help=f"Client private key for the {name}."),
        click.option(
            f"--{side}-user",
            metavar="NAME[:PASSWORD]",
            callback=warn_about_ps(variable),
            help=f"etcd user for the {name}.",
        ),
        click.option(
            f"--{side}-password",
            metavar="TEXT",
            callback=warn_about_ps(variable),
            help=f"Password for --{side}-user. Visible in `ps`; prefer {variable}.",
        ),
    )


@click.command("mirror", cls=Command)
@click.argument("source")
@click.argument("dest")
@click.option("--prefix", default="", help="Copy only keys with this prefix.")
@click.option("--dest-prefix", help="Key prefix in DEST.  [default: --prefix]")
@click.option("--no-dest-prefix", is_flag=True, help="Strip the prefix from keys in DEST.")
@click.option(
    "--rev",
    type=click.IntRange(0),
    default=0,
    help="Skip the initial copy and follow changes from this revision.",
)
@click.option(
    "--max-txn-ops",
    type=click.IntRange(2),
    default=128,
    show_default=True,
    help="Maximum number of operations per transaction in DEST.",
)
@click.option("--delete-extras", is_flag=True, help="Delete keys that exist only in DEST.")
@click.option(
    "--recopy",
    is_flag=True,
    help="Ignore the checkpoint and --rev, and begin with a full copy. Use it after a restore of "
    "SOURCE.",
)
@click.option(
    "--on-compaction",
    type=click.Choice(["error", "restart"]),
    default="error",
    show_default=True,
    help="Action if SOURCE has compacted revisions that are not mirrored yet: exit with an error, "
    "or restart with a full copy.",
)
@click.option(
    "--timeout",
    type=duration,
    default="1m",
    show_default=True,
    help="Exit if SOURCE or DEST is unreachable for this long.",
)
@end_options("source")
@end_options("dest")
@pass_session
def mirror_command(session: Session, /, **options: Any) -> None:
    """Copy keys from SOURCE to DEST, then mirror every change until interrupted.

    SOURCE and DEST are cluster names or etcd endpoints (HOST:PORT,…). A checkpoint is stored in
    DEST under conclave.mirror/, so running the command again resumes the mirror. Leases are not
    copied. Keys that exist only in DEST are kept unless --delete-extras is set. The mirror exits
    with code 7 if SOURCE or DEST was rolled back or replaced.
    """
    from conclave.tools.mirror.follower import Mirror

    names, chosen = names_of(options), options_of(options)
    with (
        ProgressBar("reading", shown=session.draws) as gauge,
        explained(options),
        connected(session, options, "source") as source,
        connected(session, options, "dest") as dest,
    ):
        Mirror(source, dest, names, chosen, progress_printer(session, gauge)).run()


def names_of(options: Mapping[str, Any]) -> Names:
    """The mapping from keys of the source to keys of the destination.

    Raises:
        click.UsageError: the options exclude each other.
    """
    from conclave.tools.mirror.plan import Names

    prefix, dest = argument_bytes(options["prefix"]), options["dest_prefix"]
    if options["no_dest_prefix"]:
        if dest is not None:
            raise click.UsageError("--dest-prefix and --no-dest-prefix are mutually exclusive")
        return Names(prefix, b"")
    return Names(prefix, prefix if dest is None else argument_bytes(dest))


def options_of(options: Mapping[str, Any]) -> Options:
    """The options of the mirror.

    Raises:
        click.UsageError: `--on-compaction restart` without `--delete-extras`.
    """
    from conclave.tools.mirror.follower import Options

    if options["on_compaction"] == "restart" and not options["delete_extras"]:
        raise click.UsageError(
            "--on-compaction restart requires --delete-extras, because DEST may contain keys that "
            "have since been deleted from SOURCE"
        )
    return Options(
        operations_max=options["max_txn_ops"],
        revision=options["rev"],
        delete_extras=options["delete_extras"],
        on_compaction=options["on_compaction"],
        recopy=options["recopy"],
        patience_s=options["timeout"] / 1_000,
    )


def progress_printer(session: Session, gauge: ProgressBar) -> Callable[[Progress], None]:
    """Prints each step with `--json`, otherwise each change of the phase and at most a line per
    second. The last line is printed a second late, so that it names the last step."""
    phase, said, at = "", "", 0.0
    late: Timer | None = None

    def tell(progress: Progress) -> None:
        nonlocal said, at, late
        if late is not None:
            late.cancel()
        before, said = said, progress_line(progress)
        at, late = monotonic(), None
        if said != before:
            session.line(said)

    def tell_late(progress: Progress) -> None:
        with suppress(OSError):  # the next step ends the command
            tell(progress)

    def show(progress: Progress) -> None:
        nonlocal phase, late
        if session.json:
            session.line(encode({"schema": SCHEMA, **asdict(progress)}))
            return
        gauge.say(progress_line(progress))
        if progress.phase != phase or (late is None and monotonic() - at >= LINE_S):
            phase = progress.phase
            tell(progress)
        elif late is None:
            late = Timer(LINE_S, tell_late, [progress])
            late.daemon = True
            late.start()

    return show


def progress_line(progress: Progress) -> str:
    """`synced to revision 18, 3 put, 1 deleted`."""
    words = {"copy": "copying revision", "follow": "synced to revision"}[progress.phase]
    line = f"{words} {progress.revision}, {progress.puts} put, {progress.deletes} deleted"
    return f"{line}, {progress.extras} only at the destination" if progress.extras else line


@contextmanager
def connected(session: Session, options: Mapping[str, Any], side: str) -> Iterator[EtcdClient]:
    """A client of one end, which is the name of a cluster or a list of endpoints."""
    from conclave.cluster.client.permission import client_for
    from conclave.cluster.model.node_choice import endpoints_of, serving_first

    text = options[side]
    certificates = {
        "cacert": options[f"{side}_cacert"],
        "cert": options[f"{side}_cert"],
        "key_file": options[f"{side}_key"],
    }
    if ":" in text:
        endpoints, status = text.split(","), None
    else:
        status = status_of(Session(cluster=text))
        endpoints = serving_first(status, endpoints_of(status))
    files = client_files(certificates, status)
    given = {"user": options[f"{side}_user"], "password": options[f"{side}_password"]}
    login = read_login(given, password_variable(side))
    with client_for(status, endpoints, tls=files, timeout_s=CALL_S, login=login) as client:
        if login is not None:
            client.log_in(*login)
        yield client


def status_of(session: Session) -> StatusDocument:
    """The status of one end.

    Raises:
        Failure: the message names this end, not the cluster of `-c`.
    """
    try:
        return connect(session).status()
    except ClusterError as error:
        failure = failure_from(error, session)
        failure.advice = session.addressed(failure.advice)
        raise failure from error


def rerun_hint(options: Mapping[str, Any], more: str | None = None) -> Hint:
    """Advise a new run with `more` options. It may overwrite keys of the destination, so a backup
    comes first."""
    dest = options["dest"]
    access = {
        name: str(path) for name in ("cacert", "cert", "key") if (path := options[f"dest_{name}"])
    }
    if options["dest_user"] and ":" in dest:
        access["user"] = "root"  # a snapshot needs the root role
    place = {"endpoints": dest} if ":" in dest else {"c": dest}
    save = command("snapshot.save", strftime("mirror-dest-%Y%m%d-%H%M%S.db"), **place, **access)
    rerun = f"rerun the mirror with {more}" if more else "rerun the mirror"
    return then(Hint("back up the destination with `", save, "`"), rerun)


@contextmanager
def explained(options: Mapping[str, Any]) -> Iterator[None]:
    """Turn the errors of a mirror into failures with a next step."""
    from conclave.node.client.etcd_client import CallFailed, ClientError
    from conclave.tools.mirror.errors import (
        CheckpointConflict,
        Compacted,
        DestinationChanged,
        MirrorError,
        SourceChanged,
    )

    try:
        yield
    except SourceChanged as error:
        raise Failure(
            str(error),
            code=Exit.CONFLICT,
            cause="the source was restored or replaced, so the destination may have the only copy "
            "of some writes",
            hint=rerun_hint(options, "--recopy --delete-extras"),
        ) from error
    except DestinationChanged as error:
        raise Failure(
            str(error),
            code=Exit.CONFLICT,
            cause="the destination was restored or replaced, or the checkpoint was deleted",
            hint=rerun_hint(options),
        ) from error
    except Compacted as error:
        raise Failure(
            str(error),
            code=Exit.CONFLICT,
            cause="the mirror was stopped for longer than the source keeps its history, or the "
            "source was recovered or restored",
            hint=rerun_hint(options, "--delete-extras --on-compaction restart"),
            data={"revision": error.revision, "compact_revision": error.compact_revision},
        ) from error
    except CheckpointConflict as error:
        raise Failure(
            str(error),
            code=Exit.CONFLICT,
            cause="another mirror writes to this destination, or did so in the past",
            hint=either("use a different --dest-prefix", rerun_hint(options, "--recopy")),
        ) from error
    except MirrorError as error:
        raise Failure(str(error), code=Exit.CONFLICT) from error
    except CallFailed as error:
        login = "--source-user or --dest-user"
        raise call_failure(error.status, error.text, login=login, external=True) from error
    except ClientError as error:
        raise Failure(
            "source or destination is unreachable",
            code=Exit.NOT_RUNNING,
            cause=str(error),
            hint=Hint(again(), " to resume from the checkpoint"),
        ) from error
