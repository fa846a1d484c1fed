"""The capabilities of each kind of cluster, from its settings and from its status."""

from dataclasses import replace

import pytest

from conclave.cluster.engine.external.description import ExternalCluster
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED, OWN, TARGET, capabilities_of
from conclave.cluster.settings.config import ClusterConfig

CONNECTED = ExternalCluster().config("prod")


@pytest.mark.parametrize(
    ("config", "status", "expected"),
    [
        (ClusterConfig(), {}, OWN),
        (ClusterConfig(engine="etcd", ephemeral=True), {}, OWN),
        (replace(CONNECTED, ephemeral=True), {"target": {}}, TARGET),
        (CONNECTED, {"connection": {"maintenance": False}}, OBSERVED),
        (
            ExternalCluster(allows_maintenance=True).config("prod"),
            {"connection": {"maintenance": True}},
            MAINTAINED,
        ),
    ],
)
def test_settings_and_status_give_the_same_capabilities(config, status, expected):
    assert config.capabilities == capabilities_of(status) == expected


@pytest.mark.parametrize("description", ["{", "[]", "{}", '{"allows_maintenance": "no"}'])
def test_corrupt_description_permits_no_maintenance(description):
    assert replace(CONNECTED, target=description).capabilities == OBSERVED
