"""`conclave kv get|put|del|watch`: keys, with the flags of etcdctl.

With `-w`, the output is that of etcdctl (`tools.cli.kv_output`). The etcd client and its protobuf
messages are imported on use, because `conclave --help` imports this module.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from math import inf
from typing import TYPE_CHECKING, Any

import click

from conclave.tools.cli import kv_output
from conclave.tools.cli.framework.command import Command, CommandGroup, option_group
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, encode, pass_session, write_bytes
from conclave.tools.cli.options.connection import (
    argument_bytes,
    connected,
    connected_for_write,
    connection_options,
)
from conclave.tools.terminal.view import kv_view

if TYPE_CHECKING:
    from conclave.node.client.etcd_client import EtcdClient
    from conclave.node.proto.rpc_pb2 import RangeRequest, WatchCreateRequest, WatchResponse


ORDERS = ("ASCEND", "DESCEND")
TARGETS = {
    "KEY": "KEY",
    "VERSION": "VERSION",
    "CREATE": "CREATE",
    "MODIFY": "MOD",
    "VALUE": "VALUE",
}
"""Sort targets: etcdctl's name → the API's name."""
WATCH_ENDED = "the server canceled the watch"


@click.group("kv", cls=CommandGroup, short_help="Read, write and watch keys.")
def kv_command() -> None:
    """Read, write and watch keys, using the same flags as etcdctl."""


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


@kv_command.command("get", cls=Command, short_help="Read keys.")
@key_options
@click.option(
    "--rev", type=click.IntRange(0), default=0, help="Read at this revision.  [default: latest]"
)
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
    """Print keys and values on separate lines. The exit code is 0 even if no key is found."""
    form = form_of(session, options)
    if options["print_value_only"] and form not in ("", "simple"):
        raise click.UsageError("--print-value-only is only for --write-out=simple")
    with connected(session, options) as client:
        read = client.range_stream if options["stream"] else client.range
        answer = read(range_request(options))
    # With --keys-only, etcdctl also prints an empty line for each value.
    keys, values = not options["print_value_only"], bool(form) or not options["keys_only"]
    if form not in ("", "simple"):
        write_bytes(kv_output.answer_bytes(answer, form, options["in_hex"]))
    elif session.json:
        pairs = [kv_view.key_value_record(pair, values) for pair in answer.kvs]
        facts = {"kvs": pairs, "count": answer.count, "more": answer.more}
        session.line(encode(kv_view.kv_document("get", answer.header, facts)))
    elif options["count_only"]:
        session.line(str(answer.count))
    else:
        write(kv_view.pair_chunks(answer.kvs, keys=keys, values=values), options["in_hex"])


def range_request(options: dict[str, Any]) -> RangeRequest:
    """The request for the options of `get`."""
    from conclave.node.proto import rpc

    key, range_end = one_range(options)
    order, target = options["order"], options["sort_by"]
    for kind in ("create", "mod"):
        if options[f"min_{kind}_rev"] > (options[f"max_{kind}_rev"] or inf):
            raise click.UsageError(f"--min-{kind}-rev is greater than --max-{kind}-rev")
    return rpc.RangeRequest(
        key=key,
        range_end=range_end,
        revision=options["rev"],
        limit=options["limit"],
        serializable=options["consistency"] == "s",
        keys_only=options["keys_only"],
        count_only=options["count_only"],
        # As etcdctl does: a target alone means ascending.
        sort_order=order or ("ASCEND" if target else "NONE"),
        sort_target=TARGETS[target or "KEY"],
        min_create_revision=options["min_create_rev"],
        max_create_revision=options["max_create_rev"],
        min_mod_revision=options["min_mod_rev"],
        max_mod_revision=options["max_mod_rev"],
    )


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
    """Write VALUE to KEY. Without VALUE, or if VALUE is -, the value is read from stdin."""
    from conclave.node.proto import rpc

    request = rpc.PutRequest(
        key=argument_bytes(options["key"]),
        value=value_of(options),
        lease=lease_of(options["lease"]),
        prev_kv=options["prev_kv"],
        ignore_value=options["ignore_value"],
        ignore_lease=options["ignore_lease"],
    )
    form = form_of(session, options)
    with connected_for_write(session, options) as client:
        answer = client.put(request)
    if form not in ("", "simple"):
        write_bytes(kv_output.answer_bytes(answer, form, options["in_hex"]))
        return
    previous = [answer.prev_kv] if answer.HasField("prev_kv") else []
    facts = {"prev_kv": kv_view.key_value_record(previous[0]) if previous else None}
    if session.json:
        session.line(encode(kv_view.kv_document("put", answer.header, facts)))
        return
    session.line("OK")
    write(kv_view.pair_chunks(previous), options["in_hex"])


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
    from conclave.node.proto import rpc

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
    """Print changes as they happen, until interrupted. With --json, print one event per line."""
    from conclave.node.proto import rpc

    key, range_end = one_range(options)
    request = rpc.WatchCreateRequest(
        key=key,
        range_end=range_end,
        start_revision=options["rev"],
        prev_kv=options["prev_kv"],
        progress_notify=options["progress_notify"],
    )
    form = form_of(session, options)
    with connected(session, options) as client:
        for answer in watch_responses(client, request, options["count"], trouble_printer(session)):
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
) -> Iterator[WatchResponse]:
    """Yield the responses of a watch, up to a number of events.

    Raises:
        Failure: the server ended the watch.
    """
    left = events_max or inf
    for answer in client.watch(request, on_check=on_check):
        if answer.created and not answer.canceled:
            continue
        del answer.events[int(min(left, len(answer.events))) :]
        left -= len(answer.events)
        yield answer
        if answer.canceled:
            raise watch_failure(answer.cancel_reason, answer.compact_revision)
        if left <= 0:
            return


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
    for event in answer.events:
        if session.json:
            session.line(encode(kv_view.event_record(event)))
        else:
            kind, *pairs = kv_view.event_chunks(event)
            session.line(kind.decode())
            write(pairs, in_hex)


def one_range(options: dict[str, Any]) -> tuple[bytes, bytes]:
    """`key` and `range_end` for the options that name keys.

    Raises:
        click.UsageError: the options exclude each other.
    """
    key, end = argument_bytes(options["key"]), options["range_end"]
    ways = [end is not None, options["prefix"], options["from_key"]]
    if sum(ways) > 1:
        raise click.UsageError("RANGE_END, --prefix and --from-key are mutually exclusive")
    if not key and not any(ways[1:]):
        raise click.UsageError("KEY is empty; use '' --prefix for all keys")
    end_bytes = None if end is None else argument_bytes(end)
    return kv_view.key_range(key, end_bytes, options["prefix"], options["from_key"])


def value_of(options: dict[str, Any]) -> bytes:
    """The value from the command line or stdin; empty with --ignore-value."""
    value = options["value"]
    if options["ignore_value"]:
        if value is not None:
            raise click.UsageError("VALUE and --ignore-value are mutually exclusive")
        return b""
    return sys.stdin.buffer.read() if value in (None, "-") else argument_bytes(value)


def lease_of(text: str) -> int:
    """A lease id.

    Raises:
        click.BadParameter: `text` is not a lease id.
    """
    try:
        return kv_view.parse_lease(text)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--lease") from error


def form_of(session: Session, options: dict[str, Any]) -> str:
    """The etcdctl output format that `-w` names; "" = conclave's own output.

    Raises:
        click.UsageError: `--json` was given, too.
    """
    if options["write_out"] and session.json:
        raise click.UsageError("--json and --write-out are mutually exclusive")
    return options["write_out"] or ""


def write(chunks: Iterable[bytes], in_hex: bool = False) -> None:
    """Print bytes unchanged, each chunk on a line; on a terminal only printable characters."""
    shown = chunks
    if in_hex:
        shown = map(kv_output.hex_text, chunks)
    elif sys.stdout.isatty():
        shown = map(kv_view.for_terminal, chunks)
    write_bytes(b"".join(chunk + b"\n" for chunk in shown))


def watch_failure(reason: str, compact_revision: int) -> Failure:
    """The failure of a watch that the server ended."""
    if compact_revision:
        return Failure(
            f"{WATCH_ENDED}: revisions before {compact_revision} have been compacted",
            code=Exit.CONFLICT,
            cause=reason,
            hint=f"--rev {compact_revision}",
            data={"compact_revision": compact_revision},
        )
    return Failure(WATCH_ENDED, cause=reason)
