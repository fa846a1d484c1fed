"""Which runs a search has, and their order."""

import pytest

from conclave.tools.explore.model.waits import PAUSE_TTL_S
from conclave.tools.explore.plan.choice import Choice, choose_runs
from conclave.tools.explore.plan.planned_run import read_name
from conclave.tools.explore.plan.points import find_points
from tests.tools.explore.recorded import APP, record, run_of, scenario_of

SCENARIO = scenario_of(APP + "steps: [exec: a, expect: b]")
WRITES = [record(11, "put", "a"), record(12, "put", "a"), record(13, "put", "b")]


def names(records, **choice):
    clean = run_of(records, steps_ms=(10, 20))
    points = find_points([clean] * 3, SCENARIO.owners, str).seen
    return list(map(str, choose_runs(SCENARIO, clean, points, Choice(**choice))))


def faults(records, point, **choice):
    found = (name.partition(" at ") for name in names(records, **choice))
    return {fault for fault, _, at in found if at == point}


def grant(ttl_s):
    return record(1, "grant", lease="1a", ttl_s=ttl_s)


@pytest.mark.parametrize(
    ("verb", "more", "expected"),
    [
        ("put", {}, "crash lost reject delay"),
        ("put", {"outcome": "error"}, "crash reject delay"),
        ("range", {}, "crash reject delay"),
        ("watch", {"request": "from rev 2"}, "crash reject delay gap"),
        ("watch", {"request": "prefix, from now"}, "crash reject delay"),
        ("event", {}, "crash delay gap"),
    ],
)
def test_point_gets_the_faults_that_can_be_injected_there(verb, more, expected):
    assert faults([record(11, verb, "k", **more)], f"app {verb} k") == set(expected.split())


def test_service_is_down_during_actions_only():
    assert names(WRITES, faults=["down"]) == ["down at app step 1"]


def test_pause_needs_a_living_lease():
    records = [grant(3), record(2, "range", "early"), record(11, "put", "a")]
    records += [record(21, "revoke", lease="1a"), record(22, "put", "b")]

    assert {*names(records, faults=["pause"])} == {"pause at app put a", "pause at app step 1"}


def test_replica_is_not_paused_at_a_step_before_it_has_a_lease():
    records = [record(11, "grant", lease="1a", ttl_s=3), record(12, "put", "a")]

    assert names(records, faults=["pause"]) == ["pause at app put a"]


def test_pause_past_a_long_lease_has_to_be_named():
    records = [grant(PAUSE_TTL_S + 1), *WRITES]

    assert "pause" not in faults(records, "app put a")
    assert faults(records, "app put a", faults=["pause"]) == {"pause"}


def test_crash_at_each_different_write_comes_first():
    assert names(WRITES, faults=["crash", "lost", "down"]) == [
        "crash at app put a",
        "crash at app put b",
        "down at app step 1",
        "lost at app put a",
        "lost at app put b",
        "crash before app put a",
        "crash before app put b",
        "crash at app put a #2",
        "lost at app put a #2",
        "crash before app put a #2",
    ]


def test_writes_precede_events_reads_repetitions_the_start_and_heartbeats():
    start = [record(1, "range", "settings"), record(2, "put", "a")]
    steps = [record(11, "keep-alive"), record(12, "range", "a"), record(13, "event", "a")]
    steps += [record(14, "put", "a"), record(15, "put", "a")]

    found = names(start + steps, faults=["delay"])

    assert [each.removeprefix("delay at app ") for each in found] == [
        "put a #2",
        "event a",
        "range a",
        "put a #3",
        "put a",
        "range settings",
        "keep-alive",
    ]


def test_keys_take_turns_and_a_new_number_is_a_repetition():
    writes = [("a", "try 1"), ("a", "try 2"), ("a", "done"), ("b", "done")]
    records = [record(at, "put", key, request=it) for at, (key, it) in enumerate(writes, 11)]

    assert names(records, faults=["lost"]) == [
        f"lost at app put {each}" for each in ("a", "b", "a #3", "a #2")
    ]


def test_only_takes_runs_and_points_in_their_order_and_each_once():
    only = ["delay at app put b", "app put a #2", "lost at app put a #2"]

    assert names(WRITES, only=list(map(read_name, only)), faults=["lost", "delay"]) == [
        "delay at app put b",
        "lost at app put a #2",
        "delay at app put a #2",
    ]


def test_only_takes_a_point_that_a_whole_search_leaves_out():
    records = [record(11 + each, "range", "a") for each in range(8)]

    assert not faults(records, "app range a #5")
    assert faults(records, "app range a #5", only=[read_name("app range a #5")]) == {
        "crash",
        "reject",
        "delay",
    }


def test_shards_divide_the_runs():
    shards = [names(WRITES, shard=(number, 3)) for number in (1, 2, 3)]

    assert all(shards)
    assert sorted(name for each in shards for name in each) == sorted(names(WRITES))


def test_run_keeps_its_shard_if_other_points_are_missing():
    assert {*names(WRITES[2:], shard=(1, 2))} < {*names(WRITES, shard=(1, 2))}
