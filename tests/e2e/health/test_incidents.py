"""The supervisor's records explain real incidents that are over.

A busy machine adds causes and incidents of its own, so the tests look only for theirs.
"""

import os
import signal

import pytest

from conclave import Cluster
from conclave.cluster.diagnosis.injected import NOTHING_TO_DO
from conclave.cluster.model.errors import BadRequest, WaitTimeout
from tests.support.connected import NEEDS_HOSTS, await_health, followers_of, operator_of
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.staging import Staging, runs
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e
ENGINES = ["conclave", "etcd"]
HOUR_MS = 3_600_000
DEADLINE_S = 60


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        yield made


def started(home, engine="conclave"):
    """The client of a healthy cluster, its leader and a follower."""
    home.done("up", "--engine", engine)
    client = home.client("default")
    client.wait("healthy")
    leader = client.leader()["name"]
    return client, leader, "n2" if leader == "n1" else "n1"


def named(document):
    return [(each["cause"], each["node"]) for each in document.get("causes", [])]


def await_incident(client, cause, node):
    def found():
        incidents = client.diagnose(since_ms=HOUR_MS)["incidents"]
        return next((each for each in incidents if (cause, node) in named(each)), None)

    return until(found, f"an incident with the cause {cause} at {node}", DEADLINE_S)


@pytest.mark.parametrize("engine", ["conclave", pytest.param("etcd", marks=pytest.mark.long)])
def test_short_exit_of_the_leader_is_explained_also_after_the_stop(home, engine):
    client, leader, _ = started(home, engine)

    client.kill([leader], restart_after_ms=0)
    client.wait("healthy")

    incident = await_incident(client, "down", leader)
    assert "SIGKILL" in incident["causes"][0]["details"]["exit"]
    assert incident["terms"]
    assert incident["samples"]
    assert ("down", leader) not in named(client.status())
    client.down()
    causes = [each["cause"] for each in home.document("history")["reigns"]]
    assert ("down", leader) in named({"causes": filter(None, causes)})
    assert ("down", leader) in named(home.document("diagnose", "--since", "1h"))
    home.done("rm", "default", "--yes")
    assert not [*home.directory.glob("data/conclave/*")]


@pytest.mark.parametrize("engine", ["conclave", pytest.param("etcd", marks=pytest.mark.long)])
def test_partition_is_named_until_its_next_step_heals_it(home, engine):
    client, _, follower = started(home, engine)
    name = f"partition of {follower}"

    def of_network(document):
        return [each for each in document["causes"] if each["cause"] == "network"]

    client.partition([[follower]])
    cause, *_ = until(lambda: of_network(client.status()), "the cause", DEADLINE_S)
    reasons = client.health()["reasons"]
    await_incident(client, "network", follower)
    assert home.shell(cause["next"]).returncode == 0

    assert cause["injected"] == name
    assert any(each["hint"].startswith(cause["next"]) for each in reasons)
    assert (client.status()["faults"], of_network(client.status())) == ([], [])
    past, *_ = of_network(client.diagnose(since_ms=HOUR_MS))
    assert (past["injected"], past["ended"], past["next"]) == (name, True, NOTHING_TO_DO)


@pytest.mark.long
def test_next_step_of_an_idle_cluster_finds_its_slow_disk(home):
    client, _, follower = started(home)
    client.slow([follower], fsync_ms=100)

    idle = client.diagnose(for_ms=1_000)
    (gap,) = (each for each in idle["gaps"] if "disk" in each["subject"])
    busy = home.shell(f"{gap['next']}\nwait")

    assert gap["subject"] in idle["headline"]
    assert f"{follower}: its disk is slow (injected: fsync 100ms on {follower})" in busy.stdout


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_pause_of_the_leader_survives_a_kill_of_the_supervisor(home, engine):
    client, leader, _ = started(home, engine)
    status = client.status()

    client.pause([leader])
    until(lambda: ("down", leader) in named(client.health()), "the cause", DEADLINE_S)
    file = home.directory / "data/conclave/default/incidents.jsonl"
    until(lambda: file.exists() and b"paused" in file.read_bytes(), "the record", DEADLINE_S)
    client.resume([leader])
    os.kill(status["supervisor"]["pid"], signal.SIGKILL)
    pids = [status["supervisor"]["pid"], *(node["pid"] for node in status["nodes"])]
    until(lambda: not any(map(runs, pids)), "the exits", DEADLINE_S)
    home.done("up")

    assert f"{leader} was paused" in await_incident(client, "down", leader)["summary"]


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_transfer_is_intended(home, engine):
    client, leader, _ = started(home, engine)

    term = client.transfer()["term"]

    (incident,) = (e for e in client.diagnose(since_ms=HOUR_MS)["incidents"] if term in e["terms"])
    assert f"{leader} transferred its leadership" in incident["summary"]
    assert ("undecided", None) not in named(incident)
    assert client.history()["reigns"][-1]["cause"] is None


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_late_heartbeats_name_the_starved_member(home, engine):
    client, _, follower = started(home, engine)

    client.slow([follower], cpu=0.05)

    await_incident(client, "cpu", follower)

    def is_named():
        with pytest.raises(WaitTimeout) as caught:
            client.call("wait", condition="healthy", heartbeat_max_ms=0.001, timeout_ms=500)
        return f"cause: {follower}: " in caught.value.message

    until(is_named, "the cause in a timeout", DEADLINE_S)
    until(
        lambda: ("cpu", follower) in named(client.health(heartbeat_max_ms=0.001)),
        "the cause in the health",
        DEADLINE_S,
    )


@pytest.mark.long
def test_slow_disk_is_a_present_cause_and_then_a_past_one(home):
    client, _, follower = started(home)

    with Writers(client.status()["endpoints"], count=1):
        client.slow([follower], fsync_ms=400)
        until(lambda: ("disk", follower) in named(client.status()), "the cause", DEADLINE_S)
        await_incident(client, "disk", follower)
        client.heal()
        until(lambda: ("disk", follower) not in named(client.status()), "its end", DEADLINE_S)

    await_incident(client, "disk", follower)


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("fault", [{"delay_ms": 150}, {"blocked": True}], ids=["delay", "cut"])
def test_bad_links_of_a_follower_are_a_cause(home, engine, fault):
    client, leader, follower = started(home, engine)

    client.link([f"{leader}-{follower}"], **fault)

    await_incident(client, "network", follower)


@pytest.mark.long
@pytest.mark.parametrize("params", [{"for_ms": 999}, {"for_ms": 1_000, "since_ms": 1_000}])
def test_wrong_periods_are_refused(home, params):
    client, _, _ = started(home)

    with pytest.raises(BadRequest, match="for_ms"):
        client.diagnose(**params)


@pytest.fixture
def staging(tmp_path):
    with Staging(tmp_path / "etcd") as made:
        yield made


@pytest.fixture
def connected(staging, tmp_path):
    with operator_of(staging, tmp_path) as home:
        home.done("connect", "prod", "--endpoints", ",".join(staging.endpoints))
        await_health(home, "healthy")
        yield home


@pytest.mark.long
@NEEDS_HOSTS
def test_exit_of_a_connected_member_is_recorded_with_totals(staging, connected):
    client, (lost, other) = connected.client("prod"), followers_of(staging)
    until(lambda: client.status()["nodes"][0]["cpu_percent"] is not None, "metrics", DEADLINE_S)

    staging.run(lost, "kill")

    def has_totals():
        samples = await_incident(client, "down", lost)["samples"]
        return any(each["members"][other].get("database_bytes") for each in samples)

    until(has_totals, "the totals", DEADLINE_S)


@pytest.mark.long
@NEEDS_HOSTS
def test_time_in_which_no_connected_member_responds_is_undecided(staging, connected):
    for name in staging.names:
        staging.run(name, "pause")
    until(lambda: not Cluster("prod").status()["quorum"]["up"], "the silence", DEADLINE_S)

    incident = await_incident(connected.client("prod"), "undecided", None)

    assert "down" not in dict(named(incident))
