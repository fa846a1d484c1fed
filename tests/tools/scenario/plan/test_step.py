"""Steps send the parameters of their commands."""

from __future__ import annotations

from inspect import signature

import pytest

from conclave.tools.api.cluster import Cluster
from conclave.tools.scenario.plan.file import read_drill
from conclave.tools.scenario.plan.step import STEP_TYPES, Command

LIFETIME_MS = 9_000.4


def sent(step: str) -> dict[str, object]:
    """Return the parameters that have a value."""
    (read,) = read_drill(f"steps: [{step}]", "x.yaml", {}).steps
    assert isinstance(read, Command)
    return {name: value for name, value in read.params(LIFETIME_MS).items() if value}


@pytest.mark.parametrize(
    ("step", "params"),
    [
        ("pause: n1", {"nodes": ("n1",), "for_ms": 9_000}),
        ("pause: {nodes: n1, for: 1.5s}", {"nodes": ("n1",), "for_ms": 1_500}),
        ("{stop: {nodes: n1, timeout: 3s}}", {"nodes": ("n1",), "timeout_ms": 3_000}),
        ("partition: {groups: n1/n2, majority_lost: true}", {"groups": (("n1",), ("n2",))}),
        ("kill: Leader", {"nodes": ("leader",)}),
        ("kill: 2 Of Followers", {"nodes": ("2 of followers",)}),
        ("partition: N1/Lockd", {"groups": (("n1",), ("lockd",))}),
        ("link: {ways: Leader-N2, delay: 1ms}", {"ways": ("leader-n2",)}),
        ("transfer: N2", {"to": "n2"}),
        ("heal: {nodes: N1}", {"nodes": ("n1",)}),
    ],
)
def test_step_sends_its_parameters(step: str, params: dict[str, object]) -> None:
    assert params.items() <= sent(step).items()
    assert "majority_lost" not in sent(step)


def test_killed_nodes_restart_when_the_drill_must_be_over() -> None:
    assert sent("kill: all")["restart_after_ms"] == 9_000


def test_rolling_kill_restarts_each_node_at_once() -> None:
    assert "restart_after_ms" not in sent("kill: {nodes: all, rolling: true, gap: 1s}")


def test_start_need_not_wait() -> None:
    (step,) = read_drill("steps: [{start: {wait: false}}]", "x.yaml", {}).steps

    assert isinstance(step, Command)
    assert step.params(LIFETIME_MS) == {"nodes": ("down",), "wait": False}


UNLIKE_PYTHON = {"sleep", "wait", "exec", "expect", "test", "heal", "snapshot", "restore"}
"""Python has `time.sleep`, `wait_…` and `subprocess`. Its `heal` takes nodes and links alike.
Its `restore` is for saved states."""
SAID_OTHERWISE = {"majority_lost"}
"""Only drill files ask whether a step is meant."""


def test_python_has_every_command_of_drill_files_with_its_parameters() -> None:
    missing = []
    for name in STEP_TYPES.keys() - UNLIKE_PYTHON:
        known = {each.strip("_") for each in signature(getattr(Cluster, name)).parameters}
        for field in {*STEP_TYPES[name].__struct_fields__} - SAID_OTHERWISE:
            if not {field, field.removesuffix("_ms")} & known:
                missing.append(f"{name}({field})")

    assert missing == []
