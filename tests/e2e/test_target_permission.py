"""A drill does nothing to a target that its plan has not shown."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from conclave.cluster.client.permission import LOCK_KEY, Permission
from conclave.cluster.engine.target_access import DrillLock, TargetAccess
from conclave.tools.cli.framework.exit import Exit
from tests.support.staging import Staging, missing_rights, wait
from tests.support.target_drill import (
    DEADLINE_S,
    THEIRS,
    Operator,
    keys_of,
    unharmed,
)

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(bool(missing_rights()), reason=missing_rights() or "-"),
]

DOORS = """
import subprocess, sys
from conclave.cluster.model.errors import ClusterError

kv, name, theirs = cluster.kv, cluster.client.name, "registry/pods/default/shop"
doors = {
    "clear": cluster.clear,
    "reset": cluster.reset,
    "clear by another object": Cluster(name).clear,
    "compact": cluster.compact,
    "compact by another object": Cluster(name).compact,
    "restore": lambda: cluster.restore("any"),
    "put": lambda: kv.put(theirs, "mine"),
    "update": lambda: kv.update({"drill/.conclave/own/a": "1", theirs: "mine"}),
    "delete": lambda: kv.delete(prefix="drill/"),
    "txn": lambda: kv.txn(delete=[theirs]),
    "revoke": lambda: kv.revoke(LEASE),
    "service": lambda: cluster.service("job", "true"),
    "kill": cluster.followers[0].kill,
    "kill by another object": Cluster(name).followers[0].kill,
    "partition": lambda: cluster.partition("leader"),
    "bridge": lambda: cluster.partition(shape="bridge"),
    "transfer": cluster.transfer,
    "defrag": cluster.leader.defrag,
}
for door, act in doors.items():
    try:
        act()
    except ClusterError as error:
        assert error.code in ("unsafe", "bad-request"), (door, error)
    else:
        raise AssertionError(f"{door} is open")
for words in ("kv del --prefix registry/", "bench put --total 1"):
    command = [sys.executable, "-m", "conclave.tools.cli", *words.split(), "-c", name]
    assert "target" in subprocess.run(command, capture_output=True, text=True).stderr, words

kv.put("drill/.conclave/own/kept", "1", lease=kv.grant(3_600))
kv.revoke(kv.grant(60))
cluster.followers[0].pause().resume()
"""


@pytest.fixture(scope="module")
def staging(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staging]:
    with Staging(tmp_path_factory.mktemp("staging") / "etcd") as made:
        yield made


@pytest.fixture
def operator(staging: Staging, tmp_path: Path) -> Iterator[Operator]:
    with unharmed(staging, tmp_path) as made:
        yield made


def test_python_drill_gets_through_no_door(operator: Operator, staging: Staging) -> None:
    (lease,) = (lease for key, _, _, lease in keys_of(staging) if key == THEIRS[1])

    ended = operator.run(operator.script(DOORS.replace("LEASE", str(lease)), faults=["pause"]))

    assert ended.code == Exit.DONE, ended.reasons
    assert ended.faults == ["pause"]


def test_refusal_aborts_a_python_drill(operator: Operator) -> None:
    ended = operator.run(operator.script("cluster.clear()"))

    assert ended.code == Exit.ABORTED
    assert ended.reasons.startswith("deleting all keys is not allowed on a target")


def test_plan_shows_all_that_may_happen(operator: Operator) -> None:
    always = [{"defrag": "b"}, "compact", {"exec": "./tidy-up"}]

    refused = operator.ask(operator.script("pass", always=always))
    asked = operator.ask(operator.script("pass", always=always), None, "--allow-compaction")

    assert (refused.returncode, "always[1] compact" in refused.stderr) == (Exit.USAGE, True)
    assert (asked.returncode, "--yes is required" in asked.stderr) == (Exit.USAGE, True)
    for text in (
        "may use all faults that the target file allows: kill (a, b, c)",
        "defrag b (b)",
        "runs your program, which can write any key: ./tidy-up",
        "the history of all keys may be compacted",
        "keys of others below drill/ stay untouched: drill/rig-7/depth",
        "of history each second",
    ):
        assert text in asked.stderr
    assert "del --prefix" not in asked.stderr


def test_quorum_stays_without_a_flag(operator: Operator, staging: Staging) -> None:
    leader = staging.leader()
    one, other = (name for name in staging.names if name != leader)

    ended = operator.run(operator.drill({"pause": one}, {"kill": other}))
    refused = operator.run(operator.drill({"kill": "majority"}))

    assert (ended.code, "1 of 3 members would be left" in ended.reasons) == (Exit.ABORTED, True)
    assert (refused.code, "lose its quorum" in refused.reasons) == (Exit.USAGE, True)


def test_second_drill_is_refused_after_its_question(operator: Operator, staging: Staging) -> None:
    go_on = operator.home.directory / "go-on"
    path = operator.drill({"exec": f"until [ -e {go_on} ]; do sleep 0.1; done"})
    keyboard, terminal = os.openpty()
    waiting = subprocess.Popen(
        operator.command(path),
        env=operator.home.environment,
        stdin=terminal,
        stderr=subprocess.PIPE,
    )
    assert waiting.stderr
    assert any(b"of history each second" in line for line in waiting.stderr)
    first = operator.begin(path)
    wait(lambda: LOCK_KEY in [key for key, *_ in keys_of(staging)], "the first did not begin")

    os.write(keyboard, b"y\n")
    said = waiting.communicate(timeout=DEADLINE_S)[1]

    go_on.touch()
    report = json.loads(first.communicate(timeout=DEADLINE_S)[0])
    os.close(keyboard)
    os.close(terminal)
    assert (waiting.returncode, b"another drill runs there" in said) == (Exit.DEGRADED, True)
    assert report["outcome"] == "passed", report["reasons"]


def test_one_of_several_drills_gets_the_lock(operator: Operator, staging: Staging) -> None:
    locks = [
        DrillLock(TargetAccess([each], None, None), Permission(), "drill")
        for each in staging.endpoints
    ]

    with ThreadPoolExecutor() as pool:
        errors = [each.exception() for each in [pool.submit(lock.take) for lock in locks]]

    locks[errors.index(None)].release()
    assert sorted(type(error).__name__ for error in errors) == ["NoneType", "Unsafe", "Unsafe"]
