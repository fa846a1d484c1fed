"""The drills that come with conclave are valid and have a title."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from conclave.tools.drill.library import NAMES, built_in
from conclave.tools.scenario.plan.file import read_drill, write_drill
from conclave.tools.scenario.plan.service import ServiceBudget
from conclave.tools.scenario.plan.validate import validate_drill

PROMISED = (
    "leader-kill",
    "follower-kill",
    "leader-pause",
    "majority-loss",
    "minority-partition",
    "one-way-cut",
    "ring-partition",
    "flapping-link",
    "wan-latency",
    "lossy-5",
    "slow-disk",
    "power-loss-all",
    "rolling-restart",
    "membership-churn",
    "snapshot-catchup",
    "clock-skew",
    "leader-transfer-under-load",
    "kill-during-compaction",
    "disk-loss",
    "quorum-recovery",
    "restore-backup",
    "chaos",
    "kube-leader-kill",
    "kube-operator",
    "kube-quorum-loss",
    "kube-rolling-restart",
    "kube-slow-disk",
)


def test_all_are_there() -> None:
    assert sorted(NAMES) == sorted(PROMISED)


@pytest.mark.parametrize("name", PROMISED)
def test_drill_is_possible_and_has_a_title(name: str) -> None:
    drill = built_in(name)
    size = drill.cluster.nodes if drill.cluster else 3

    validate_drill(drill, [f"n{number}" for number in range(1, size + 1)])
    assert drill.name == name
    assert 40 < len(drill.title) < 100
    assert drill.budget.unavailable_max_ms is not None
    assert read_drill(write_drill(drill), "x.yaml", {}) == drill


def test_drills_on_kubernetes_differ_only_in_faults_and_budgets() -> None:
    """A correction of one file belongs into the others too."""
    names = [name for name in NAMES if name.startswith("kube-") and name != "kube-operator"]
    drills = [built_in(name) for name in names]
    services = [
        {name: replace(plan, budget=ServiceBudget()) for name, plan in drill.services.items()}
        for drill in drills
    ]

    assert len(services) == 4
    assert all(each == services[0] for each in services)
    assert len({(drill.workload, drill.steady) for drill in drills}) == 1
