"""`conclave kv get|put|del|watch|restore`: keys, with the flags of etcdctl.

With `-w`, the output is that of etcdctl (`tools.cli.kv_output`). The work of `get` and `put` is
in `tools.cli.quick.kv`, and that of `restore` in `tools.cli.backup.keys`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from math import inf
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.hints import again
from conclave.node.client.position import HistoryChanged, Position, describe_skip
from conclave.node.proto import rpc
from conclave.tools.cli import kv_output
from conclave.tools.cli.backup.source import history_option, identity_option
from conclave.tools.cli.framework.command import Command, CommandGroup, option_group
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, encode, pass_session, write_bytes
from conclave.tools.cli.options.connection import connected, connected_for_write, connection_options
from conclave.tools.cli.quick.kv import (
    TARGETS,
    form_of,
    get,
    one_range,
    put,
    shown_form,
    write,
    write_lines,
)
from conclave.tools.settings.click_types import SnapshotPath
from conclave.tools.terminal.view import kv_view

if TYPE_CHECKING:
    from conclave.node.client.etcd_client import EtcdClient
    from conclave.node.proto.rpc_pb2 import WatchCreateRequest, WatchResponse


ORDERS = ("ASCEND", "DESCEND")
REVISION = click.IntRange(1, 2**63 - 1)
WATCH_ENDED = "the server canceled the watch"


@click.group("kv", cls=CommandGroup)
def kv_command() -> None:
    """Read, write and watch keys, using the same flags as etcdctl, or restore them.

    To write, a connected cluster needs `conclave connect --allow-maintenance`.
    """


key_options = option_group(
    click.argument("key"),
    click.argument("range_end", required=False),
    click.option("--prefix", is_flag=True, help="Match all keys with the prefix KEY."),
    click.option("--from-key", is_flag=True, help="Match all keys greater than or equal to KEY."),
)


class Format(click.Choice):  # type: ignore[type-arg]  # click 8.1 has no Choice[str]
    """An output format of etcdctl; `-w=json` is accepted, as by etcdctl."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Refuse `table`, as etcdctl does for keys."""
        form: str = super().convert(str(value).removeprefix("="), param, ctx)
        if form == "table":
            self.fail("table not supported as output format for keys", param, ctx)
        return form


output_options = option_group(
    click.option(
        "-w", "--write-out", type=Format(kv_output.FORMATS), help="Output format, as in etcdctl."
    ),
    click.option("--hex", "in_hex", is_flag=True, help="Print keys, values and IDs in hex."),
)


source_options = option_group(
    click.option(
        "--at",
        metavar="TIME",
        help="As they were at this time: 10m for ten minutes ago, 14:05, or a date and time in ISO "
        "8601. The default zone is the local one. With --endpoints, it needs --from.",
    ),
    click.option(
        "--from",
        "snapshot",
        type=SnapshotPath(allow_dash=True),
        metavar="SNAPSHOT",
        help="As they are in this file, in a directory or an S3 URL with scheduled backups, or in "
        "the cluster's own: `latest`. With --rev or --at, as they were there.",
    ),
    history_option,
    identity_option,
    click.option("--skip-hash-check", is_flag=True, help="Accept a SNAPSHOT without a checksum."),
)


@kv_command.command("get", cls=Command, short_help="Read keys.")
@key_options
@click.option(
    "--rev", type=click.IntRange(0), default=0, help="Read at this revision.  [default: latest]"
)
@source_options
@click.option(
    "--limit", type=click.IntRange(0), default=0, help="Maximum number of results; 0 = no limit."
)
@click.option("--order", type=click.Choice(ORDERS, case_sensitive=False), help="Sort order.")
@click.option(
    "--sort-by", type=click.Choice(list(TARGETS), case_sensitive=False), help="Sort target."
)
@click.option(
    "--consistency",
    type=click.Choice(["l", "s"]),
    default="l",
    show_default=True,
    help="Linearizable (l) or serializable (s).",
)
@click.option(
    "--min-create-rev", type=click.IntRange(0), default=0, help="Minimum create revision."
)
@click.option(
    "--max-create-rev", type=click.IntRange(0), default=0, help="Maximum create revision."
)
@click.option(
    "--min-mod-rev", type=click.IntRange(0), default=0, help="Minimum modification revision."
)
@click.option(
    "--max-mod-rev", type=click.IntRange(0), default=0, help="Maximum modification revision."
)
@click.option(
    "--stream", is_flag=True, help="Stream the results in chunks. Requires etcd 3.7 or conclave."
)
@click.option("--keys-only", is_flag=True, help="Print only the keys.")
@click.option("--count-only", is_flag=True, help="Print only the number of keys.")
@click.option("--print-value-only", is_flag=True, help="Print only the values.")
@output_options
@connection_options
@pass_session
def get_command(session: Session, /, **options: Any) -> None:
    """Print keys and values on separate lines. The exit code is 0 even if no key is found.

    On a terminal, a Kubernetes object appears as its kind, name, age and last writer. A pipe,
    --print-value-only and -w get the value itself. --from needs no running cluster.
    """
    get(session, options)


@kv_command.command("put", cls=Command, short_help="Write a key.")
@click.argument("key")
@click.argument("value", required=False)
@click.option("--lease", default="0", metavar="HEX", help="ID of the lease to attach to the key.")
@click.option("--prev-kv", is_flag=True, help="Print the previous key-value pair.")
@click.option("--ignore-value", is_flag=True, help="Update the key using its current value.")
@click.option("--ignore-lease", is_flag=True, help="Update the key using its current lease.")
@output_options
@connection_options
@pass_session
def put_command(session: Session, /, **options: Any) -> None:
    """Write VALUE to KEY. Without VALUE, or if VALUE is -, the value is read from stdin.

    Empty input is refused. For an empty value, pass ''.
    """
    put(session, options)


@kv_command.command("del", cls=Command, short_help="Delete keys.")
@key_options
@click.option(
    "--range",
    is_flag=True,
    help="Ignored. In etcdctl, this skips the 2 s delay before deleting a range.",
)
@click.option("--prev-kv", is_flag=True, help="Print the previous key-value pair.")
@output_options
@connection_options
@pass_session
def del_command(session: Session, /, **options: Any) -> None:
    """Delete keys and print the number deleted."""
    key, range_end = one_range(options)
    request = rpc.DeleteRangeRequest(key=key, range_end=range_end, prev_kv=options["prev_kv"])
    form = form_of(session, options)
    with connected_for_write(session, options) as client:
        answer = client.delete_range(request)
    if form not in ("", "simple"):
        write_bytes(kv_output.answer_bytes(answer, form, options["in_hex"]))
        return
    facts = {
        "deleted": answer.deleted,
        "prev_kvs": [kv_view.key_value_record(kv) for kv in answer.prev_kvs],
    }
    if session.json:
        session.line(encode(kv_view.kv_document("del", answer.header, facts)))
        return
    session.line(str(answer.deleted))
    write(kv_view.pair_chunks(answer.prev_kvs), options["in_hex"])


@kv_command.command("restore", cls=Command, short_help="Write keys again as they were.")
@click.argument("key", required=False)
@click.option("--prefix", is_flag=True, help="Match all keys with the prefix KEY.")
@click.option(
    "-n",
    "--namespace",
    metavar="NAME",
    help="Restore this Kubernetes namespace with its objects, by default as they were before its "
    "deletion began. KEY is then the name of an object.",
)
@click.option(
    "--kind",
    "kinds",
    multiple=True,
    metavar="KIND",
    help="Only Kubernetes objects of this kind, such as Secret or widgets.example.com. Repeatable. "
    "Without --namespace, a deleted CustomResourceDefinition returns with its objects.",
)
@click.option(
    "--etcd-prefix",
    metavar="PREFIX",
    help="With --namespace or --kind, the API server's flag of this name.  [default: /registry]",
)
@click.option("--rev", type=REVISION, metavar="N", help="As they were at this revision.")
@source_options
@click.option(
    "--until",
    type=REVISION,
    metavar="N",
    help="Keep each key that differs from its state at this revision. A key that was created and "
    "deleted again since then counts as unchanged.",
)
@click.option("--delete-extras", is_flag=True, help="Delete the keys that were created since.")
@click.option("--dry-run", is_flag=True, help="Only print the plan. With -v, it lists all keys.")
@click.option("--yes", is_flag=True, help="Do not prompt for confirmation.")
@connection_options
@pass_session
def restore_command(session: Session, /, **options: Any) -> None:
    """Take back wrong writes to KEY. Other keys stay, and watchers see ordinary writes.

    The command prints its plan, asks, and then prints the command that undoes it. A key that
    changes after the plan is not overwritten, and the exit code is then 5. Keys whose lease has
    expired are left out. A plan above one transaction's limit is not atomic, and can be repeated.

    If the revision is compacted, the keys come from the scheduled backups.

    A Kubernetes object is refused if it is being deleted, if its version has been dropped, or if
    its port or IP is taken. The exit code is then 5, or 7 if nothing else is left to write. It is
    also 5 if you have to restart kube-controller-manager.
    """
    from conclave.tools.cli.backup.keys import restore_keys  # so that `--help` stays fast

    restore_keys(session, options)


@kv_command.command("watch", cls=Command, short_help="Watch keys for changes.")
@key_options
@click.option(
    "--rev", type=click.IntRange(0), default=0, help="Start at this revision.  [default: now]"
)
@click.option("--prev-kv", is_flag=True, help="Also print the previous key-value pair.")
@click.option(
    "--progress-notify",
    is_flag=True,
    help="Print periodic progress notifications while there are no events.",
)
@click.option("--count", type=click.IntRange(1), help="Exit after this many events.")
@output_options
@connection_options
@pass_session
def watch_command(session: Session, /, **options: Any) -> None:
    """Print changes as they happen, until interrupted. With --json, print one event per line.

    The watch resumes after a lost connection. It exits with code 7 if the cluster was rolled back
    or replaced, or if changes that it has not printed were compacted.
    """
    key, range_end = one_range(options)
    request = rpc.WatchCreateRequest(
        key=key,
        range_end=range_end,
        start_revision=options["rev"],
        prev_kv=options["prev_kv"],
        progress_notify=options["progress_notify"],
    )
    form = form_of(session, options)
    position = Position(request, on_skip=lambda *gap: session.note(f"note: {describe_skip(*gap)}"))
    on_check = trouble_printer(session)
    with connected(session, options) as client:
        for answer in watch_responses(client, request, options["count"], on_check, position):
            show_changes(session, answer, form, in_hex=options["in_hex"])


def trouble_printer(session: Session) -> Callable[[str | None], None]:
    """Return a function that says when a watch begins to wait for a leader, and when that ends."""
    waiting = False

    def show(trouble: str | None) -> None:
        nonlocal waiting
        if trouble is not None and not waiting:
            session.note(f"note: the watch waits for an endpoint that has a leader ({trouble})")
        elif trouble is None and waiting:
            session.note("note: the watch continues")
        waiting = trouble is not None

    return show


def watch_responses(
    client: EtcdClient,
    request: WatchCreateRequest,
    events_max: int | None,
    on_check: Callable[[str | None], None] = lambda _: None,
    position: Position | None = None,
) -> Iterator[WatchResponse]:
    """Yield the responses of a watch, up to a number of events.

    Raises:
        Failure: the server ended the watch, or has another history.
    """
    left = events_max or inf
    try:
        for answer in client.watch(request, on_check=on_check, position=position):
            if answer.created and not answer.canceled:
                continue
            del answer.events[int(min(left, len(answer.events))) :]
            left -= len(answer.events)
            yield answer
            if answer.canceled:
                raise watch_failure(answer.cancel_reason, answer.compact_revision)
            if left <= 0:
                return
    except HistoryChanged as error:
        now = error.revision
        raise Failure(
            "the watch cannot resume: the cluster was restored or replaced",
            code=Exit.CONFLICT,
            cause=str(error),
            hint=f"read the keys again with `kv get --rev {now}`, then watch with --rev {now + 1}",
            data={"revision": now},
        ) from error


def show_changes(session: Session, answer: WatchResponse, form: str, *, in_hex: bool) -> None:
    """Print a response of a watch. One without events tells that nothing has changed."""
    if not (answer.events or answer.canceled):
        if session.json:
            session.line(encode(kv_view.progress_record(answer.header)))
        else:
            session.line(f"progress notify: {answer.header.revision}")
    if form not in ("", "simple"):
        write_bytes(kv_output.watch_bytes(answer, form, in_hex))
        return
    if not session.json:
        write_lines(kv_view.event_lines(answer.events, shown_form(in_hex)))
    elif answer.events:
        session.line("\n".join(encode(kv_view.event_record(event)) for event in answer.events))


def watch_failure(reason: str, compact_revision: int) -> Failure:
    """The failure of a watch that the server ended."""
    if compact_revision:
        return Failure(
            f"{WATCH_ENDED}: revisions before {compact_revision} have been compacted",
            code=Exit.CONFLICT,
            cause=reason or "a compaction, a recovery or a restore has removed that history",
            hint=again(rev=compact_revision),
            data={"compact_revision": compact_revision},
        )
    return Failure(WATCH_ENDED, cause=reason)
