"""A full store, and its recovery as described in etcd's manual."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.proto import rpc
from tests.e2e.conftest import ENGINES
from tests.support.etcd_cluster import EtcdCluster
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import LiveCluster

pytestmark = pytest.mark.e2e

QUOTA = 8 << 20
VALUE = "v" * (512 << 10)
PUTS_MAX = 100
"""Far more than the quota allows."""
SMALL_TXNS_MAX = 1_000
"""Between two measurements, a member counts only the requests' bytes. About 100 of these fit."""


def fill(ctl: Etcdctl) -> int:
    """Overwrite one key until a put is refused. Returns the number of successful puts."""
    for number in range(PUTS_MAX):
        if ctl.run(["put", "big"], VALUE).code:
            return number
    raise AssertionError("it is never full")


def way_out(ctl: Etcdctl) -> list[str]:
    """The output of all commands from the first refusal to the first successful write."""
    lines: list[str] = []

    def say(*arguments: str, stdin: str = "") -> str:
        ran = ctl.run(arguments, stdin)
        lines.append(masked(f"$ {' '.join(arguments)} → {ran.code} {ran.out}{ran.error}"))
        return ran.out

    say("alarm", "list")
    say("put", "small", "v")
    say("lease", "grant", "60")
    say("txn", stdin="\n\nput small v\n\n\n")
    say("get", "small")
    say("del", "small")
    say("endpoint", "health")
    (row,) = status_of(ctl)
    lines += [masked(error).strip() for error in row["errors"]]
    say("compact", str(row["header"]["revision"]), "--physical")
    say("defrag")
    say("put", "small", "v")
    say("alarm", "disarm")
    say("alarm", "list")
    say("put", "small", "v")
    say("get", "small")
    return lines


def status_of(ctl: Etcdctl) -> list[dict[str, Any]]:
    return [row["Status"] for row in json.loads(ctl.done("endpoint", "status", "-w", "json"))]


def masked(text: str) -> str:
    text = re.sub(r"memberID:\d+", "memberID:ID", text)
    text = re.sub(r"127\.0\.0\.1:\d+", "ENDPOINT", text)
    text = re.sub(r"compact \d+", "compact N", text)
    text = re.sub(r"(took|revision)[ =:]+[0-9.]+(ms|s|µs)?", r"\1 N", text)
    return re.sub(r"\s+", " ", text)


def test_full_store_reads_as_on_etcd(fresh: Callable[..., LiveCluster], tmp_path: Path) -> None:
    flags = [f"--quota-backend-bytes={QUOTA}", "--unsafe-no-fsync"]
    with EtcdCluster(tmp_path / "etcd", 1, flags) as etcd:
        judge = Etcdctl(etcd.endpoints)
        fill(judge)
        expected = way_out(judge)
    cluster = fresh(1, "--quota-backend-bytes", "8MiB")
    ctl = Etcdctl(cluster.endpoints)

    filled = fill(ctl)
    before = status_of(ctl)[0]
    unhealthy = health(cluster.endpoints[0])
    cluster.await_true(lambda: bool(cluster.node("n1")["faults"]), "the alarm in the status")
    faults = cluster.node("n1")["faults"]
    reasons = [reason["text"] for reason in cluster.client.health()["reasons"]]
    found = way_out(ctl)
    after = status_of(ctl)[0]

    assert found == expected
    assert 8 <= filled <= 20
    assert unhealthy == (503, {"health": "false", "reason": "ALARM NOSPACE"})
    assert faults == ["alarm", "nospace"]
    assert "the NOSPACE alarm is active" in reasons
    cluster.await_true(lambda: cluster.node("n1")["faults"] == [], "no alarm in the status")
    assert health(cluster.endpoints[0]) == (200, {"health": "true", "reason": ""})
    assert before["dbSize"] > QUOTA / 2 > 2 << 20 > after["dbSize"] >= after["dbSizeInUse"]


def test_size_in_use_of_a_single_node_falls_with_a_compaction_and_grows_with_writes(
    fresh: Callable[..., LiveCluster],
) -> None:
    cluster = fresh(1)

    def overwrite(client: EtcdClient) -> int:
        for _ in range(40):
            response = client.put(rpc.PutRequest(key=b"k", value=os.urandom(100_000)))
        return int(response.header.revision)

    with EtcdClient(cluster.endpoints, timeout_s=30) as client:
        client.compact(overwrite(client), physical=True)

        cluster.await_true(lambda: client.status().dbSizeInUse < 300_000, "a small size in use")
        assert client.status().dbSizeInUse >= 100_000
        overwrite(client)
        cluster.await_true(lambda: client.status().dbSizeInUse > 3_000_000, "a large size in use")


def health(endpoint: str) -> tuple[int, dict[str, str]]:
    try:
        with urlopen(f"http://{endpoint}/health") as answer:
            return answer.status, json.load(answer)
    except HTTPError as refused:
        return refused.code, json.load(refused)


@pytest.mark.first_in_ci
@pytest.mark.parametrize("engine", ENGINES)
def test_commands_name_the_alarm_and_their_hint_leads_out(
    fresh: Callable[..., LiveCluster], engine: str
) -> None:
    cluster = fresh(1, "--engine", engine, "--quota-backend-bytes", "4MiB")
    home, chosen = cluster.home, ("-c", cluster.name)
    with EtcdClient(cluster.endpoints) as client, suppress(CallFailed):
        for _ in range(1_000):
            client.put(rpc.PutRequest(key=b"k", value=os.urandom(200_000)))
    cluster.client.down()

    up = home("up", *chosen, "--quota-backend-bytes", "2MiB")
    outputs = [
        up.stderr,
        home("health", *chosen).stdout,
        home("kv", "put", "a", "1", *chosen).stderr,
    ]

    assert "first write committed" not in up.stderr
    assert all("NOSPACE" in text for text in outputs), outputs
    assert home.done("alarm", "list", *chosen) == "NOSPACE on n1\n"
    assert "still exceeds the quota" in home("alarm", "disarm", *chosen).stderr
    assert "does not exist yet" in home("compact", "99999", *chosen).stderr
    (hint,) = {re.findall(r"try: (.*)", text)[0] for text in outputs}
    assert hint.startswith(f"conclave repair -c {cluster.name}  #")
    home.done("add", "--learner", *chosen)  # it refuses to defragment
    # The learner measures its new store within a second, and may then raise an alarm of its own.
    cluster.client.wait("ready", for_ms=1_500)
    followed = home.shell(hint.replace("repair", "repair --yes"))
    assert followed.returncode == 0, followed.stderr
    assert "alarm" not in [each["code"] for each in cluster.client.health()["reasons"]]
    home.done("kv", "put", "a", "1", *chosen)
    assert home.document("kv", "get", "k", *chosen)["count"] == 1


def test_hint_ends_nospace_after_all_small_keys_are_deleted(fresh) -> None:
    """Their tombstones are about as large as they were, and no later revision lets them go."""
    cluster = fresh(1, "--quota-backend-bytes", "1MiB")
    ctl = Etcdctl(cluster.endpoints)
    with EtcdClient(cluster.endpoints) as client, suppress(CallFailed):
        for _ in range(SMALL_TXNS_MAX):
            puts = [rpc.PutRequest(key=os.urandom(70), value=b"1") for _ in range(128)]
            client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))
    assert "NOSPACE" in ctl.done("alarm", "list")

    ctl.done("del", "", "--from-key")
    ctl.done("compact", str(status_of(ctl)[0]["header"]["revision"]), "--physical")
    ctl.done("defrag")
    ctl.done("alarm", "disarm")

    assert status_of(ctl)[0]["dbSize"] < 100_000
    assert not ctl.run(["put", "big"], VALUE).code
