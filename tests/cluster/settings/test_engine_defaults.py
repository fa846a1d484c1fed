"""Each value of --leader-loss has its timeouts. A real etcd supports only `etcd`."""

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.engine_defaults import default_config


@pytest.mark.parametrize(
    ("engine", "chosen", "found", "heartbeat_ms", "election_ms"),
    [
        ("conclave", None, "fast", 50, 500),
        ("conclave", "etcd", "etcd", 100, 1_000),
        ("etcd", None, "etcd", 100, 1_000),
        ("etcd", "etcd", "etcd", 100, 1_000),
    ],
)
def test_leader_loss_brings_its_timeouts(engine, chosen, found, heartbeat_ms, election_ms):
    config = default_config("one", engine, chosen)

    assert config.leader_loss == found
    assert config.tick_ms * config.heartbeat_ticks == heartbeat_ms
    assert config.tick_ms * config.election_ticks == election_ms


def test_real_etcd_cannot_lose_its_leader_fast():
    with pytest.raises(BadRequest, match="--engine etcd does not support"):
        default_config("one", "etcd", "fast")


def test_real_etcd_of_an_older_release_gets_leader_loss_etcd():
    assert ClusterConfig.from_document({"engine": "etcd"}).leader_loss == "etcd"
