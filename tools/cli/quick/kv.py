"""The work of `conclave kv get` and `put`, and the parts that `del` and `watch` share with them.

With `-w`, the output is that of etcdctl (`tools.cli.kv_output`). The options have the names of the
click commands' parameters. The gRPC client is imported only for requests that `gateway` does not
take.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterable, Mapping
from math import inf
from typing import Any

from conclave.tools.cli import kv_output
from conclave.tools.cli.framework.chosen_cluster import chosen_name, connect, status_after_election
from conclave.tools.cli.framework.exit import Exit, Failure, UsageMistake
from conclave.tools.cli.framework.session import Session, encode, write_bytes
from conclave.tools.cli.quick import CREDENTIALS, gateway
from conclave.tools.terminal.view import kv_view

TARGETS = {
    "KEY": "KEY",
    "VERSION": "VERSION",
    "CREATE": "CREATE",
    "MODIFY": "MOD",
    "VALUE": "VALUE",
}
"""Sort targets: etcdctl's name → the API's name."""


def get(session: Session, options: Mapping[str, Any]) -> Exit:
    """Read keys and print them."""
    form = form_of(session, options)
    if options["print_value_only"] and form not in ("", "simple"):
        raise UsageMistake("--print-value-only is only for --write-out=simple")
    request, source = range_request(options), dict[str, Any]()
    if all(options[name] is None for name in ("at", "snapshot", "history")):
        answer = send_range(session, options, request)
    else:
        from conclave.tools.cli.backup.past import read_past

        answer, source = read_past(session, options, request)
    # With --keys-only, etcdctl also prints an empty line for each value.
    keys, values = not options["print_value_only"], bool(form) or not options["keys_only"]
    if form not in ("", "simple"):
        write_bytes(kv_output.answer_bytes(answer, form, options["in_hex"]))
    elif session.json:
        pairs = [kv_view.key_value_record(pair, values) for pair in answer.kvs]
        facts = {"kvs": pairs, "count": answer.count, "more": answer.more, **source}
        session.line(encode(kv_view.kv_document("get", answer.header, facts)))
    elif options["count_only"]:
        session.line(str(answer.count))
    elif keys and values and not (form or options["in_hex"]) and sys.stdout.isatty():
        write(chunk for pair in answer.kvs for chunk in (pair.key, described(pair.value)))
    else:
        write(kv_view.pair_chunks(answer.kvs, keys=keys, values=values), options["in_hex"])
    return Exit.DONE


def described(value: bytes) -> bytes:
    """A value for a person: the description of a Kubernetes object, or else the value itself."""
    if not value.startswith((b"k8s", b"{")):  # other values need not wait for the import
        return value
    from conclave.tools.terminal.view.object_view import object_line

    return line.encode() if (line := object_line(value, time.time())) else value


def put(session: Session, options: Mapping[str, Any]) -> Exit:
    """Write a key and print the response."""
    if not options["endpoints"]:
        chosen_name(session, writes=True)
    request = {
        "key": kv_view.argument_bytes(options["key"]),
        "value": value_of(options),
        "lease": lease_of(options["lease"]),
        "prev_kv": options["prev_kv"],
        "ignore_value": options["ignore_value"],
        "ignore_lease": options["ignore_lease"],
    }
    form = form_of(session, options)
    answer = send_put(session, options, request)
    if form not in ("", "simple"):
        write_bytes(kv_output.answer_bytes(answer, form, options["in_hex"]))
        return Exit.DONE
    previous = [answer.prev_kv] if answer.prev_kv.key else []
    facts: dict[str, Any] = {"prev_kv": kv_view.key_value_record(previous[0]) if previous else None}
    if session.json:
        session.line(encode(kv_view.kv_document("put", answer.header, facts)))
        return Exit.DONE
    session.line("OK")
    write(kv_view.pair_chunks(previous), options["in_hex"])
    return Exit.DONE


def send_range(session: Session, options: Mapping[str, Any], request: dict[str, Any]) -> Any:
    """Return the RangeResponse, or an object with its fields."""
    if suits_gateway(options) and not (request["range_end"] or options["stream"]):
        status = connect(session).status()
        if answer := gateway.read_key(status, request, options["timeout"] / 1_000):
            return answer
    from conclave.cluster.client.confirmation import read_confirmed, read_confirmed_at
    from conclave.node.client.etcd_client import EtcdClient
    from conclave.node.proto import rpc
    from conclave.tools.cli.options.connection import connected_with_status

    read = EtcdClient.range_stream if options["stream"] else EtcdClient.range
    message = rpc.RangeRequest(**request)
    with connected_with_status(session, options) as (client, chosen):
        if chosen is None:
            endpoints = options["endpoints"].split(",")
            response, warnings = read_confirmed_at(endpoints, client, read, message)
        else:
            response, warnings = read_confirmed(chosen, client, read, message)
    session.warn(warnings)
    return response


def send_put(session: Session, options: Mapping[str, Any], request: dict[str, Any]) -> Any:
    """Return the PutResponse, or an object with its fields."""
    if suits_gateway(options):
        timeout_s = options["timeout"] / 1_000
        status = status_after_election(session, timeout_s)
        if answer := gateway.write_key(status, request, timeout_s):
            return answer
    from conclave.node.proto import rpc
    from conclave.tools.cli.options.connection import connected_for_write

    with connected_for_write(session, options) as client:
        return client.put(rpc.PutRequest(**request))


def suits_gateway(options: Mapping[str, Any]) -> bool:
    """Whether a request goes to the chosen cluster without credentials, and the output needs no
    protobuf message."""
    is_plain = all(options[name] is None for name in ("endpoints", *CREDENTIALS))
    return is_plain and options["write_out"] in (None, "simple")


def range_request(options: Mapping[str, Any]) -> dict[str, Any]:
    """The fields of the request for the options of `get`."""
    key, range_end = one_range(options)
    order, target = options["order"], options["sort_by"]
    for kind in ("create", "mod"):
        if options[f"min_{kind}_rev"] > (options[f"max_{kind}_rev"] or inf):
            raise UsageMistake(f"--min-{kind}-rev is greater than --max-{kind}-rev")
    return {
        "key": key,
        "range_end": range_end,
        "revision": options["rev"],
        "limit": options["limit"],
        "serializable": options["consistency"] == "s",
        "keys_only": options["keys_only"],
        "count_only": options["count_only"],
        # As etcdctl does: a target alone means ascending.
        "sort_order": order or ("ASCEND" if target else "NONE"),
        "sort_target": TARGETS[target or "KEY"],
        "min_create_revision": options["min_create_rev"],
        "max_create_revision": options["max_create_rev"],
        "min_mod_revision": options["min_mod_rev"],
        "max_mod_revision": options["max_mod_rev"],
    }


def one_range(options: Mapping[str, Any]) -> tuple[bytes, bytes]:
    """`key` and `range_end` for the options that name keys.

    Raises:
        UsageMistake: the options exclude each other.
    """
    key, end = kv_view.argument_bytes(options["key"]), options["range_end"]
    ways = [end is not None, options["prefix"], options["from_key"]]
    if sum(ways) > 1:
        raise UsageMistake("RANGE_END, --prefix and --from-key are mutually exclusive")
    if not key and not any(ways[1:]):
        raise UsageMistake("KEY is empty; use '' --prefix for all keys")
    end_bytes = None if end is None else kv_view.argument_bytes(end)
    return kv_view.key_range(key, end_bytes, options["prefix"], options["from_key"])


def value_of(options: Mapping[str, Any]) -> bytes:
    """The value from the command line or stdin; empty with --ignore-value."""
    value = options["value"]
    if options["ignore_value"]:
        if value is not None:
            raise UsageMistake("VALUE and --ignore-value are mutually exclusive")
        return b""
    if value not in (None, "-"):
        return kv_view.argument_bytes(value)
    if content := sys.stdin.buffer.read():
        return content
    raise Failure(
        "stdin is empty, so nothing was written",
        code=Exit.USAGE,
        cause="the command before the pipe may have failed",
        hint="to write an empty value, pass '' as VALUE",
    )


def lease_of(text: str) -> int:
    """A lease id.

    Raises:
        UsageMistake: `text` is not a lease id.
    """
    try:
        return kv_view.parse_lease(text)
    except ValueError as error:
        raise UsageMistake(f"invalid value for --lease: {error}") from error


def form_of(session: Session, options: Mapping[str, Any]) -> str:
    """The etcdctl output format that `-w` names; "" = conclave's own output.

    Raises:
        UsageMistake: `--json` was given, too.
    """
    if options["write_out"] and session.json:
        raise UsageMistake("--json and --write-out are mutually exclusive")
    return options["write_out"] or ""


def write(chunks: Iterable[bytes], in_hex: bool = False) -> None:
    """Print bytes unchanged, each chunk on a line; on a terminal only printable characters."""
    write_lines(map(shown_form(in_hex), chunks))


def shown_form(in_hex: bool) -> Callable[[bytes], bytes]:
    """The function that converts a key or a value for stdout."""
    if in_hex:
        return kv_output.hex_text
    return kv_view.for_terminal if sys.stdout.isatty() else bytes


def write_lines(lines: Iterable[bytes]) -> None:
    """Print lines with one system call."""
    write_bytes(b"\n".join([*lines, b""]))
