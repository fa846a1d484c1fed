"""Replicas of a service, their promises and the faults between them, beside a real cluster."""

import json
import shutil
import time
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from conclave import BadRequest, ClusterError, DrillCluster, NoSuchNode
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.drill.view.text import report_lines
from tests.support.home import at_home
from tests.support.outside_loop import get
from tests.support.weakness import URL, WORKER

pytestmark = pytest.mark.e2e

PATIENT = {"ready": URL, "ready_timeout": 60, "timeout": 5}
WRITES = {"put": f"curl -sSf {URL}put/{{id}}", "list": f"curl -sSf {URL}ids"}
needs_curl = pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with (
        at_home(tmp_path_factory.mktemp("replicas")),
        DrillCluster.up(3, name="replicas", ephemeral=True, ready_timeout="5m") as cluster,
    ):
        yield cluster


def rows(cluster):
    return {row["name"]: row for row in cluster.status()["services"]}


def test_replicas_are_selected_by_name_and_role(cluster):
    with cluster.service(
        "db", WORKER, replicas=3, leads=f"{URL}leader", probe=URL, **PATIENT
    ) as db:
        cluster.client.wait("service db.leader=running", timeout_ms=60_000)
        ports = {name: row["port"] for name, row in rows(cluster).items()}
        (leader,) = (name for name, port in ports.items() if get(f"{URL}leader".format(port=port)))

        followers = cluster.client.kill(["db.followers"])["done"]
        linked = cluster.client.link(["db.leader-n1"], delay_ms=1)["resolved"]
        cluster.heal()

        assert list(ports) == ["db-1", "db-2", "db-3"] == db.replicas
        assert len({*ports.values()}) == 3
        assert (sorted([leader, *followers]), linked) == (db.replicas, ["n1", leader])
        assert db.status()["state"] == "running"
        assert cluster.client.start(["db"])["done"] == followers
        with pytest.raises(BadRequest, match="is a replica of db"):
            cluster.client.service_rm("db-1")
    assert rows(cluster) == {}


def test_existing_services_form_a_group_and_outlive_it(cluster):
    with cluster.service("a", WORKER, **PATIENT), cluster.service("b", WORKER, **PATIENT):
        with cluster.service("both", group=["a", "b"], probe=URL, timeout=5) as both:
            cluster.kill("a")
            since_ms = cluster.client.ping()["uptime_ms"]
            while not (
                known := [
                    e for e in cluster.client.service_answers("both", since_ms)["answers"] if e[2]
                ]
            ):
                cluster.client.wait("ready", for_ms=50)

            assert known[0][3]
            assert both.replicas == ["a", "b"]
            with pytest.raises(NoSuchNode, match="no 'leads' check, so its leader is unknown"):
                cluster.kill("both.leader")
        assert list(rows(cluster)) == ["a", "b"]


def test_replica_that_fails_takes_the_others_with_it(cluster):
    with pytest.raises(ClusterError, match="db-2 exited before it was ready"):
        cluster.service(
            "db", "test {replica} = 1 && exec sleep 600", replicas=2, ready="test {replica} = 1"
        )

    assert rows(cluster) == {}


def test_partition_cuts_the_named_ports_of_services(cluster):
    run, ready = WORKER.replace("{port}", "{port.web}"), URL.replace("{port}", "{announce.web}")
    with cluster.service("db", run, replicas=2, ports=["web"], ready=ready, ready_timeout=60):
        one, other = (row["ports"]["web"] for row in rows(cluster).values())
        across = f"http://127.0.0.1:{one['listen']}/peer/{other['announce']}"
        assert get(across)

        changed = cluster.client.partition([["db-1"], ["db-2", "all"]])

        assert "warning" not in changed
        assert get(across) is None
        assert get(URL.format(port=other["announce"]))  # other programs still reach it
        cluster.heal()
        assert get(across)


def test_partition_says_which_way_stays_open(cluster):
    with cluster.service("db", WORKER, replicas=2, **PATIENT), cluster.load(rate=30) as load:
        changed = cluster.client.partition([["db-1"], ["db-2", "all"]], for_ms=100)
        cluster.heal()

    assert "db-1 still reaches db-2" in changed["warning"]
    assert "db-1 still reaches db-2" in " ".join(" ".join(report_lines(load.report)[:6]).split())


@needs_curl
def test_lost_writes_are_named_and_the_fresh_key_is_put_back(cluster):
    cluster.kv.put("canary", "mine")
    fresh = {"key": "canary", "value": "v{value}", "http": f"{URL}value"}
    with cluster.service(
        "db", f"{WORKER} forgets", writes=WRITES, fresh=fresh, every=0.3, **PATIENT
    ) as db:
        with cluster.load(rate=30) as load:
            held = get(f"{URL}ids".format(port=db.port)).split()
            db.restart()

        (service,) = load.report.services
        assert load.report.outcome == "violated"
        assert {int(word) for word in held if len(word) > 6 and word.isdigit()} & {
            *service.writes.lost
        }
        assert service.stale_max_ms is not None
        assert cluster.kv.get("canary") == b"mine"


@needs_curl
def test_replica_that_answers_no_more_is_not_hidden_by_the_others(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("conclave.tools.drill.load.RECOVERY_MS", 2_000.0)
    fresh = {"key": "canary", "command": f"test ! -e broken-{{replica}} && curl -sSf {URL}value"}
    with (
        cluster.service(
            "db", WORKER, replicas=2, fresh=fresh, every=0.3, directory=tmp_path, **PATIENT
        ),
        cluster.load(rate=30) as load,
    ):
        (tmp_path / "broken-2").touch()

    (service,) = load.report.services
    assert service.outcome == "down"
    assert "did not respond" in service.reason


def test_lost_answer_is_applied_once_among_all_members(cluster):
    with cluster.link("client-all", answer="lost", count=1):
        with EtcdClient(cluster.endpoints[:1], timeout_s=60) as etcd:
            etcd.txn(rpc.TxnRequest())  # no write
            with pytest.raises(CallFailed, match="etcdserver: request timed out"):
                etcd.put(rpc.PutRequest(key=b"lost", value=b"applied"))
        with EtcdClient(cluster.endpoints[1:], timeout_s=60) as etcd:
            answer = etcd.put(rpc.PutRequest(key=b"lost", value=b"again", prev_kv=True))

    assert answer.prev_kv.value == b"applied"


@pytest.mark.parametrize("answer", ["no-leader", "leader-changed", "too-many-requests"])
def test_other_answers_apply_nothing(cluster, answer):
    with cluster.link("client-n1", answer=answer), pytest.raises(HTTPError) as caught:
        urlopen(f"http://{cluster.endpoints[0]}/v3/kv/put", b'{"key": "bm90"}', 60)

    with caught.value as refusal:
        assert json.load(refusal)["message"] == f"etcdserver: {answer.replace('-', ' ')}"
    assert cluster.kv.get("not") is None


def test_leader_whose_check_hangs_leaves_two_leaders_untested(cluster, tmp_path):
    leads = "if [ -e hangs ]; then [ {replica} = 2 ] || sleep 60; else [ {replica} = 1 ]; fi"
    check = {"command": leads, "every": 0.3, "timeout": 1}
    with (
        cluster.service("db", "sleep 600", replicas=2, leads=check, directory=tmp_path),
        cluster.load(rate=30) as load,
    ):
        (tmp_path / "hangs").touch()
        deadline = time.monotonic() + 60
        while len(cluster.client.service_promises("db", 0)["timeouts"]) < 8:
            assert time.monotonic() < deadline
            time.sleep(0.1)

    (service,) = load.report.services
    assert (service.two_leaders_max_ms, service.silent_leader) == (None, "db-1")
