"""Scripts observe and maintain three real etcds with TLS, each on a machine of its own."""

import json
import os
import signal
import time

import pytest

from conclave import Cluster, DrillCluster
from conclave.cluster.model.errors import BadRequest
from tests.support.connected import (
    MAINTAIN,
    NEEDS_HOSTS,
    TLS,
    await_health,
    followers_of,
    operator_of,
    position_of,
    reasons_of,
    requests_at,
)
from tests.support.staging import Staging, runs, wait

pytestmark = [pytest.mark.e2e, NEEDS_HOSTS]


@pytest.fixture(scope="module")
def staging(tmp_path_factory):
    with Staging(tmp_path_factory.mktemp("staging") / "etcd", tls=True) as made:
        yield made


@pytest.fixture
def home(staging, tmp_path):
    with operator_of(staging, tmp_path) as made:
        yield made


def connect(home, staging, name="a"):
    home.done("connect", "prod", "--endpoints", staging.endpoint(name))
    await_health(home, "healthy")


def connect_for_maintenance(home, staging, changes=None):
    file = staging.target(changes, tls=TLS)
    home.done("connect", "prod", "--target", str(file), "--allow-maintenance")
    await_health(home, "healthy")


def test_observation_writes_nothing_and_sends_few_requests(home, staging):
    before = position_of(staging)
    connect(home, staging)
    began, sent = time.monotonic(), requests_at(staging, "b")

    cluster = Cluster("prod").wait("healthy")
    assert cluster.leadership()["endpoint"] == staging.endpoint(staging.leader())
    assert cluster.history()[-1]["leader"] == staging.leader()
    assert cluster.env()["ETCDCTL_ENDPOINTS"] == ",".join(staging.endpoints)
    assert 'conclave_node_up{node="c"} 1.0' in cluster.metrics()
    load = DrillCluster("prod").load
    for refused in (cluster.compact, cluster.clear, cluster.disarm, cluster.leader.kill, load):
        with pytest.raises(BadRequest, match="is not allowed"):
            refused()
    for write in (lambda: cluster.kv.put("k", "v"), lambda: cluster.kv.delete(prefix="")):
        with pytest.raises(BadRequest, match="is not allowed"):
            write()
    for line in ("kv put k v", "kv del / --prefix"):
        assert "--allow-maintenance" in home(*line.split()).stderr
    assert "--allow-maintenance" in home.document("recover", "--yes")["hint"]
    del home.environment["CONCLAVE_CLUSTER"]
    assert home("kv", "put", "k", "v").returncode == 3
    cluster.wait("ready", for_=2)

    assert requests_at(staging, "b") - sent <= 5 * (time.monotonic() - began)
    assert "the etcd is unchanged" in home.done("rm", "prod", "--yes")
    assert position_of(staging) == before
    assert not [*home.directory.glob("data/conclave/*")]


def test_killed_member_is_down_also_for_a_new_supervisor_and_a_single_look(home, staging):
    lost, other = followers_of(staging)
    connect(home, staging, lost)
    supervisor = home.client("prod").ping()["pid"]

    staging.run(lost, "kill")
    os.kill(supervisor, signal.SIGKILL)
    wait(lambda: not runs(supervisor), "the supervisor still runs")
    home.done("up")

    assert await_health(home, "degraded", f"{lost} down")["may_fail"] == 0
    looked = home("health", "--json", "--endpoints", staging.endpoint(other))
    assert (looked.returncode, reasons_of(json.loads(looked.stdout))) == (5, {f"{lost} down"})


def test_guides_script_runs_unchanged(home, staging):
    connect_for_maintenance(home, staging)
    pids, leader = {*map(staging.pid, staging.names)}, staging.leader()

    script = home.start_shell(f"HEARTBEAT_MAX=1s sh {MAINTAIN} {home.directory}")
    out, err = script.communicate(timeout=300)

    assert script.returncode == 0, out + err
    assert "is intact" in out
    assert pids.isdisjoint(map(staging.pid, staging.names))
    events = [e for e in Cluster("prod").events() if e["type"] in ("node.stopping", "node.serving")]
    stops = [place for place, each in enumerate(events) if each["type"] == "node.stopping"]
    assert [events[place + 1]["type"] for place in stops] == ["node.serving"] * 3
    assert events[stops[-1]]["node"] == leader


@pytest.mark.long
@pytest.mark.parametrize("role", ["follower", "leader"])
@pytest.mark.parametrize(
    ("fault", "undo", "code"),
    [("kill", "start", "down"), ("pause", "resume", "silent"), ("cut", "restore", "out-of-touch")],
)
def test_health_names_the_member_with_a_fault(home, staging, role, fault, undo, code):
    connect(home, staging)
    name = staging.leader() if role == "leader" else followers_of(staging)[0]

    staging.run(name, fault)

    assert home.client("prod").health()["state"] != "healthy"
    await_health(home, "degraded", f"{name} {code}")
    looked = home.document("health", "--endpoints", ",".join(staging.endpoints))
    assert (looked["state"], reasons_of(looked)) == ("degraded", {f"{name} {code}"})
    assert home.document("leader")["name"] != name
    gaps_ms = [each["gap_ms"] for each in Cluster("prod").history()[1:]]
    assert sum(gaps_ms) > 300 if role == "leader" else gaps_ms == []
    home.done("kv", "get", "key")
    staging.run(name, undo)
    home.done("wait", "healthy")


@pytest.mark.long
def test_lost_quorum_is_unavailable(home, staging):
    connect_for_maintenance(home, staging)

    for name in "ab":
        staging.run(name, "kill")

    await_health(home, "unavailable", "a down", "b down", "c out-of-touch", "cluster no-leader")
    for command in ("status", "health", "leader"):
        assert home(command).returncode == 6
        assert home(command, "--endpoints", staging.endpoint("c")).returncode == 6
    assert [home(command).returncode for command in ("compact", "transfer")] == [6, 6]
    home.done("restart", "down", "--rolling")
    await_health(home, "healthy")


@pytest.mark.long
def test_members_that_only_the_supervisor_cannot_reach_are_not_down(home, staging):
    connect_for_maintenance(home, staging)
    leader, (first, second) = staging.leader(), followers_of(staging)

    with staging.blocked(first):
        health = home.document("health")
        assert health["state"] == "healthy"
        assert health["not_seen"][0].startswith(f"{first} itself")
        assert "requires a response" in home.document("restart", "all", "--rolling")["message"]
        with staging.blocked(leader):
            assert sum(" itself " in e for e in await_health(home, "healthy")["not_seen"]) == 2
            assert home.document("leader")["name"] == leader
            with staging.blocked(second):
                await_health(
                    home, "unavailable", *(f"{n} unreachable" for n in (*"abc", "cluster"))
                )
                assert Cluster("prod").status()["leader"] is None

    await_health(home, "healthy")
    events = {each["type"] for each in Cluster("prod").events()}
    assert not {"node.exited", "quorum.lost", "leader.lost"} & events


@pytest.mark.long
def test_cut_between_followers_lowers_the_tolerance(home, staging):
    connect(home, staging)

    with staging.blocked(*followers_of(staging)):
        assert await_health(home, "degraded", "cluster cut")["may_fail"] == 0

    await_health(home, "healthy")


@pytest.mark.long
@pytest.mark.parametrize("command", [["defrag"], ["restart", "--rolling"]])
def test_maintenance_is_refused_if_the_quorum_needs_the_member(home, staging, command):
    connect_for_maintenance(home, staging)
    cut, needed = followers_of(staging)
    pid = staging.pid(needed)

    staging.run(cut, "cut")
    refused = home(*command, needed)

    assert (refused.returncode, "quorum would be lost" in refused.stderr) == (6, True)
    assert runs(pid)


@pytest.mark.long
def test_restart_ends_if_a_command_hits_another_member(home, staging):
    first, second = followers_of(staging)
    wrong = {action: f"{staging.service(second)} {action}" for action in ("check", "stop", "start")}
    connect_for_maintenance(home, staging, {first: {**wrong, "via": staging.via(second)}})
    leader = staging.pid(staging.leader())

    failed = home("restart", "all", "--rolling")

    assert f"still responds after its 'stop' command, but {second} went down" in failed.stderr
    assert runs(leader)
    await_health(home, "healthy")
    staging.run(first, "kill")
    assert "finds a process that is running" in home("restart", first, "--rolling").stderr


@pytest.mark.long
def test_member_starts_again_if_the_supervisor_dies_during_its_restart(home, staging):
    name = followers_of(staging)[0]
    connect_for_maintenance(
        home, staging, {name: {"stop": f"{staging.service(name)} stop; sleep 2"}}
    )
    supervisor, pid = home.client("prod").ping()["pid"], staging.pid(name)

    with home.start("restart", name, "--rolling"):
        wait(lambda: not runs(pid), "the member was not stopped")
        os.kill(supervisor, signal.SIGKILL)

    staging.await_service()
    assert staging.pid(name) != pid


@pytest.mark.long
def test_commands_that_would_do_harm_are_refused(home, staging):
    connect_for_maintenance(home, staging)
    before = position_of(staging), [*map(staging.pid, staging.names)]
    lines = ["restart all", "restart all --rolling --force", "stop a", "pause a", "partition a"]
    lines += ["add", "remove a", "replace a", "bench", "check", "drill run leader-kill"]
    lines += ["service add x -- true", "connect default"]

    codes = {line: home(*line.split()).returncode for line in lines}
    conflicts = [home(*line.split()).returncode for line in ("up 5", "run -c prod -- true")]
    home.done("down", "--wipe", "--yes")

    assert (codes, conflicts) == (dict.fromkeys(lines, 2), [7, 7])
    assert (position_of(staging), [*map(staging.pid, staging.names)]) == before


@pytest.mark.long
def test_maintenance_takes_the_leader_last(home, staging):
    connect(home, staging)
    leader = staging.leader()
    home.done(*home.document("compact")["hint"].split()[1:])

    home.done("kv", "put", "key", "value")
    assert home.document("compact")["revision"] == position_of(staging)[0]
    order = [*followers_of(staging), leader]
    assert home.document("defrag", "leader", "followers")["done"] == order
    assert (successor := staging.leader()) != leader
    assert home.document("transfer")["to"] == staging.leader() != successor


@pytest.mark.long
def test_member_that_a_wrong_stop_command_has_hit_is_started_again(home, staging):
    first, second = followers_of(staging)
    wrong = {"stop": f"{staging.service(second)} stop", "via": staging.via(second)}
    connect_for_maintenance(home, staging, {first: wrong})
    pids, began = {name: staging.pid(name) for name in staging.names}, time.monotonic()

    failed = home("restart", first, "--rolling")

    assert f"but {second} went down; {second} was started again" in failed.stderr
    assert time.monotonic() - began < 25
    await_health(home, "healthy")
    assert [name for name, pid in pids.items() if not runs(pid)] == [second]


@pytest.mark.long
def test_single_look_tries_each_members_url_and_prints_no_times(home, staging):
    look = "--endpoints", ",".join(map(staging.endpoint, followers_of(staging)))

    for _ in range(3):
        assert not [e for e in home.document("health", *look)["not_seen"] if " itself " in e]
    assert "since" not in home.done("leader", *look)
    assert not {"uptime", "leaderless"} & {*home.done("status", *look).split()}


@pytest.mark.long
def test_only_new_endpoints_drop_the_permission_for_maintenance(home, staging):
    home.done("connect", "prod", "--endpoints", staging.endpoint("a"), "--allow-maintenance")

    kept = home.document("connect", "prod")
    dropped = home.document("connect", "prod", "--endpoints", staging.endpoint("b"))

    assert [e["status"]["connection"]["maintenance"] for e in (kept, dropped)] == [True, False]
    assert kept["warnings"] == []
    assert "conclave connect prod --allow-maintenance" in dropped["warnings"][0]
