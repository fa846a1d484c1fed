"""A drill that a target cannot do is refused before anything starts."""

from __future__ import annotations

import pytest

from conclave.tools.drill.library import built_in
from conclave.tools.drill.run.script import drill as decorator
from conclave.tools.drill.target.ability import (
    faults_of,
    objection_to,
    permission_for,
    refuse_impossible,
)
from conclave.tools.drill.target.preset import ACTIONS
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.file import read_drill

ALL = dict.fromkeys("abc", ACTIONS)
"""Three members that have all commands."""


def refusal(step: str, **members: tuple[str, ...]) -> str:
    drill = read_drill(f"steps: [{step}]", "d.yaml", {})
    with pytest.raises(BadDrill) as refused:
        refuse_impossible(drill, {**ALL, **members}, quorum_loss=False)
    return refused.value.message


@pytest.mark.parametrize(
    ("step", "reason"),
    [
        ("slow: {nodes: leader, fsync: 50ms}", "not supported on a target"),
        ("add", "a target's membership cannot be changed"),
        ("compact", "other clients may need the key history"),
        ("kill: {nodes: a, power_loss: true}", "power loss"),
        ("kill: {nodes: a, signal: SIGTERM}", "but not the signal SIGTERM"),
        ("kill: {nodes: a, lose_disk: true}", "does not manage a target's data"),
        ("snapshot", "does not manage a target's data"),
        ("restore", "does not manage a target's data"),
        ("recover", "does not manage a target's data"),
        ("kill: majority", "the cluster would lose quorum"),
        ("partition: ring", "only isolating whole members"),
        ("partition: {groups: 'a,b'}", "each group must be a single member"),
        ("parallel: [[{sleep: 1s}, add]]", "steps[0].parallel[0][1] add"),
    ],
)
def test_refusal_names_the_step_and_the_reason(step: str, reason: str) -> None:
    assert reason in refusal(step)


def test_fault_needs_the_command_that_undoes_it() -> None:
    assert "b has no command 'start', which undoes 'kill'" in refusal("kill: leader", b=("kill",))
    assert "b has no command 'pause'" in refusal("pause: b", b=("kill", "start"))
    drill = read_drill("steps: [{kill: a}]", "d.yaml", {})
    refuse_impossible(drill, {**ALL, "b": ()}, quorum_loss=False)


def test_control_planes_and_clusters_with_settings_are_refused() -> None:
    assert "the target's keys" in objection_to(built_in("kube-leader-kill"), ALL)
    assert "a dedicated cluster" in objection_to(built_in("snapshot-catchup"), ALL)
    assert objection_to(built_in("majority-loss"), ALL) == "with --allow-quorum-loss"
    assert objection_to(built_in("leader-kill"), ALL) == ""


def test_plan_names_the_members_that_may_be_hit() -> None:
    drill = read_drill("steps: [{kill: leader}, {sleep: 1s}, {pause: b}]", "d.yaml", {})

    assert list(faults_of(drill, ALL)) == ["kill leader (a, b, c)", "pause b (b)"]


def test_permission_has_the_faults_of_all_lists_of_steps_and_no_others() -> None:
    drill = read_drill("steps: [{pause: b}]\nalways: [{defrag: a}, resume]", "d.yaml", {})

    found = permission_for([drill], ALL, quorum_loss=False, compaction=True)

    assert (found.faults, found.compaction) == ({"pause": ("b",), "defrag": ("a",)}, False)


def test_steps_of_always_are_refused_like_others() -> None:
    drill = read_drill("steps: [heal]\nalways: [compact]", "d.yaml", {})

    assert objection_to(drill, ALL) == "with --allow-compaction"


def test_python_drill_gets_the_faults_that_it_declares_or_all() -> None:
    members = {**ALL, "b": ("pause", "resume")}

    def faults(**keys: object) -> dict[str, tuple[str, ...]]:
        script = decorator(**keys)(lambda cluster, load: None)
        return permission_for([script], members, quorum_loss=False, compaction=False).faults

    assert faults(faults=["kill"]) == {"kill": ("a", "c")}
    assert faults(faults=[]) == {}
    assert [*faults()] == ["kill", "stop", "restart", "pause", "partition", "transfer", "defrag"]
    with pytest.raises(BadDrill, match="unknown fault 'kil'"):
        faults(faults=["kil"])


def test_key_of_fresh_needs_a_prefix() -> None:
    service = "{run: ./shop, fresh: {key: /shop/price, command: ./price}}"
    drill = read_drill(f"steps: [heal]\nservices: {{shop: {service}}}", "d.yaml", {})
    flags = {"quorum_loss": False, "compaction": False}

    assert permission_for([drill], ALL, **flags, prefixes=["/shop/"]).prefixes == ("/shop/",)
    with pytest.raises(BadDrill, match=r"services\.shop\.fresh: the key '/shop/price'"):
        permission_for([drill], ALL, **flags)
