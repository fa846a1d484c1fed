"""Random selectors of a drill become names."""

from __future__ import annotations

from random import Random

from conclave.cluster.model.selector import Candidate
from conclave.cluster.model.state import State
from conclave.tools.scenario.plan.step import Kill
from conclave.tools.scenario.run.selectors import resolve_choices

LEADER, PAUSED = Candidate("n1", State.RUNNING, leads=True), Candidate("n2", State.PAUSED)


def victims(*nodes: Candidate) -> set[tuple[str, ...]]:
    step = Kill(nodes=("any-follower",))
    return {resolve_choices(step, list(nodes), Random(seed)).nodes for seed in range(20)}


def test_fault_for_a_random_node_takes_a_paused_one_last() -> None:
    assert victims(LEADER, PAUSED, Candidate("n3", State.RUNNING)) == {("n3",)}
    assert victims(LEADER, PAUSED) == {("n2",)}
