"""On a target, faults are allowed for one member at a time, and only while all others are
healthy."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from conclave.cluster.engine.guard import SILENT_NS, check_hit
from conclave.cluster.engine.member_network import isolated
from conclave.cluster.model.errors import Unsafe
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.table import Node, Table
from conclave.node.metrics.status_page import AlarmFlag, StatusPageReader

NOW_NS = 10 * SILENT_NS


def member(name: str, state: State = State.RUNNING, **page: int) -> Node:
    found = SimpleNamespace(**{"updated_at_ns": NOW_NS, "alarms": 0, "leader": 1, **page})
    reader = cast("StatusPageReader", SimpleNamespace(status=lambda: found))
    expected: Any = {"expected": page.get("expected", 0)}
    return Node(
        name=name, member_id=ord(name), endpoint="", page=reader, state=state, exit=expected
    )


def hit(nodes: list[Node], *names: str, cut: tuple[str, ...] = (), loss: bool = False) -> None:
    check_hit(Table(nodes), names, cut, NOW_NS, quorum_loss=loss)


def test_one_of_three_healthy_members_may_be_hit() -> None:
    hit([member("a"), member("b"), member("c")], "b")


@pytest.mark.parametrize(
    ("sick", "reason"),
    [
        (member("a", State.EXITED), "a is exited"),
        (member("a", updated_at_ns=NOW_NS - 2 * SILENT_NS), "a is not responding"),
        (member("a", alarms=int(AlarmFlag.NOSPACE)), "a has raised an alarm: NOSPACE"),
        (member("a", leader=0), "a has no leader"),
    ],
)
def test_no_member_is_hit_while_another_is_not_healthy(sick: Node, reason: str) -> None:
    with pytest.raises(Unsafe, match=reason):
        hit([sick, member("b"), member("c")], "b", loss=True)


@pytest.mark.parametrize("state", [State.PAUSED, State.STOPPED])
def test_member_that_conclave_has_hit_counts_for_the_quorum_only(state: State) -> None:
    nodes = [member("a", state), member("b"), member("c"), member("d"), member("e")]

    hit(nodes, "b")
    with pytest.raises(Unsafe, match="2 of 5 members would remain, but quorum requires 3"):
        hit(nodes, "b", "c")
    hit(nodes, "b", "c", loss=True)


def test_member_that_conclave_has_killed_or_cut_off_is_no_trouble() -> None:
    killed = member("a", State.EXITED, expected=1)
    hit([killed, member("b"), member("c"), member("d"), member("e")], "b")
    with pytest.raises(Unsafe, match="1 of 3"):
        hit([member("a", leader=0), member("b"), member("c")], "b", cut=("a",))


def test_member_is_isolated_without_links_in_either_direction() -> None:
    members = {"a": 1, "b": 2, "c": 3}

    assert isolated(members, {(1, 2), (2, 1), (1, 3), (3, 1)}) == {"a"}
    assert isolated(members, {(1, 2), (1, 3)}) == set()
    assert isolated(members, set()) == set()
    assert isolated({"only": 1}, set()) == set()
