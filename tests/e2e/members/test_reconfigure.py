"""`conclave up --rolling` with real nodes of both engines."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Callable
from pathlib import Path
from urllib.request import urlopen

import pytest

from conclave.cluster.engine.binary import find_etcd
from conclave.cluster.model.errors import Conflict
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.api.cluster import Cluster
from conclave.tools.cli.framework.exit import Exit
from tests.e2e.conftest import ENGINES, on_every_engine
from tests.support.home import at_home
from tests.support.live_cluster import DEADLINE_S, LiveCluster
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e
Fresh = Callable[..., LiveCluster]
with_each_engine = pytest.mark.parametrize("engine", ENGINES)


def up(cluster: LiveCluster, *options: str) -> list[str]:
    return ["up", "-c", cluster.name, *options]


def quotas(cluster: LiveCluster) -> set[float]:
    """The quotas that the members report themselves."""
    found = set()
    for endpoint in cluster.endpoints:
        with urlopen(f"http://{endpoint}/metrics", timeout=DEADLINE_S) as page:
            found.update(re.findall(rb"\netcd_server_quota_backend_bytes (\S+)", page.read()))
    return set(map(float, found))


def fill(cluster: LiveCluster) -> None:
    with EtcdClient(cluster.endpoints, timeout_s=DEADLINE_S) as client:
        for number in range(100):
            client.put(rpc.PutRequest(key=b"%d" % number, value=os.urandom(500_000)))


@on_every_engine
def test_quota_is_raised_under_load_and_nothing_is_lost(cluster: LiveCluster) -> None:
    with Writers(cluster.endpoints) as writers:
        done = cluster.home.document(*up(cluster, "--rolling", "--quota-backend-bytes", "8GiB"))
        writers.more()

    writers.assert_nothing_lost(cluster.assert_equal_contents())
    assert sorted(done["reconfigured"]["restarted"]) == cluster.names
    assert done["status"]["settings"]["quota-backend-bytes"] == 8 << 30
    assert quotas(cluster) == {8 << 30}


@pytest.mark.long
@on_every_engine
def test_up_names_rolling_only_if_that_works(cluster: LiveCluster) -> None:
    plain = cluster.home(*up(cluster, "--max-txn-ops", "7"))
    hopeless = cluster.home(*up(cluster, "--max-txn-ops", "7", "--ports", "14000"))
    refused = cluster.home(*up(cluster, "--rolling", "--tls"))

    assert {each.returncode for each in (plain, hopeless, refused)} == {Exit.CONFLICT}
    assert "with --rolling" in plain.stderr
    assert "--rolling" not in hopeless.stderr
    assert "same TLS settings for all members" in refused.stderr


@pytest.mark.long
@with_each_engine
def test_settings_are_remembered_and_others_stay(fresh: Fresh, engine: str) -> None:
    cluster = fresh(3, *ENGINES[engine], "--max-txn-ops", "7")
    rolling = up(cluster, "--rolling", "--quota-backend-bytes", "1GiB")
    cluster.home.done(*rolling)
    assert "reconfigured" not in cluster.home.document(*rolling)
    cluster.down()

    started = cluster.home.document(*up(cluster, "--rolling"))

    assert (started["already_up"], started["status"]["settings"]["max-txn-ops"]) == (False, 7)
    assert quotas(cluster) == {1 << 30}


@pytest.mark.long
@with_each_engine
def test_output_leads_out_of_the_nospace_alarm(fresh: Fresh, engine: str) -> None:
    cluster = fresh(3, *ENGINES[engine], "--quota-backend-bytes", "2MiB")
    with pytest.raises(ClientError, match="space exceeded"):
        fill(cluster)
    small = cluster.home(*up(cluster, "--rolling", "--quota-backend-bytes", "1MiB"))

    raised = cluster.home.document(*up(cluster, "--rolling", "--quota-backend-bytes", "1GiB"))
    (warning,) = raised["warnings"]
    cluster.home.done(*shlex.split(warning.rpartition(": conclave ")[2]))

    assert (small.returncode, "would fail with NOSPACE" in small.stderr) == (Exit.CONFLICT, True)
    cluster.home.done("kv", "put", "key", "value", "-c", cluster.name)


@pytest.mark.long
def test_quota_is_compared_with_the_size_after_the_last_write(tmp_path: Path) -> None:
    with at_home(tmp_path), Cluster.up(1, ephemeral=True) as cluster:
        for number in range(4):
            cluster.kv.put(f"k{number}", os.urandom(1 << 20))

        with pytest.raises(Conflict, match="would fail with NOSPACE"):
            cluster.reconfigure(quota_backend_bytes=2 << 20)


@pytest.mark.long
@pytest.mark.parametrize(
    "options",
    [
        "--transport zeromq",
        "--leader-loss etcd",
        "--election-timeout 250 --heartbeat-interval 20",
        "--max-request-bytes 2MiB --snapshot-count 10 --corrupt-check-time 1s",
    ],
)
def test_members_with_different_settings_serve(fresh: Fresh, options: str) -> None:
    cluster = fresh(3)
    with Writers(cluster.endpoints) as writers:
        cluster.home.done(*up(cluster, "--rolling", *options.split()))
        writers.more()

    writers.assert_nothing_lost(cluster.assert_equal_contents())
    cluster.client.wait("healthy")


@pytest.mark.long
def test_etcd_that_fails_gets_its_old_settings_and_says_why(fresh: Fresh) -> None:
    cluster = fresh(3, *ENGINES["etcd"])

    # etcd maps as much memory as its quota allows.
    failed = cluster.home(*up(cluster, "--rolling", "--quota-backend-bytes", str(10**18)))

    assert failed.returncode == 1
    assert "runs with the old settings again" in failed.stderr
    assert "failed to open database" in failed.stderr
    assert quotas(cluster) == {2 << 30}


@pytest.mark.long
def test_etcd_is_checked_and_replaced(fresh: Fresh, tmp_path: Path) -> None:
    cluster = fresh(3, *ENGINES["etcd"])
    other = shutil.copy(find_etcd("").path, tmp_path / "etcd")
    since = cluster.last_event()

    for options in (["--etcd", "/bin/true"], ["--heartbeat-interval", "150"]):
        assert cluster.home(*up(cluster, "--rolling", *options)).returncode != Exit.DONE
    assert cluster.events(since, "node.stopping") == []
    cluster.home.done(*up(cluster, "--rolling", "--etcd", str(other)))

    programs = {os.readlink(f"/proc/{cluster.pid(node)}/exe") for node in cluster.names}
    assert programs == {cluster.client.status()["etcd"]} == {str(other)}


@pytest.mark.long
@with_each_engine
@pytest.mark.parametrize("size", [1, 2])
def test_python_changes_a_small_cluster(
    clusters: None, tmp_path: Path, engine: str, size: int
) -> None:
    with at_home(tmp_path), Cluster.up(size, engine=engine, ephemeral=True) as cluster:
        done = cluster.reconfigure(quota_backend_bytes=1 << 30)

        assert len(done["restarted"]) == size
        assert "was unavailable" in done["warnings"][0]
        cluster.client.wait("healthy")
