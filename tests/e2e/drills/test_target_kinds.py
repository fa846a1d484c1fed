"""Targets with certificates, users, a learner, or little room below their quota."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from tests.support.etcdctl import BINARY
from tests.support.staging import CLIENT_FILES, Staging, missing_rights, wait
from tests.support.target_drill import (
    DEADLINE_S,
    Operator,
    unharmed,
)

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(bool(missing_rights()), reason=missing_rights() or "-"),
]

QUOTA_BYTES = 4_000_000


def test_members_with_certificates_are_broken_like_others(tmp_path: Path) -> None:
    files = dict(zip(("cacert", "cert", "key"), map("tls/{}".format, CLIENT_FILES), strict=True))
    with Staging(tmp_path / "etcd", tls=True) as staging, unharmed(staging, tmp_path) as operator:
        path = operator.drill("transfer", {"kill": "any-follower"}, "start", {"defrag": "leader"})

        ended = operator.run(path, staging.target(tls=files))

        assert ended.code == Exit.DONE, ended.reasons
        assert ended.faults == ["transfer", "kill", "defrag"]


@pytest.mark.long
def test_user_without_root_drills_a_cluster_with_a_learner(tmp_path: Path) -> None:
    """A restarted member has forgotten all tokens. Only root gets hashes."""
    with Staging(tmp_path / "etcd", 4, learner=True) as staging:
        for words in (
            "user add root:secret",
            "user grant-role root root",
            "user add driller:hidden-word",
            "role add drills",
            "role grant-permission drills --prefix readwrite drill/",
            "user grant-role driller drills",
            "auth enable",
        ):
            command = [BINARY, f"--endpoints={staging.endpoint('a')}", *words.split()]
            subprocess.run(command, check=True, capture_output=True)
        staging.login = "root", "secret"
        with unharmed(staging, tmp_path) as operator:
            operator.home.environment["ETCD_PASSWORD"] = "hidden-word"
            target = staging.target(user="driller", password="${ETCD_PASSWORD}")
            steps = {"kill": {"nodes": "!leader", "rolling": True}}, {"kill": "leader"}

            ended = operator.run(operator.drill(*steps, {"wait": "new leader"}, "start"), target)

            checks = {each["name"]: each for each in ended.report.get("checks", ())}
            assert ended.code == Exit.DONE, ended.reasons
            assert ended.report["target"]["members"][3] == {"name": "d", "role": "learner"}
            assert checks["agreement"]["result"] == "unchecked"
            assert "permission denied" in checks["agreement"]["note"]
            assert "hidden-word" not in json.dumps(ended.report)


@pytest.fixture
def small(tmp_path: Path) -> Iterator[Staging]:
    folder = tmp_path / "etcd"
    flags = [f"--quota-backend-bytes={QUOTA_BYTES}", f"--max-request-bytes={2 * QUOTA_BYTES}"]
    with Staging(folder, 1, flags=flags) as made:
        yield made


@pytest.fixture
def operator(small: Staging, tmp_path: Path) -> Iterator[Operator]:
    with unharmed(small, tmp_path) as made:
        yield made


def test_load_without_room_is_refused(operator: Operator) -> None:
    ended = operator.run(operator.drill({"sleep": "1s"}, workload={"rate": "400/s"}))

    assert (ended.code, "below its quota" in ended.reasons) == (Exit.DEGRADED, True)


@pytest.mark.long
def test_drill_ends_when_half_of_the_room_is_used(operator: Operator) -> None:
    body = """
import time
for number in range(100):
    cluster.kv.put("drill/.conclave/own/big", bytes(200_000))
    time.sleep(0.15)
"""

    ended = operator.run(operator.script(body))

    assert ended.code == Exit.ABORTED
    assert (
        ended.reasons
        == "the database of a has used half of the space that was left under its quota"
    )


@pytest.mark.long
def test_alarm_ends_a_drill_and_is_named(operator: Operator, small: Staging) -> None:
    """A write of another client does not fit into the database."""
    begun = operator.home.directory / "begun"
    process = operator.begin(operator.drill({"exec": f"touch {begun}"}, {"sleep": "10m"}))
    wait(begun.exists, "the drill did not begin")

    with small.client() as client:
        with pytest.raises(CallFailed, match="space exceeded"):
            client.put(rpc.PutRequest(key=b"large", value=bytes(QUOTA_BYTES)))
        report = json.loads(process.communicate(timeout=DEADLINE_S)[0])
        for alarm in client.alarms():
            client.disarm(alarm)

    state = report["target"]
    assert (report["outcome"], report["reasons"][0]) == ("aborted", "a reports the alarm NOSPACE")
    assert (state["alarms"], state["keys_left"]) == (["NOSPACE"], 0)
    assert state["repairs"][-1].endswith("alarm disarm")
