"""The `etcdctl` of conclave's container image: the commands that health checks and scripts use.

`get`, `put`, `del` and `watch` are those of `conclave kv`. The flags for the connection may stand
anywhere, or in ETCDCTL_* variables. Source: etcd etcdctl/README.md.
"""

from __future__ import annotations

import os
import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Sequence

from conclave.duration import go_duration
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.config import ETCD_VERSION
from conclave.tools.cli.kv_output import document, json_line
from conclave.tools.image.health import USUAL_ENDPOINT, check_health
from conclave.transport.tls.files import ClientFiles

OF_KEYS = ("get", "put", "del", "watch")
PASSED_ON = ("user", "password", "cacert", "cert", "key")
"""Flags that `conclave kv` has too."""
SERVED = "get, put, del, watch, endpoint health, endpoint status, member list, version"
SIMPLE = ("", "simple")
HEALTH_COLUMNS = ("ENDPOINT", "HEALTH", "TOOK", "ERROR")
STATUS_COLUMNS = (
    *("ENDPOINT", "ID", "VERSION", "DB SIZE", "IS LEADER", "IS LEARNER"),
    *("RAFT TERM", "RAFT INDEX", "RAFT APPLIED INDEX", "ERRORS"),
)
MEMBER_COLUMNS = ("ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER")


def main(arguments: Sequence[str]) -> int:
    """Run a command line, and return its exit code."""
    end = arguments.index("--") if "--" in arguments else len(arguments)
    flags, words = _parser().parse_known_args(arguments[:end])
    scheme = "https://" if flags.cacert or flags.cert else ""
    endpoints = [each if "://" in each else scheme + each for each in flags.endpoints.split(",")]
    if words and words[0] in OF_KEYS:
        return _run_kv([*words, *_kv_flags(flags, endpoints), *arguments[end:]])
    if words == ["version"]:
        _print(f"etcdctl version: {ETCD_VERSION}\nAPI version: {ETCD_VERSION.rpartition('.')[0]}")
        return 0
    command = COMMANDS.get(" ".join(words))
    if command is None or flags.write_out not in (*SIMPLE, "json", "table"):
        typed = " ".join([*words, *(["-w", flags.write_out] if flags.write_out else [])])
        return _fail(
            f"this image's etcdctl does not support {typed!r}. Supported commands: {SERVED}. "
            "For other commands, run a real etcdctl on the host or in another container"
        )
    try:
        if flags.cluster:
            with _client(flags, endpoints) as client:
                endpoints = [url for member in client.members() for url in member.clientURLs]
        return command(flags, endpoints)
    except ClientError as error:
        return _fail(str(error))


def _parser() -> ArgumentParser:
    parser = ArgumentParser("etcdctl", allow_abbrev=False, description=f"Commands: {SERVED}.")

    def add(name: str, default: str, *short: str, kind: Callable[[str], object] = str) -> None:
        variable = f"ETCDCTL_{name.upper().replace('-', '_')}"
        parser.add_argument(f"--{name}", *short, default=os.getenv(variable, default), type=kind)

    add("endpoints", USUAL_ENDPOINT)
    add("write-out", "", "-w")
    add("command-timeout", "5s", kind=go_duration)
    add("dial-timeout", "2s", kind=go_duration)  # the command's time includes the connection
    for name in PASSED_ON:
        add(name, "")
    parser.add_argument("--cluster", action="store_true", help="use the endpoints of all members")
    return parser


def _kv_flags(flags: Namespace, endpoints: Sequence[str]) -> list[str]:
    values = {name: getattr(flags, name) for name in PASSED_ON} | {
        "endpoints": ",".join(endpoints),
        "timeout": f"{round(flags.command_timeout * 1_000)}ms",
        "write-out": flags.write_out or "simple",
    }
    return [f"--{name}={value}" for name, value in values.items() if value]


def _run_kv(arguments: list[str]) -> int:
    from conclave.tools.cli.program import conclave

    return conclave.run(["kv", *arguments])


def _tls(flags: Namespace) -> ClientFiles:
    return ClientFiles(cacert=flags.cacert, cert=flags.cert, key=flags.key)


def _client(flags: Namespace, endpoints: Sequence[str]) -> EtcdClient:
    client = EtcdClient(endpoints, timeout_s=flags.command_timeout, tls=_tls(flags))
    if flags.user:
        name, _, password = flags.user.partition(":")
        client.log_in(*((flags.user, flags.password) if flags.password else (name, password)))
    return client


def _health(flags: Namespace, endpoints: Sequence[str]) -> int:
    found: list[dict[str, object]] = []
    for endpoint in endpoints:
        began, failure = time.monotonic(), {}
        try:
            with _client(flags, [endpoint]):  # a wrong password is a failure too
                check_health(endpoint, _tls(flags), flags.command_timeout)
        except ClientError as error:
            failure = {"error": str(error)}
        took = f"{(time.monotonic() - began) * 1_000:.3f}ms"
        found.append({"endpoint": endpoint, "health": not failure, "took": took, **failure})
        if flags.write_out in SIMPLE and failure:
            reason = failure["error"]
            sys.stderr.write(f"{endpoint} is unhealthy: failed to commit proposal: {reason}\n")
        elif flags.write_out in SIMPLE:
            _print(f"{endpoint} is healthy: successfully committed proposal: took = {took}")
    if flags.write_out not in SIMPLE:
        rows = [[each.get(name.lower(), "") for name in HEALTH_COLUMNS] for each in found]
        _show(flags.write_out, HEALTH_COLUMNS, rows, found)
    return 0 if all(each["health"] for each in found) else _fail("unhealthy cluster")


def _status(flags: Namespace, endpoints: Sequence[str]) -> int:
    """Print the columns of etcdctl 3.5, which scripts count on."""
    rows, documents = [], []
    for endpoint in endpoints:
        try:
            with _client(flags, [endpoint]) as client:
                found = client.status()
        except ClientError as error:
            sys.stderr.write(f"Failed to get the status of endpoint {endpoint} ({error})\n")
            continue
        member = found.header.member_id
        documents.append({"Endpoint": endpoint, "Status": document(found)})
        rows.append(
            (
                *(endpoint, f"{member:x}", found.version, f"{found.dbSize / 1_000:.0f} kB"),
                *(found.leader == member, found.isLearner),
                *(found.raftTerm, found.raftIndex, found.raftAppliedIndex, ", ".join(found.errors)),
            )
        )
    _show(flags.write_out, STATUS_COLUMNS, rows, documents)
    return 0 if len(rows) == len(endpoints) else 1


def _members(flags: Namespace, endpoints: Sequence[str]) -> int:
    with _client(flags, endpoints) as client:
        members, header = client.members(), client.status().header
    header.ClearField("revision")  # a list of members has none
    rows = [
        (
            *(f"{member.ID:x}", "started" if member.name else "unstarted", member.name),
            *(",".join(member.peerURLs), ",".join(member.clientURLs), member.isLearner),
        )
        for member in members
    ]
    answer = {"header": document(header), "members": list(map(document, members))}
    _show(flags.write_out, MEMBER_COLUMNS, rows, answer)
    return 0


COMMANDS = {"endpoint health": _health, "endpoint status": _status, "member list": _members}


def _show(
    form: str, titles: Sequence[str], rows: Sequence[Sequence[object]], answer: object
) -> None:
    """Print an answer as JSON, or its rows as lines or as a table."""
    texts = [
        [str(each).lower() if isinstance(each, bool) else str(each) for each in row] for row in rows
    ]
    if form == "json":
        sys.stdout.write(json_line(answer).decode())
    elif form == "table":
        widths = [max(map(len, column)) for column in zip(titles, *texts, strict=True)]
        rule = f"+-{'-+-'.join('-' * width for width in widths)}-+"
        head = f"| {' | '.join(map(str.center, titles, widths))} |"
        body = (f"| {' | '.join(map(str.rjust, row, widths))} |" for row in texts)
        _print(rule, head, rule, *body, rule)
    else:
        _print(*map(", ".join, texts))


def _print(*lines: str) -> None:
    sys.stdout.writelines(f"{line}\n" for line in lines)


def _fail(reason: str) -> int:
    sys.stderr.write(f"Error: {reason}\n")
    return 1
