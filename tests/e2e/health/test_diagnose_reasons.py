"""`diagnose` knows what `health` knows, and the next steps work for the kind of cluster."""

import pytest

from conclave import Cluster
from conclave.cluster.methods.table import refused_in
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.connected import await_health
from tests.support.etcd_cluster import EtcdCluster, free_ports
from tests.support.hints import commands_in
from tests.support.home import at_home
from tests.support.polling import until

pytestmark = pytest.mark.e2e


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        yield made


def add_absent_voter(endpoints):
    """etcd refuses that until its members have been connected for five seconds."""
    peer_urls = [f"http://127.0.0.1:{free_ports(1)[0]}"]

    def added():
        try:
            with EtcdClient(endpoints) as client:
                return client.member_add(peer_urls)
        except ClientError:
            return None

    until(added)


@pytest.mark.parametrize("engine", ["conclave", pytest.param("etcd", marks=pytest.mark.long)])
def test_voter_that_was_added_and_never_started_is_a_cause(home, engine):
    with Cluster.up(3, ephemeral=True, engine=engine) as cluster:
        add_absent_voter(cluster.endpoints)
        until(lambda: cluster.client.health()["reasons"])

        own = cluster.client.diagnose(for_ms=2_000)
        outside = home.document("diagnose", "--for", "2s", "--endpoints", cluster.endpoints[0])

    for found in (own, outside):
        (absent,) = (e for e in found["causes"] if e["details"].get("kind") == "starting")
        assert "etcdctl --endpoints URL member remove" in absent["next"]


@pytest.mark.long
def test_each_added_member_has_its_name_in_the_events(home):
    with Cluster.up(1, ephemeral=True) as cluster:
        names = [cluster.add().name for _ in range(2)]

        added = [each for each in cluster.client.events() if each["type"] == "member.added"]

    assert [each["node"] for each in added] == names


@pytest.mark.long
def test_member_with_its_log_in_another_directory_is_found(home, tmp_path):
    with EtcdCluster(tmp_path, 1, [f"--wal-dir={tmp_path}/fast"]) as etcd:
        found = home.document("diagnose", "--for", "1s", "--endpoints", etcd.endpoints[0])

    assert found["samples"][-1]["members"]["m0"]["process"]["disk_free_bytes"]


@pytest.mark.parametrize("kind", [OBSERVED, pytest.param(MAINTAINED, marks=pytest.mark.long)])
def test_output_for_a_connected_cluster_names_no_refused_command(home, tmp_path, kind):
    with EtcdCluster(tmp_path) as etcd, EtcdClient(etcd.endpoints[:2]) as client:
        permission = ["--allow-maintenance"] * (kind is MAINTAINED)
        home.done("connect", "prod", "--endpoints", ",".join(etcd.endpoints), *permission)
        full = rpc.AlarmRequest(
            action=rpc.AlarmRequest.ACTIVATE, memberID=client.status().leader, alarm="NOSPACE"
        )
        with ApiClient(etcd.endpoints[0]) as api:
            api.call("/etcdserverpb.Maintenance/Alarm", full, rpc.AlarmResponse)
        etcd.kill(2)
        await_health(home, "degraded", "m2 down", "cluster alarm")
        lines = (
            "health",
            "status",
            "diagnose --for 1s",
            "diagnose --since 1h",
            "logs m2",
            "start m2",
            "kv put k v",
            "transfer m2",
            "defrag all",
            "restart all --rolling",
        )

        results = {line: home(*line.split(), "-c", "prod") for line in lines}

    for line, result in results.items():
        assert result.stdout or result.stderr, line
        for text in (result.stdout + result.stderr).splitlines():
            assert refused_in(commands_in(text), kind) == [], (line, text)
    if kind is OBSERVED:
        assert "conclave connect prod --allow-maintenance" in results["health"].stdout
        assert "--endpoints URL" not in results["health"].stdout
    assert "journalctl" in results["logs m2"].stderr
    way = "--allow-maintenance" if kind is OBSERVED else "--target"
    assert way in results["start m2"].stderr
