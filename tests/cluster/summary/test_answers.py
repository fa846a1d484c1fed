"""The answers of the summary in the states that a real cluster takes long to reach."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import pytest

from conclave.cluster.model.summary import SummaryAnswer
from conclave.cluster.repair.plan.choice import Step
from conclave.cluster.summary.backups import backups_answer
from conclave.cluster.summary.health import health_answer
from conclave.cluster.summary.journal import Journal
from conclave.cluster.summary.repairs import Automatic, Waiting, repairs_answer
from conclave.tools.terminal.view.health_view import health_lines

NOW = datetime(2027, 1, 10, 12, tzinfo=UTC)
VERIFIED = {
    "time": "2027-01-10T11:00:00.000Z",
    "directory": "/backups",
    "problems": [],
    "snapshots": 2,
    "unsaved": "",
    "encrypted": 0,
}
BACKUPS = {
    "every_ms": 3_600_000,
    "directory": "/backups",
    "encrypted": False,
    "newest": {"time": "2027-01-10T11:30:00.000Z", "revision": 7},
    "age_ms": 1_000,
    "lag_ms": 200,
    "revision": 9,
    "verified": VERIFIED,
    "error": "",
    "hint": "",
    "overdue": False,
}
DAMAGED = VERIFIED | {"problems": [{"path": "a.db", "text": "a.db is cut short"}]}
START = Step(action="start", node="n2", finding="n2 is down")


def event(seq: int, kind: str, **facts: Any) -> dict[str, Any]:
    return {"seq": seq, "ts": f"2027-01-10T11:45:0{seq}.000Z", "type": kind, **facts}


def of_backups(changes: dict[str, Any], *events: dict[str, Any]) -> SummaryAnswer:
    backups: Any = BACKUPS | changes
    return backups_answer("prod", backups, Journal(events).unverified, NOW)


def texts(answer: SummaryAnswer) -> list[str]:
    return [each["text"] for each in answer["notes"]]


@pytest.mark.parametrize(
    ("changes", "verdict"),
    [
        ({"newest": None, "age_ms": None}, "none yet"),
        ({"age_ms": None}, "not confirmed yet"),
        ({"verified": None}, "current, not verified yet"),
        ({"verified": VERIFIED | {"snapshots": 0}}, "current, not verified yet"),
        ({"verified": VERIFIED | {"encrypted": 3}}, "current, only checksums verified"),
        ({"verified": VERIFIED | {"unsaved": "gap"}}, "current, but incomplete when verified"),
        (
            {"verified": VERIFIED | {"time": "2027-01-07T12:00:00.000Z"}},
            "current, not verified for 3d0h",
        ),
        ({"error": "the disk is full"}, "failing"),
        ({"overdue": True, "verified": DAMAGED}, "overdue, damaged"),
    ],
)
def test_backups_are_good_only_if_current_and_verified(
    changes: dict[str, Any], verdict: str
) -> None:
    answer = of_backups(changes)

    assert answer["text"] == verdict
    assert (of_backups({})["level"], answer["level"] == "good") == ("good", False)


def test_verification_that_was_not_completed_counts_until_the_next() -> None:
    failed = event(1, "backup.unverified", reason="no space", hint="free some")

    answer = of_backups({}, failed)

    assert (answer["text"], answer["notes"][0]["hint"]) == (
        "current, verification failing",
        "free some",
    )
    assert of_backups({}, failed, event(2, "backup.verified"))["text"] == "current and verified"


def test_health_has_the_next_steps_of_the_command() -> None:
    health: Any = {
        "cluster": "prod",
        "state": "degraded",
        "may_fail": 0,
        "not_seen": [],
        "reasons": [
            {"member": "n1", "code": "late", "text": "n1 is slow", "symptom": True, "hint": "look"},
            {"member": "n2", "code": "down", "text": "n2 is down", "hint": "start it"},
        ],
        "warnings": [{"member": None, "code": "disk-low", "text": "low", "hint": "free some"}],
    }
    lines = health_lines(health)

    hints = [each["hint"] for each in health_answer(health)["notes"]]

    assert hints == ["start it", "look", "free some"]
    assert [f"  try: {each}" for each in hints] == [each for each in lines if "try:" in each]


def test_repair_that_was_given_up_comes_before_those_that_go_on() -> None:
    alert: Any = {"code": "repair-abandoned", "member": "n3", "text": "needs", "hint": "look"}
    waiting = [Waiting(Step(action="defrag", finding="it is full"), 2_500, None)]

    answer = repairs_answer(Automatic(warnings=[alert], waiting=waiting), [START], [])

    assert (answer["text"], answer["notes"][0]["hint"]) == ("given up, needs a person", "look")
    assert texts(answer)[1:] == [
        "Starting n2, because n2 is down",
        "Will defragment in 2s. The problem: it is full",
    ]


def test_past_repairs_are_sentences_with_the_newest_first() -> None:
    events = [
        event(1, "repair.started", node="n2", action="start", by="supervisor", evidence="down"),
        event(2, "repair.failed", node="n2", action="start", reason="no store", ms=5),
        event(
            3, "repair.started", node="n2", action="replace", by="command", evidence="it is lost"
        ),
        event(4, "node.serving", node="n2"),
        event(5, "repair.finished", node="n2", action="replace", ms=2_000),
    ]

    answer = repairs_answer(None, [], Journal(events).repairs)

    assert answer["text"] == "automatic repair is off"
    assert texts(answer) == [
        "Replaced n2 on request in 2s, because it is lost",
        "Failed to start n2: no store",
    ]


def test_step_that_only_a_person_takes_is_not_promised() -> None:
    step = Step(action="recover", finding="the quorum is lost", obstacle="it loses writes")
    waiting = Waiting(step, 9_000, "automatic repairs are paused", "recover it")

    answer = repairs_answer(Automatic(waiting=[waiting]), [], [])

    assert (answer["text"], answer["notes"][0]["hint"]) == ("waiting for a person", "recover it")
    assert texts(answer) == [
        "Will not repair the cluster: it loses writes. The problem: the quorum is lost"
    ]


def test_snapshot_of_an_unchanged_cluster_also_has_the_age_that_health_names() -> None:
    newest = "Newest snapshot: 30m00s ago, revision 7."

    skipped = of_backups({"every_ms": 600_000, "age_ms": 20_000})
    taken = of_backups({"every_ms": 600_000, "age_ms": 1_799_000})

    assert texts(skipped)[0] == f"{newest} It still had all data 20s ago."
    assert texts(taken)[0] == newest
