"""Commands of a target file that fail. The report names them, and says what is left to do."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.etcdctl import BINARY
from tests.support.staging import ACTIONS, Staging, missing_rights
from tests.support.target_drill import (
    Operator,
    unharmed,
)

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(bool(missing_rights()), reason=missing_rights() or "-"),
]


@pytest.fixture(scope="module")
def staging(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staging]:
    with Staging(tmp_path_factory.mktemp("staging") / "etcd") as made:
        yield made


@pytest.fixture
def operator(staging: Staging, tmp_path: Path) -> Iterator[Operator]:
    with unharmed(staging, tmp_path) as made:
        yield made


@pytest.mark.long
def test_failed_command_is_named_with_its_output(operator: Operator) -> None:
    target = operator.every_member("kill", "echo no permission; exit 4")

    ended = operator.run(operator.drill({"kill": "leader"}), target)

    assert ended.code == Exit.ABORTED
    assert ended.report["reasons"][0].endswith("no permission")


@pytest.mark.first_in_ci
@pytest.mark.parametrize(
    ("start", "reason"),
    [
        ("[ -e {service}.fixed ] || {{ echo disk is full; exit 1; }}", "disk is full"),
        ("[ -e {service}.fixed ] || exit 0", "is still not running after 1 s"),
    ],
    ids=["start fails", "start has no effect"],
)
@pytest.mark.long
def test_member_that_does_not_return_is_reported_with_its_repair(
    operator: Operator, staging: Staging, start: str, reason: str
) -> None:
    name = next(name for name in staging.names if name != staging.leader())
    target = operator.every_member("start", start + "; {service} start", start_timeout="1s")

    ended = operator.run(operator.drill({"kill": name}, "start"), target, "--repeat", "2")

    state, checks = ended.report["target"], {each["name"]: each for each in ended.report["checks"]}
    assert ended.code == Exit.ABORTED
    assert reason in ended.report["reasons"][0]
    assert (
        f"the target was not restored to its initial state: {name} is unavailable" in ended.reasons
    )
    assert ended.report["failovers"][0]["recover_ms"] is None
    assert checks["agreement"]["result"] == "unchecked"
    staging.end_logins()
    fixed = Path(f"{staging.service(name)}.fixed")
    fixed.touch()
    subprocess.run(state["repairs"][0], shell=True, check=True)
    fixed.unlink()
    staging.await_service()


@pytest.mark.long
def test_command_without_effect_aborts_the_drill(operator: Operator) -> None:
    path = operator.drill({"pause": "b"}, {"sleep": "4m"})

    ended = operator.run(path, operator.every_member("pause", "true"))

    assert ended.code == Exit.ABORTED
    assert "b still responds after its 'pause' command" in ended.report["reasons"][0]


@pytest.mark.long
def test_hanging_command_is_named_and_undone(operator: Operator, staging: Staging) -> None:
    target = operator.every_member("kill", "{service} kill; sleep 1000")

    ended = operator.run(operator.drill({"kill": "any-follower"}), target)

    assert ended.code == Exit.ABORTED
    assert "timed out after" in ended.reasons


@pytest.mark.long
def test_leader_that_moves_before_it_is_killed_is_noticed(
    operator: Operator, staging: Staging
) -> None:
    leader = staging.leader()
    other = next(name for name in staging.names if name != leader)
    with staging.client(other) as client:
        there = client.status().header.member_id
    etcdctl = f"{BINARY} --endpoints={staging.endpoint(leader)}"
    move = f"{etcdctl} move-leader {there:x}; sleep 3; {{service}} kill"

    ended = operator.run(operator.drill({"kill": "leader"}), operator.every_member("kill", move))

    assert ended.code == Exit.ABORTED
    assert f"{leader} was no longer the leader" in ended.reasons


@pytest.mark.long
def test_check_finds_each_program_also_behind_sudo(operator: Operator, staging: Staging) -> None:
    inner = {action: f"sudo -n {staging.service('c')} {action}" for action in ACTIONS}
    target = staging.target(
        {
            "a": {"resume": "cd / && true; kill-typo -CONT 1"},
            "b": {"cut": "no-such-program"},
            "c": {**inner, "sudo": False, "start": "sudo -n /opt/etcd/strat"},
        }
    )
    before = {name: staging.pid(name) for name in staging.names}

    checked = operator.home("target", "check", str(target), "--json")
    refused = operator.run(operator.drill({"kill": "c"}), target)

    found = json.loads(checked.stdout)
    drills = {row["name"]: row["objection"] for row in found["drills"]}
    assert checked.returncode == Exit.FAILED
    assert found["troubles"] == [
        "a: resume: kill-typo is missing",
        "b: cut: no-such-program is missing",
        "c: start: sudo: /opt/etcd/strat: command not found",
    ]
    assert found["members"][2]["actions"] == ["pause", "resume", "cut", "restore"]
    assert drills["leader-transfer-under-load"] == ""
    assert "no command 'cut'" in drills["minority-partition"]
    assert (refused.code, "/opt/etcd/strat" in refused.reasons) == (Exit.USAGE, True)
    assert {name: staging.pid(name) for name in staging.names} == before


def test_refused_login_is_named_before_anything_begins(
    operator: Operator, staging: Staging
) -> None:
    target = staging.target({"a": {"via": staging.via("a").replace("ssh ", "ssh -l stranger ", 1)}})

    ended = operator.run(operator.drill({"kill": "b"}), target)

    assert ended.code == Exit.DEGRADED
    assert "a: check: no response via ssh -l stranger" in ended.reasons
    assert "Permission denied" in ended.reasons


def test_nothing_begins_on_a_sick_cluster(operator: Operator, staging: Staging) -> None:
    name = next(name for name in staging.names if name != staging.leader())
    staging.run(name, "stop")

    ended = operator.run(operator.drill({"kill": "leader"}))

    staging.run(name, "start")
    staging.await_service()
    assert (ended.code, f"{name} is unavailable at" in ended.reasons) == (Exit.DEGRADED, True)
