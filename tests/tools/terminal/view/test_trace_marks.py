"""The events of a cluster that appear between the records of a trace."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.document import Event
from conclave.tools.terminal.view.trace_marks import Mark, around, marks_of


def event(time_s: float, kind: str, node: str | None = None, **facts: Any) -> Event:
    return {"ts": rfc3339(datetime.fromtimestamp(time_s, UTC)), "type": kind, "node": node, **facts}


def link(time_s: float, kind: str, target: str, number: int = 1) -> Event:
    return event(time_s, kind, target=target, text="blocked", fault=number)


def test_faults_of_one_command_share_a_mark() -> None:
    events = [
        link(1, "fault.set", "app:n1"),
        link(1, "fault.hit", "app:n1"),
        link(1.01, "fault.set", "app:n2"),
        link(2, "fault.set", "app:n3"),
        link(3, "fault.expired", "app:n1"),
    ]

    assert marks_of(events, ["app"]) == [
        Mark(1000, "fault: blocked on app:n1 app:n2"),
        Mark(2000, "fault: blocked on app:n3"),
        Mark(3000, "healed: blocked on app:n1"),
    ]


def test_other_services_and_the_members_of_a_stopping_cluster_have_no_marks() -> None:
    events = [
        event(1, "service.exited", "other", code=1),
        event(2, "service.exited", "app", code=0),
        event(3, "node.exited", "n1", code=None, signal="SIGKILL"),
        event(4, "cluster.stopping"),
        event(5, "node.exited", "n2", code=0),
        event(6, "cluster.starting"),
        event(7, "leader.elected", "n2", term=3),
    ]

    assert [mark.text for mark in marks_of(events, ["app"])] == [
        "app exited: exit code 0",
        "n1 exited: SIGKILL",
        "cluster stopping",
        "cluster starting",
        "new leader: n2, term 3",
    ]


def test_events_reach_from_the_start_of_a_service_to_its_removal() -> None:
    healed = [link(1, "fault.set", "n1:n2", 1), link(2, "fault.cleared", "n1:n2", 1)]
    active = link(3, "fault.set", "n1:n3", 2)
    life = [event(5, "service.spawned", "app"), event(8, "service.removed", "app")]
    events = [*healed, active, event(4, "quorum.lost"), *life, event(9, "quorum.lost")]

    assert around(events, ["app"], 6000) == [active, *life]
    assert around(events, ["app"], 6000, since_ms=5500) == [active, life[1]]
