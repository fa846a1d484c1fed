"""The verdict on what members report. n2 leads, and the election timeout is 500 ms."""

from __future__ import annotations

from itertools import combinations
from math import inf
from typing import Any

import pytest

from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.health import of_members
from conclave.cluster.supervisor.health_monitor import MARKS_MAX, LogGrowth
from tests.support.status_document import health_document

MS = 1_000_000
DEAD = {"process": State.EXITED}
EXTERNAL = {"process": None, "report_age_ms": None, "follows": None}


def verdict(health: HealthDocument) -> tuple[str, int, list[tuple[str | None, str]]]:
    return (
        health["state"],
        health["may_fail"],
        [(r["member"], r["code"]) for r in health["reasons"]],
    )


def states(health: HealthDocument) -> list[str]:
    return [member["state"] for member in health["members"]]


@pytest.mark.parametrize(("size", "may_fail"), [(2, 0), (3, 1), (4, 1), (5, 2)])
def test_healthy_cluster_may_lose_all_beyond_a_quorum(size: int, may_fail: int) -> None:
    assert verdict(health_document(size)) == ("healthy", may_fail, [])


def test_single_member_needs_no_contact() -> None:
    health = health_document(1, leader="n1", n1={"contact_age_ms": None, "follows": "n1"})

    assert verdict(health) == ("healthy", 0, [])


@pytest.mark.parametrize(
    ("facts", "code", "state", "text"),
    [
        (DEAD, "down", "unavailable", "n3 is down (exited)"),
        ({"process": State.STOPPING}, "down", "unavailable", "n3 is down (stopping)"),
        ({"process": State.STARTING}, "starting", "unavailable", "n3 is starting"),
        ({"process": State.PAUSED}, "paused", "unavailable", "n3 is paused"),
        ({"report_age_ms": None}, "silent", "unavailable", "n3 has not reported yet"),
        ({"report_age_ms": 800.0}, "silent", "unavailable", "n3 has not reported for 0.8 s"),
        ({"corrupt": True}, "corrupt", "unavailable", "n3 has corrupt data"),
        ({"contact_age_ms": None}, "out-of-touch", "unavailable", "with leader n2 yet"),
        ({"contact_age_ms": 800.0}, "out-of-touch", "unavailable", "leader n2 for 0.8 s"),
        ({"follows": None}, "out-of-touch", "unavailable", "n3 is not following leader n2"),
        ({"round_trip_ms": 600.0}, "late", "degraded", "takes 600 ms"),
        ({"behind_ms": 1_500.0}, "behind", "degraded", "n3 is 1.5 s behind"),
        ({"disk_wait_ms": 1_500.0}, "behind", "degraded", "n3 has a stalled disk"),
        ({"disk_wait_ms": 6_500.0}, "stalled", "unavailable", "a write has waited for 6.50 s"),
    ],
)
def test_one_ill_member_degrades_the_cluster(
    facts: dict[str, Any], code: str, state: str, text: str
) -> None:
    health = health_document(n3=facts)

    assert verdict(health) == ("degraded", 0, [("n3", code)])
    assert states(health) == ["healthy", "healthy", state]
    assert text in health["reasons"][0]["text"]


def test_figures_at_their_limits_are_healthy() -> None:
    facts = {"report_age_ms": 750, "contact_age_ms": 750, "round_trip_ms": 500, "behind_ms": 1_000}

    assert verdict(health_document(n3=facts)) == ("healthy", 1, [])


def test_late_members_still_form_a_quorum() -> None:
    late = {"round_trip_ms": 600.0}

    assert verdict(health_document(n1=late, n3=late))[:2] == ("degraded", 0)


def test_leader_without_a_quorum_is_unavailable() -> None:
    health = health_document(n1=DEAD, n3={"contact_age_ms": 900.0})

    assert verdict(health) == (
        "unavailable",
        0,
        [(None, "no-quorum"), ("n1", "down"), ("n3", "out-of-touch")],
    )


def test_no_member_is_healthy_without_a_leader() -> None:
    health = health_document(leader=None)

    assert verdict(health) == ("unavailable", 0, [(None, "no-leader")])
    assert states(health) == ["unavailable"] * 3


def test_frozen_leader_is_blamed_instead_of_its_followers() -> None:
    unheard = {"contact_age_ms": 900.0}

    health = health_document(n1=unheard, n2={"report_age_ms": 900.0}, n3=unheard)

    assert verdict(health) == ("unavailable", 0, [(None, "no-leader"), ("n2", "silent")])


@pytest.mark.parametrize("facts", [{"leader_committed": False}, {"stalled_ms": 6_100.0}])
def test_leader_that_commits_nothing_is_unavailable(facts: dict[str, Any]) -> None:
    state, may_fail, reasons = verdict(health_document(**facts))

    assert (state, may_fail, reasons[0]) == ("unavailable", 0, (None, "no-commit"))


@pytest.mark.parametrize("cause", [{"disk_wait_ms": 1_100.0}, {"lacks_waiting": True}])
def test_stalled_commits_are_blamed_on_their_cause(cause: dict[str, Any]) -> None:
    health = health_document(5, stalled_ms=1_100.0, n1=cause, n3=cause, n4=cause)

    assert verdict(health) == ("degraded", 0, [(name, "behind") for name in ("n1", "n3", "n4")])


def test_stalled_commits_without_a_known_cause_degrade_the_cluster() -> None:
    assert verdict(health_document(stalled_ms=1_100.0)) == ("degraded", 0, [(None, "behind")])


def test_member_with_a_stalled_disk_is_no_part_of_a_quorum() -> None:
    health = health_document(n1=DEAD, n3={"disk_wait_ms": 7_000.0})

    assert verdict(health)[2] == [(None, "no-quorum"), ("n1", "down"), ("n3", "stalled")]


def test_stalled_disk_is_named_without_a_leader() -> None:
    health = health_document(leader=None, n2={"disk_wait_ms": 1_500.0})

    assert verdict(health)[2] == [(None, "no-leader"), ("n2", "behind")]


def test_members_that_report_without_alarms_degrade_the_cluster() -> None:
    refusing = {"refusal": "user name is empty"}

    assert verdict(health_document(n1=refusing, n2=refusing)) == ("degraded", 1, [(None, "unseen")])


def test_silent_member_is_shown_with_its_refusal() -> None:
    health = health_document(n3={"report_age_ms": 800.0, "refusal": "invalid auth token"})

    assert verdict(health)[2][-1] == ("n3", "silent")
    assert health["reasons"][-1]["text"].endswith("to the supervisor: invalid auth token")


def links(size: int, *cut: str) -> dict[tuple[str, str], float]:
    """The ages of all links, of which those like "n1-n3" are cut."""
    pairs = combinations([f"n{number}" for number in range(1, size + 1)], 2)
    return {pair: inf if "-".join(pair) in cut else 900.0 for pair in pairs}


@pytest.mark.parametrize(
    ("size", "cut", "may_fail"),
    [
        (3, ["n1-n3"], 0),
        (4, ["n1-n3"], 0),
        (5, ["n1-n3"], 1),
        (5, ["n1-n3", "n4-n5"], 1),
        (5, ["n1-n3", "n1-n4", "n1-n5"], 1),
        (5, ["n1-n3", "n1-n4", "n3-n4"], 0),  # n5 reaches all, but may have the shortest log
        (5, ["n1-n4", "n1-n5", "n3-n4", "n3-n5"], 0),
        (7, ["n1-n3"], 2),
    ],
)
def test_cuts_between_followers_lower_the_count(size: int, cut: list[str], may_fail: int) -> None:
    health = health_document(size, link_ages_ms=links(size, *cut))

    assert verdict(health) == ("degraded", may_fail, [(None, "cut")] * len(cut))
    assert health["reasons"][0]["text"] == cut[0].replace("-", " and ") + " are not connected"


def test_links_of_a_learner_or_a_dead_member_are_no_reason() -> None:
    ages = links(4, "n1-n4", "n3-n4")

    assert verdict(health_document(4, n4={"voter": False}, link_ages_ms=ages)) == ("healthy", 1, [])
    assert verdict(health_document(4, n4=DEAD, link_ages_ms=ages))[2] == [("n4", "down")]


def test_count_names_the_unchecked_links_that_it_relies_on() -> None:
    ages = links(3)
    del ages["n1", "n3"]

    assert health_document()["not_seen"] == []
    assert health_document(link_ages_ms=ages)["not_seen"] == ["the links n1-n3"]
    assert health_document(link_ages_ms={})["not_seen"] == ["the links between followers"]
    assert health_document(link_ages_ms={}, n3=DEAD)["not_seen"] == []


def test_alarm_is_one_reason_and_costs_no_vote() -> None:
    full = {"alarms": ("NOSPACE",)}

    assert verdict(health_document(n1=full, n2=full)) == ("degraded", 1, [(None, "alarm")])


@pytest.mark.parametrize(
    ("alarm", "runs_etcd", "refusal"),
    [
        ("NOSPACE", False, "writes are refused (NOSPACE)"),
        ("CORRUPT", True, "writes are refused (CORRUPT)"),
        ("CORRUPT", False, "writes are refused by n3 (CORRUPT)"),
    ],
)
def test_alarm_means_that_writes_are_refused(alarm: str, runs_etcd: bool, refusal: str) -> None:
    ill = {"alarms": (alarm,), "corrupt": alarm == "CORRUPT"}

    assert health_document(n3=ill, runs_etcd=runs_etcd)["refusal"] == refusal
    assert "refusal" not in health_document(runs_etcd=runs_etcd)


@pytest.mark.parametrize(
    ("backups", "expected"),
    [
        ({"overdue": False, "error": "it failed once"}, []),
        ({}, [("the last is 3h00m old", "conclave status -c default")]),
        (
            {"age_ms": 1.0, "lag_ms": 12_000.0},
            [("the changes of the last 12.0 s are not saved in /b", "conclave status -c default")],
        ),
        (
            {"age_ms": None, "error": "the disk is full", "hint": "free it"},
            [("none has succeeded yet; the disk is full", "free it")],
        ),
    ],
)
def test_overdue_backup_degrades_the_cluster_but_no_member(backups, expected) -> None:
    usual = {"overdue": True, "age_ms": 3 * 3_600_000, "error": "", "hint": ""}
    usual |= {"every_ms": 3_600_000, "lag_ms": 0.0, "verified": None, "directory": "/b"}

    health = health_document(backups=usual | backups)

    assert [(e["text"].partition(": ")[2], e["hint"]) for e in health["reasons"]] == expected
    assert verdict(health)[:2] == ("degraded" if expected else "healthy", 1)
    assert of_members(health) == []


def test_alarm_on_the_page_of_a_dead_node_does_not_count() -> None:
    health = health_document(n3={**DEAD, "alarms": ("NOSPACE",)})

    assert verdict(health)[2] == [("n3", "down")]


def test_learner_degrades_the_cluster_and_has_no_vote() -> None:
    assert verdict(health_document(4, n4={"voter": False})) == ("healthy", 1, [])
    assert verdict(health_document(4, n4={**DEAD, "voter": False}))[:2] == ("degraded", 1)
    assert verdict(health_document(4, n1=DEAD, n3=DEAD, n4={"voter": False}))[0] == "unavailable"


def test_external_member_is_healthy_only_while_it_answers_the_leader() -> None:
    unheard = health_document(n3={**EXTERNAL, "contact_age_ms": None})

    assert verdict(health_document(n3=EXTERNAL)) == ("healthy", 1, [])
    assert verdict(unheard) == ("degraded", 0, [("n3", "out-of-touch")])
    assert unheard["reasons"][0]["text"].startswith("external member n3 ")


def test_cluster_with_an_external_leader_is_not_seen_to_be_healthy() -> None:
    assert verdict(health_document(n2=EXTERNAL)) == ("degraded", 1, [(None, "unseen")])


def grown(*marks: tuple[int, int]) -> LogGrowth:
    growth = LogGrowth(step_ms=50)
    for index, at_ms in marks:
        growth.note(index, at_ms * MS)
    return growth


def test_lag_is_the_age_of_the_oldest_missing_entry() -> None:
    growth = grown((10, 0), (20_000, 1_000), (20_000, 2_000), (20_001, 3_000))

    waited = [growth.waited_ms(done, 3_100 * MS) for done in (9, 10, 20_000, 20_001)]

    assert waited == [3_100, 2_100, 100, 0]


def test_report_from_before_an_entry_is_not_behind_it() -> None:
    assert grown((10, 0), (11, 5_000)).waited_ms(10, 4_600 * MS) == 0


def test_entries_that_a_new_log_lacks_are_forgotten() -> None:
    assert grown((10, 0), (90, 1_000), (12, 9_000)).waited_ms(12, 9_500 * MS) == 0


def test_frequent_looks_do_not_shorten_the_history() -> None:
    growth = grown(*((at, at) for at in range(1, 10 * MARKS_MAX)))

    assert growth.waited_ms(0, 10_001 * MS) == 10_000
