"""Which member differs from the majority, by the members' readings."""

import pytest

from conclave.cluster.observe.agreement import Hash, Reading, decide
from conclave.cluster.observe.observation import Alarm, Observation

VOTERS = ("m1", "m2", "m3")
ALL = frozenset({1, 2, 3})
HASH = Hash(13, 5, 111)


def reading(
    member=1, *, positions=((20, 20, 13),) * 3, members=ALL, hashed=HASH, leader=1, **status
):
    """`positions` has the commit index, the applied index and the revision of each status."""
    status = {"member_id": member, "cluster_id": 7, "leader": leader, **status}
    statuses = tuple(
        Observation(commit=c, applied=a, revision=r, **status) for c, a, r in positions
    )
    return Reading(statuses=statuses, leader=leader, members=members, hash=hashed)


def with_third(**third):
    return decide({"m1": reading(1), "m2": reading(2), "m3": reading(3, **third)}, VOTERS)


@pytest.mark.parametrize(
    ("third", "aspect"),
    [
        ({"cluster_id": 8}, "cluster"),
        ({"members": frozenset({3}), "leader": 3}, "members"),
        ({"members": None, "leader": 3}, "leader"),
        ({"positions": ((20, 20, 3),) * 3, "hashed": None}, "revision"),
        ({"positions": ((20, 20, 14),) * 3, "hashed": None}, "revision"),
        ({"positions": ((21, 21, 4), (25, 24, 7), (29, 29, 12)), "hashed": None}, "revision"),
        ({"hashed": Hash(13, 5, 222)}, "hash"),
    ],
)
def test_member_in_conflict_with_a_quorum_differs(third, aspect):
    found = with_third(**third)

    assert {name: each.aspect for name, each in found.differing.items()} == {"m3": aspect}
    assert (found.verified, found.dispute) == ({"m1", "m2"}, "")
    assert found.objection("m3").startswith("m3 differs from the majority: ")
    assert found.objection("m1") == found.doubt("m1") == ""


@pytest.mark.parametrize(
    "third",
    [
        pytest.param({"positions": ((20, 9, 3),) * 3}, id="lags"),
        pytest.param({"positions": ((19, 19, 12), (20, 20, 12), (20, 20, 13))}, id="applies"),
        pytest.param({"positions": ((21, 20, 14),) * 3}, id="is ahead of its applied index"),
        pytest.param({"positions": ((4, 4, 14),) * 3, "leader": 0}, id="has restarted"),
        pytest.param({"positions": ((20, 20, 0),) * 3, "cluster_id": 0}, id="refuses its status"),
        pytest.param({"members": None, "leader": 0}, id="is cut off"),
        pytest.param({"hashed": Hash(13, 9, 222)}, id="has compacted"),
        pytest.param({"hashed": Hash(14, 5, 222)}, id="has hashed another revision"),
    ],
)
def test_member_is_not_accused_of_what_time_explains(third):
    found = with_third(**{"hashed": None, **third})

    assert (found.differing, found.dispute, found.verified) == ({}, "", {"m1", "m2"})
    assert "was not compared" in found.doubt("m3")


@pytest.mark.parametrize("values", [(1, 2), (1, 2, 3)])
def test_without_a_majority_no_member_is_accused(values):
    readings = {f"m{n}": reading(n, hashed=Hash(13, 5, n)) for n in values}

    found = decide(readings, VOTERS)

    assert (found.differing, found.verified, found.disputed) == ({}, set(), set(readings))
    assert "no majority shows which is right" in found.doubt("m1")


def test_learner_can_differ_but_has_no_vote():
    wrong = {"positions": ((20, 20, 3),) * 3, "hashed": None}
    readings = {"m1": reading(1), "m2": reading(2, **wrong), "learner": reading(4, **wrong)}

    assert decide(readings, VOTERS).differing == {}
    assert set(decide({**readings, "m3": reading(3)}, VOTERS).differing) == {"m2", "learner"}


def test_two_of_five_can_differ_in_their_own_ways():
    readings = {f"m{n}": reading(n, hashed=Hash(13, 5, max(n, 3))) for n in range(1, 6)}

    assert set(decide(readings, list(readings)).differing) == {"m4", "m5"}


@pytest.mark.parametrize(("alarm", "objected"), [("CORRUPT", ["m2"]), ("NOSPACE", [])])
def test_only_the_corrupt_alarm_is_an_objection(alarm, objected):
    found = with_third(alarms=(Alarm(alarm, 2),))

    assert [name for name in VOTERS if found.objection(name)] == objected
