"""The settings that `up` and `kube up` would start a cluster with."""

import pytest

from conclave.tools.api.cluster import Cluster
from conclave.tools.settings.cluster_options.config import config_from


@pytest.mark.e2e
def test_ephemeral_cluster_of_a_program_can_be_used_by_commands():
    with Cluster.up(1, ephemeral=True, ready_timeout="5m") as cluster:
        config = config_from(cluster.client.name, [])

    assert config.nodes == 1
    assert not config.unsafe_no_fsync
