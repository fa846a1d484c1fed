"""The end of a fault follows from the supervisor's events."""

from __future__ import annotations

from typing import Any

import pytest

from conclave.tools.drill.run.injections import injections
from conclave.tools.scenario.plan.step import Heal, Kill, Link, Partition, Pause, Step, Transfer
from conclave.tools.scenario.run.done_step import done_step, text_of


def event(at_ms: float, kind: str, **facts: Any) -> dict[str, Any]:
    """Return an event with its time in the report."""
    return {"seq": 1, "ts": "", "t_ms": 0.0, "type": kind, "at_ms": at_ms, **facts}


def ended_ms(step: Step, answer: dict[str, Any], *events: dict[str, Any]) -> float | None:
    """Return the end of a step that was executed from 100 to 110."""
    (found,) = injections([done_step(step, answer, 100, 110)], events)
    return found.ended_ms


def life(at_ms: float, node: str, outcome: str) -> list[dict[str, Any]]:
    """Return the events of a start, and of what became of it."""
    return [
        event(at_ms, "node.starting", node=node),
        event(at_ms + 9, f"node.{outcome}", node=node),
    ]


def test_kill_ends_when_the_last_node_starts() -> None:
    killed = {"resolved": ["n1", "n2"], "done": ["n1", "n2"]}
    started = [*life(50, "n1", "serving"), *life(300, "n1", "serving")]

    assert ended_ms(Kill(nodes=("all",)), killed, *started) is None
    assert ended_ms(Kill(nodes=("all",)), killed, *started, *life(400, "n2", "serving")) == 400


def test_start_that_fails_does_not_end_a_kill() -> None:
    kill, killed, failed = Kill(nodes=("n1",)), {"done": ["n1"]}, life(200, "n1", "exited")

    assert ended_ms(kill, killed, *failed) is None
    assert ended_ms(kill, killed, *failed, *life(300, "n1", "serving")) == 300


def test_pause_ends_when_the_node_resumes() -> None:
    paused = {"resolved": ["n1"], "done": ["n1"]}

    assert ended_ms(Pause(nodes=("n1",)), paused, event(250, "node.resumed", node="n1")) == 250


def test_fault_ends_by_its_id() -> None:
    answer = {"resolved": ["n1"], "faults": [{"id": 7}, {"id": 8}]}
    events = [
        event(200, "fault.cleared", fault=6),
        event(300, "fault.expired", fault=7),
        event(350, "fault.cleared", fault=8),
    ]

    assert ended_ms(Partition(groups=(("n1",),)), answer, *events) == 350


def test_step_without_duration_ends_when_it_returns() -> None:
    assert ended_ms(Transfer(), {"from": "n1", "to": "n2", "term": 3, "ms": 9}) == 110


def test_transfer_names_the_new_leader() -> None:
    answer = {"from": "n1", "to": "n2", "term": 3, "ms": 9}

    assert text_of(done_step(Transfer(), answer, 100, 110)) == "transfer → n2"
    assert text_of(done_step(Transfer(to="n2"), answer, 100, 110)) == "transfer n2"


def test_rows_are_numbered_in_the_order_of_time() -> None:
    killed = {"resolved": ["n1"], "done": ["n1"]}
    done_steps = [done_step(Heal(), {"resolved": []}, 900, 901)]
    done_steps.append(done_step(Kill(nodes=("leader",)), killed, 100, 110))

    rows = injections(done_steps, [])

    assert [(row.number, row.text, row.harmful) for row in rows] == [
        (1, "kill leader → n1", True),
        (2, "heal", False),
    ]


def test_fault_without_a_hit_is_idle() -> None:
    step = done_step(
        Link(ways=("app-n1",), blocked=True), {"faults": [{"id": 1}], "resolved": []}, 1, 2
    )
    begun = {"type": "fault.set", "fault": 1, "kind": "link", "at_ms": 1.5}

    assert injections([step], [begun])[0].idle
    assert not injections([step], [begun, {**begun, "type": "fault.hit"}])[0].idle


def test_partition_that_cuts_no_link_is_idle() -> None:
    step = done_step(Partition(groups=(("a",), ("b",))), {"faults": [], "resolved": []}, 1, 2)

    assert injections([step], [])[0].idle


@pytest.mark.parametrize(("target", "between"), [("n2:n3", True), ("app:n3", False), ("n2", False)])
def test_fault_knows_whether_it_was_between_members(target: str, between: bool) -> None:
    step = done_step(Link(ways=(target,), blocked=True), {"faults": [{"id": 1}]}, 1, 2)
    begun = {"type": "fault.set", "fault": 1, "kind": "link", "target": target, "at_ms": 1.5}

    assert injections([step], [begun], ["n1", "n2", "n3"])[0].between_members is between
