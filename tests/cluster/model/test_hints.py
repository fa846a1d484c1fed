"""A hint does not lead to another cluster."""

import pytest

from conclave.cluster.model.hints import for_cluster


@pytest.mark.parametrize(
    "hint",
    [
        "conclave down{}, then conclave up{}",
        "free space or repair the disk, then conclave start n2{}",
        "conclave replace n2 --user root{}",
        "conclave up --timeout 60s{}",
        "conclave up -c NEW, then conclave snapshot restore FILE -c NEW",
        "for a cluster: conclave rm NAME; for a service: conclave service rm NAME",
    ],
)
def test_commands_name_the_cluster_unless_they_name_one(hint):
    plain = hint.replace("{}", "")

    assert for_cluster("shop", plain) == hint.replace("{}", " -c shop")
    assert for_cluster("default", plain) == plain
