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
from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from tests.support.etcdctl import BINARY
from tests.support.home import at_home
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
import json, subprocess, sys
from base64 import b64encode
from http.client import HTTPConnection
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
    "trap": lambda: cluster.client.trap_set("job", "put", "lost"),
}
for door, act in doors.items():
    try:
        act()
    except ClusterError as error:
        assert error.code in ("unsafe", "bad-request"), (door, error)
    else:
        raise AssertionError(f"{door} is open")

def conclave(words):
    command = [sys.executable, "-m", "conclave.tools.cli", *words.split()]
    return subprocess.run(command, capture_output=True, text=True, timeout=120).stderr

for words, said in {
    f"kv del --prefix registry/ -c {name}": "does not belong to the drill",
    f"bench put --total 1 -c {name}": "not allowed on a target",
    f"mirror {name} {name} --prefix registry/ --dest-prefix copy/": "does not belong to the drill",
    f"drill run leader-pause -c {name}": "another drill is running",
    "pause leader": "'default' is not running",
}.items():
    assert said in conclave(words), words

page, _, token = cluster.client.call("dashboard", port=0)["url"].partition("/#token=")
def post(path, document, key=""):
    http = HTTPConnection(page.removeprefix("http://"))
    http.request("POST", path, json.dumps(document), {"authorization": f"Bearer {key}"})
    return json.load(http.getresponse())

key, pair = post("/session", {"token": token})["key"], {"key": b64encode(theirs.encode()).decode()}
assert post("/v3/kv/range", pair, key)["count"] == "1"
write = {"success": [{"request_put": pair}]}
assert "cannot modify keys on a target" in str(post("/v3/kv/txn", write, key))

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


@pytest.mark.long
def test_refusal_aborts_a_python_drill(operator: Operator) -> None:
    ended = operator.run(operator.script("cluster.clear()"))

    assert ended.code == Exit.ABORTED
    assert ended.reasons.startswith("mine.py:5: deleting all keys is not allowed on a target")


@pytest.mark.parametrize("step", ["exec", "expect"])
def test_programs_get_through_no_door(operator: Operator, step: str) -> None:
    """The drill is aborted, although its command hides the refusals."""
    words = "del --prefix ''", "put registry/new 1", "compact 2", "defrag --cluster"
    command = "; ".join(f"{BINARY} {each} && exit 1" for each in words)
    service = {"run": f"{BINARY} put /shop/a 1 && {BINARY} del /shop/a && touch ran; sleep 600"}
    service |= {"directory": str(operator.home.directory), "ready": {"command": "test -e ran"}}
    service["ready"] |= {"timeout": "2m"}
    path = operator.drill({step: f"{command}; true"}, services={"shop": service})

    ended = operator.run(path, None, "--allow-writes=/shop/")

    assert ended.code == Exit.ABORTED
    assert ended.reasons.startswith("a request from your program was refused: the key range")


@pytest.mark.long
def test_flag_allows_a_compaction(staging: Staging, tmp_path: Path) -> None:
    with staging.client() as client, at_home(tmp_path) as home:
        old = client.put(rpc.PutRequest(key=THEIRS[0], value=b"old")).header.revision
        operator, before = Operator(home, staging), keys_of(staging)

        ended = operator.run(operator.drill("compact"), None, "--allow-compaction")

    assert (ended.code, keys_of(staging)) == (Exit.DONE, before), ended.reasons
    with pytest.raises(CallFailed, match="has been compacted"):
        keys_of(staging, old)


@pytest.mark.long
def test_plan_shows_all_that_may_happen(operator: Operator) -> None:
    always = [{"defrag": "b"}, "compact", {"exec": "./tidy-up"}, {"expect": "./is-tidy"}]

    refused = operator.ask(operator.script("pass", always=always))
    flags = "--allow-compaction", "--allow-writes=/shop/"
    asked = operator.ask(operator.script("pass", always=always), None, *flags)

    assert (refused.returncode, "always[1] compact" in refused.stderr) == (Exit.USAGE, True)
    assert (asked.returncode, "--yes is required" in asked.stderr) == (Exit.USAGE, True)
    for text in (
        "may use all faults that the target file allows: kill (a, b, c)",
        "defrag b (b)",
        "runs your program: ./tidy-up",
        "runs your program: ./is-tidy",
        "they may also change and delete all keys under '/shop/'",
        "a program that connects directly to a member can write any key",
        "the history of all keys may be compacted",
        "other clients' keys under drill/ are not touched: drill/rig-7/depth",
        "of history per second",
    ):
        assert text in asked.stderr
    assert "del --prefix" not in asked.stderr


def test_quorum_stays_without_a_flag(operator: Operator, staging: Staging) -> None:
    leader = staging.leader()
    one, other = (name for name in staging.names if name != leader)
    at_once = {"parallel": [{"pause": one}, {"pause": other}]}

    endings = [
        operator.run(operator.drill(*steps))
        for steps in ([{"pause": one}, {"kill": other}], [at_once])
    ]
    refused = operator.run(operator.drill({"kill": "majority"}))

    for ended in endings:
        assert (ended.code, "1 of 3 members would remain" in ended.reasons) == (Exit.ABORTED, True)
    assert (refused.code, "lose quorum" in refused.reasons) == (Exit.USAGE, True)


@pytest.mark.long
def test_second_drill_is_refused_after_its_question(operator: Operator, staging: Staging) -> None:
    go_on = operator.home.directory / "go-on"
    path = operator.drill({"exec": f"until [ -e {go_on} ]; do sleep 0.1; done"}, {"defrag": "b"})
    keyboard, terminal = os.openpty()
    waiting = subprocess.Popen(
        operator.command(path),
        env=operator.home.environment,
        stdin=terminal,
        stderr=subprocess.PIPE,
    )
    assert waiting.stderr
    assert any(b"of history per second" in line for line in waiting.stderr)
    first = operator.begin(path)
    wait(lambda: LOCK_KEY in [key for key, *_ in keys_of(staging)], "the first did not begin")

    os.write(keyboard, b"y\n")
    said = waiting.communicate(timeout=DEADLINE_S)[1]

    go_on.touch()
    report = json.loads(first.communicate(timeout=DEADLINE_S)[0])
    os.close(keyboard)
    os.close(terminal)
    assert (waiting.returncode, b"another drill is running on this target" in said) == (
        Exit.DEGRADED,
        True,
    )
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
