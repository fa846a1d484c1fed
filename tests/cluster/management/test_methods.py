"""The table of methods, and the refusals of the engines that a method does not permit."""

import pytest

from conclave.cluster.management.methods import METHODS
from conclave.cluster.model.external import Kind, not_permitted


def permitted(kind):
    return {name for name, method in METHODS.items() if kind in method.engines}


def test_local_cluster_has_all_methods():
    assert permitted(Kind.LOCAL) == METHODS.keys()


def test_permission_for_maintenance_adds_only_maintenance():
    added = {"compact", "defrag", "alarm.disarm", "transfer", "restart", "kv.restore"}

    assert permitted(Kind.MAINTAINED) ^ permitted(Kind.OBSERVED) == added


@pytest.mark.parametrize("kind", [Kind.TARGET, Kind.OBSERVED, Kind.MAINTAINED])
def test_each_refusal_names_a_next_step(kind):
    for name in METHODS.keys() - permitted(kind):
        assert not_permitted(name, "prod", kind, METHODS[name].engines).hint
