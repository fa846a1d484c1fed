"""From the cluster's configuration to one node's."""

from __future__ import annotations

from pathlib import Path

from conclave.cluster.resources.node_config import NodeResources, node_config, node_ticks
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity
from conclave.cluster.settings.engine_defaults import default_config

CONFIG = ClusterConfig(nodes=3, tick_ms=5, heartbeat_ticks=4, election_ticks=40)
IDENTITY = Identity(77, (("n1", 11), ("n2", 22), ("n3", 33)))
PATHS = ClusterPaths(Path("/data"), Path("/run"))
SHARED = {
    name: NodeResources(port, f"/page/{name}")
    for name, port in (("n1", 2379), ("n2", 22379), ("n3", 32379))
}


def test_node_config_names_this_node_and_all_members() -> None:
    config = node_config(
        CONFIG,
        IDENTITY,
        PATHS,
        SHARED,
        "n2",
        faults_path="/faults",
        bootstrap=True,
        own_token="of the supervisor",
        campaign_first=False,
    )

    assert (config.cluster_id, config.member_id) == (77, 22)
    assert config.spec.client_url == "http://127.0.0.1:22379"
    assert [member.id for member in config.members] == [11, 22, 33]
    assert config.shared_memory
    assert config.page_path == "/page/n2"
    assert config.faults_path == "/faults"
    assert config.own_token == "of the supervisor"
    assert config.data_directory == "/data/n2/db"
    assert config.log_path == "/data/n2/log"
    assert config.run_directory == "/run"
    assert (config.ticks.tick_ms, config.ticks.heartbeat, config.ticks.election) == (5, 4, 40)
    assert config.bootstrap
    assert not config.campaign_first


def test_members_that_lose_a_leader_as_etcd_wait_for_its_silence() -> None:
    ticks = node_ticks(default_config("one", "conclave", "etcd"))

    assert not ticks.campaign_on_disconnect
    assert (ticks.tick_ms * ticks.heartbeat, ticks.tick_ms * ticks.election) == (100, 950)
