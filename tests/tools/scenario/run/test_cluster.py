"""The cluster that a drill starts for itself."""

import pytest

from conclave.tools.scenario.plan.drill import ClusterPlan
from conclave.tools.scenario.run.cluster import cluster_config


@pytest.mark.parametrize(
    ("settings", "judges_service", "found"),
    [
        ({}, True, "etcd"),
        ({}, False, "fast"),
        ({"leader-loss": "fast"}, True, "fast"),
        ({"leader-loss": "etcd"}, False, "etcd"),
        ({"engine": "etcd"}, True, "etcd"),
        ({"election-timeout": "200ms"}, True, "etcd"),
    ],
)
def test_services_are_judged_as_in_production(settings, judges_service, found):
    config = cluster_config(ClusterPlan(settings=settings), "d", judges_service=judges_service)

    assert config.leader_loss == found


def test_drill_chooses_the_transport_of_its_cluster():
    assert cluster_config(ClusterPlan(), "d").transport == "shared-memory"
    assert cluster_config(ClusterPlan(settings={"transport": "zeromq"}), "d").transport == "zeromq"
