"""The image's `etcdctl`: the commands that health checks and start scripts use.

`get`, `put`, `del` and `watch` are those of `conclave kv`. The flags for the connection may stand
anywhere, or in ETCDCTL_* variables. Source: etcd etcdctl/README.md.
"""

from __future__ import annotations

import os
import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Sequence

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.config import ETCD_VERSION
from conclave.node.options.go_duration import go_duration
from conclave.tools.image.health import USUAL_ENDPOINT, check_health
from conclave.transport.tls.files import ClientFiles

OF_KEYS = ("get", "put", "del", "watch")
PASSED_ON = ("user", "password", "cacert", "cert", "key")
"""Flags that `conclave kv` has too."""
SERVED = "get, put, del, watch, endpoint health, endpoint status, member list, version"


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
    if command is None or flags.write_out not in ("", "simple"):
        typed = " ".join([*words, *(["-w", flags.write_out] if flags.write_out else [])])
        return _fail(
            f"the etcdctl of this image has no command {typed!r}. It has {SERVED}, and formats "
            "(-w) only for keys. A real etcdctl can do the rest, from the host or another container"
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
    healthy = 0
    for endpoint in endpoints:
        began = time.monotonic()
        try:
            with _client(flags, [endpoint]):  # a wrong password is a failure too
                check_health(endpoint, _tls(flags), flags.command_timeout)
        except ClientError as error:
            sys.stderr.write(f"{endpoint} is unhealthy: failed to commit proposal: {error}\n")
        else:
            healthy += 1
            took = f"{(time.monotonic() - began) * 1_000:.3f}ms"
            _print(f"{endpoint} is healthy: successfully committed proposal: took = {took}")
    return 0 if healthy == len(endpoints) else _fail("unhealthy cluster")


def _status(flags: Namespace, endpoints: Sequence[str]) -> int:
    """Print the columns of etcdctl 3.5, which scripts count on."""
    for endpoint in endpoints:
        with _client(flags, [endpoint]) as client:
            found = client.status()
        member = found.header.member_id
        _print(
            *(endpoint, f"{member:x}", found.version, f"{found.dbSize / 1_000:.0f} kB"),
            *(found.leader == member, found.isLearner),
            *(found.raftTerm, found.raftIndex, found.raftAppliedIndex, ", ".join(found.errors)),
        )
    return 0


def _members(flags: Namespace, endpoints: Sequence[str]) -> int:
    with _client(flags, endpoints) as client:
        for member in client.members():
            _print(
                *(f"{member.ID:x}", "started" if member.name else "unstarted", member.name),
                *(",".join(member.peerURLs), ",".join(member.clientURLs), member.isLearner),
            )
    return 0


COMMANDS = {"endpoint health": _health, "endpoint status": _status, "member list": _members}


def _print(*columns: object) -> None:
    texts = (str(each).lower() if isinstance(each, bool) else str(each) for each in columns)
    sys.stdout.write(", ".join(texts) + "\n")


def _fail(reason: str) -> int:
    sys.stderr.write(f"Error: {reason}\n")
    return 1
