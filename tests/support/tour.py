"""Records a series of etcdctl commands, to compare the output of two servers. Errors are compared
in `tests/node/api`.

Values that may differ are replaced by names: lease IDs, remaining seconds, and in JSON the IDs of
cluster and members and the term. Revisions are kept, because the same commands on two new clusters
give the same revisions.
"""

from __future__ import annotations

import difflib
import json
import re
import shlex
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import cycle
from typing import Any

import pytest

from tests.support.etcdctl import PATIENT, Etcdctl, Following

OWN = {"cluster_id": 0, "member_id": 0, "raft_term": 0}


def assert_reads_as_on_etcd(
    take: Callable[[Sequence[str]], list[str]], ours: Sequence[str], theirs: Sequence[str]
) -> None:
    """Record the same commands at the endpoints of both clusters, at the same time."""
    with ThreadPoolExecutor() as pool:
        found, expected = pool.map(take, (ours, theirs))
    if found != expected:
        pytest.fail("\n".join(difflib.unified_diff(expected, found, "etcd", "conclave", n=2)))


class Recording:
    """One tour of one cluster; each command goes to the endpoint after the last one's."""

    def __init__(self, endpoints: Sequence[str]) -> None:
        self._turns = cycle([Etcdctl([endpoint]) for endpoint in endpoints])
        self.transcript: list[str] = []
        """Lines."""
        self._stack = ExitStack()

    def run(self, line: str, stdin: str = "") -> str:
        """Run one command and record it. Returns its original output."""
        ran = next(self._turns).run([*PATIENT, *shlex.split(line)], stdin)
        parts = (ran.out, ran.error, f"exit {ran.code}")
        said = "\n".join(part.rstrip() for part in parts if part)
        self._record(line, said)
        return ran.out

    def watch(self, line: str) -> Following:
        following = next(self._turns).start(["watch", *shlex.split(line)])
        self._stack.callback(following.close)
        return following

    def seen(self, following: Following, line: str, end: str) -> None:
        self._record(f"watch {line}", "\n".join(following.until(end)))

    def close(self) -> None:
        self._stack.close()

    def _record(self, line: str, said: str) -> None:
        self.transcript += [f"$ etcdctl {anonymous(line)}", *anonymous(said).splitlines(), ""]


def anonymous(text: str) -> str:
    # JSON comes first: a cluster ID with 16 decimal digits looks like a lease ID.
    text = "\n".join(plain_json(line) for line in text.splitlines())
    text = re.sub(r"\b[0-9a-f]{13,16}\b", "LEASE", text)
    return re.sub(r"remaining\(\d+s\)", "remaining(SECONDS)", text)


def plain_json(line: str) -> str:
    """A JSON document without the ids of its cluster, any other line as it is."""
    if not line.startswith(("{", "[")):
        return line
    return json.dumps(without_ids(json.loads(line)), sort_keys=True)


def without_ids(value: Any) -> Any:
    """A document with the ids and terms of its headers set to 0."""
    if isinstance(value, dict):
        return {key: OWN.get(key, without_ids(inner)) for key, inner in value.items()}
    if isinstance(value, list):
        return [without_ids(inner) for inner in value]
    return value


def take_tour(endpoints: Sequence[str]) -> list[str]:
    """Every family of commands once; the lines of the transcript."""
    recording, prefix = Recording(endpoints), "tour"
    try:
        first = revision_of(recording) + 1
        keys(recording, prefix, first)
        transactions(recording, prefix)
        leases(recording, prefix)
        watches(recording, prefix, first)
        compaction(recording, prefix, first)
    finally:
        recording.close()
    return recording.transcript


def revision_of(recording: Recording) -> int:
    return int(json.loads(recording.run("get nothing -w json"))["header"]["revision"])


def keys(recording: Recording, p: str, first: int) -> None:
    """Put, get and del with their options; `first` is the revision of the first put."""
    run = recording.run
    run(f"put {p}/greeting hello")
    run(f"get {p}/greeting")
    run(f"get {p}/greeting -w json")
    run(f"put {p}/greeting hallo --prev-kv")
    run(f"put {p}/lines", stdin="one\ntwo\n")
    run(f"put {p}/empty ''")
    run(f"put {p}/alpha 'with spaces'")
    run(f"get {p}/ --prefix")
    run(f"get {p}/ --prefix --keys-only")
    run(f"get {p}/ --prefix --count-only -w json")
    run(f"get {p}/ --prefix --limit 2 -w json")
    run(f"get {p}/ --prefix --sort-by MODIFY --order DESCEND")
    run(f"get {p}/ --prefix --sort-by VALUE --order ASCEND")
    run(f"get {p}/b {p}/h")
    run(f"get {p}/greeting --from-key --limit 2")
    run(f"get {p}/greeting --rev {first}")
    run(f"get {p}/greeting --consistency s --print-value-only")
    run(f"get {p}/greeting --hex")
    run(f"get {p}/absent")
    run(f"put {p}/greeting --ignore-value --prev-kv")
    run(f"del {p}/absent")
    run(f"del {p}/lines --prev-kv")
    run(f"del {p}/a {p}/f -w json")


def transactions(recording: Recording, p: str) -> None:
    """Both branches and all kinds of comparisons."""
    run = recording.run
    run(f"put {p}/account 100")
    every = "\n".join(
        f'{kind}("{p}/account") {test}'
        for kind, test in (
            ("value", '= "100"'),
            ("version", '= "1"'),
            ("create", '> "0"'),
            ("mod", '!= "0"'),
        )
    )
    then = f"get {p}/account\nput {p}/account 90\nput {p}/log spent\n"
    otherwise = f"get {p}/account\ndel {p}/log\n"
    run("txn", stdin=f"{every}\n\n{then}\n{otherwise}\n")
    run("txn -w json", stdin=f"{every}\n\n{then}\n{otherwise}\n")
    run("txn", stdin=f"\nget {p}/account\n\n\n")
    run(f"get {p}/ --prefix")


def leases(recording: Recording, p: str) -> None:
    """Grant, attach, keep alive, look, list, revoke, and the lock built on all that."""
    run = recording.run
    lease = run("lease grant 300").split()[1]
    run(f"put {p}/leased held --lease {lease}")
    run(f"lease keep-alive --once {lease}")
    run(f"lease timetolive {lease}")
    run(f"lease timetolive {lease} --keys")
    run("lease list")
    run(f"get {p}/leased")
    run(f"lease revoke {lease}")
    run(f"get {p}/leased")
    run(f"lease timetolive {lease}")
    run(f"lease keep-alive --once {lease}")
    run(f"lock {p}/lock echo held")


def watches(recording: Recording, p: str, first: int) -> None:
    lines = [
        f"{p}/ --prefix --rev {first}",
        f"{p}/ --prefix --rev {first} --prev-kv",
        f"{p}/a {p}/m --rev {first}",
    ]
    open_watches = [recording.watch(line) for line in lines]
    recording.run(f"put {p}/greeting soon")
    recording.run(f"del {p}/greeting")
    recording.run(f"put {p}/end {p}-end")
    for line, following in zip(lines, open_watches, strict=True):
        recording.seen(following, line, f"{p}-end")


def compaction(recording: Recording, p: str, first: int) -> None:
    """Reads of kept and of compacted history."""
    run = recording.run
    last = revision_of(recording)
    run(f"compact {last}")
    run(f"get {p}/end --rev {last}")
    run(f"get {p}/ --prefix")
    run(f"watch {p}/ --prefix --rev {first}")
    run(f"put {p}/after compaction")
    run(f"compact --physical {last + 1}")
    run("alarm list")
