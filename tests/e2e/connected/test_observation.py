"""Commands that observe a real etcd, and dry runs, add no log entry and raise no alarm."""

import asyncio
import subprocess
import time
from contextlib import closing

import pytest

from conclave import Cluster
from conclave.cluster.engine.binary import find_etcd
from conclave.cluster.observe.reader import Reader
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.auth_client import enable, make_users
from tests.support.connected import NEEDS_HOSTS, await_health, operator_of, position_of
from tests.support.etcd_cluster import EtcdCluster
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.staging import Staging

pytestmark = pytest.mark.e2e
OBSERVATIONS = (
    "health",
    "status",
    "leader",
    "metrics",
    "diagnose --for 1s",
    "alarm list",
    "kv get k",
    "snapshot save saved.db",
    "kv restore k --rev 2 --dry-run",
)


def observe(home, lines, *options):
    for line in lines:
        result = home(*line.split(), *options)
        # A diagnosis may find that the machine is busy.
        assert result.returncode == 0 or "diagnose" in line, (line, result.stderr)


def v2_flags():
    usage = subprocess.run([find_etcd("").path, "--help"], capture_output=True, check=False)
    return ["--enable-v2"] if b"--enable-v2" in usage.stdout + usage.stderr else []


@pytest.mark.long
@NEEDS_HOSTS
def test_connected_cluster_with_a_learner_gets_no_entry(tmp_path):
    machines = Staging(tmp_path / "etcd", 2, learner=True, flags=v2_flags())
    with machines as staging, operator_of(staging, tmp_path) as home:
        with staging.client() as client:
            client.put(rpc.PutRequest(key=b"k", value=b"old"))
            client.put(rpc.PutRequest(key=b"k", value=b"new"))
        before = position_of(staging)

        home.done("connect", "prod", "--endpoints", staging.endpoint("a"), "--allow-maintenance")
        await_health(home, "healthy")
        observe(home, OBSERVATIONS)
        del home.environment["CONCLAVE_CLUSTER"]
        observe(home, ["health", "diagnose --for 1s"], "--endpoints", staging.endpoint("a"))
        checked = home("target", "check", str(staging.target()))

        assert "SUPPORTED" in checked.stdout, checked.stderr
        assert position_of(staging) == before


@pytest.mark.long
@pytest.mark.parametrize("engine", ["conclave", "etcd"])
def test_own_cluster_gets_no_entry(tmp_path, engine):
    with at_home(tmp_path) as home, Cluster.up(1, engine=engine) as cluster:
        cluster.kv.put("k", "old")
        cluster.kv.put("k", "new")
        dry_runs = ("snapshot restore saved.db --dry-run", "drill run rolling-restart --dry-run")
        with EtcdClient(cluster.endpoints) as client:
            before = client.status().raftIndex

            observe(home, (*OBSERVATIONS, *dry_runs), "-c", cluster.client.name)
            home("recover", "--dry-run", "-c", cluster.client.name)

            assert client.status().raftIndex == before


def test_dry_run_above_the_quota_raises_no_alarm(tmp_path):
    with (
        at_home(tmp_path) as home,
        EtcdCluster(tmp_path, 1, ["--quota-backend-bytes=500000"]) as etcd,
        EtcdClient(etcd.endpoints) as client,
    ):
        client.put(rpc.PutRequest(key=b"k/1"))
        revision = client.put(rpc.PutRequest(key=b"k/2")).header.revision
        client.delete_range(rpc.DeleteRangeRequest(key=b"k/", range_end=b"k0"))
        client.put(rpc.PutRequest(key=b"large", value=bytes(400_000)))

        def is_above_quota():
            time.sleep(0.2)  # the size follows etcd's periodic commit
            if client.status().dbSize > 500_000:
                return True
            client.put(rpc.PutRequest(key=b"more", value=bytes(10_000)))
            return False

        until(is_above_quota)
        for alarm in client.alarms():
            client.disarm(alarm)
        before = client.status().raftIndex

        restore = f"kv restore k/ --prefix --rev {revision} --dry-run"
        plan = home.document(*restore.split(), "--endpoints", etcd.endpoints[0])

        assert (plan["created"], plan["transactions"]) == (2, 1)
        assert (client.status().raftIndex, client.status().errors) == (before, [])


@pytest.mark.long
def test_member_with_users_gets_no_entry_without_a_login(tmp_path):
    """Later releases refuse the status then, so the reader falls back to the pages."""

    async def commit(endpoint):
        with closing(Reader(endpoint, None)) as reader:
            await reader.connect()
            return (await reader.observe()).commit

    with EtcdCluster(tmp_path, 1, v2_flags()) as etcd, EtcdClient(etcd.endpoints) as client:
        assert not client.has_auth()
        with ApiClient(etcd.endpoints[0]) as api:
            make_users(api)
            enable(api)
        before = asyncio.run(commit(etcd.endpoints[0]))

        assert client.has_auth()
        assert asyncio.run(commit(etcd.endpoints[0])) == before
