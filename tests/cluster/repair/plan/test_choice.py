"""The choice of the next steps, and their hints."""

from dataclasses import replace
from itertools import product
from typing import get_args

import pytest

from conclave.cluster.members.rules.inspection import Inspection, Store
from conclave.cluster.members.rules.member import Condition, Member
from conclave.cluster.methods.table import refused_in
from conclave.cluster.model.capabilities import MAINTAINED, OBSERVED
from conclave.cluster.model.hints import command
from conclave.cluster.repair.plan.choice import next_steps
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.plan.situation import (
    Situation,
    SlowLeader,
    Space,
)
from tests.support.hints import commands_in

MIB = 1 << 20
SLOW = SlowLeader(name="n1", finding="slow", successor="n2")


def situation(conditions="healthy healthy healthy", **facts):
    members = [
        Member(name=f"n{number}", condition=each, finding=each)
        for number, each in enumerate(conditions.split(), 1)
    ]
    serves = 2 * sum(each.serves for each in members) > len(members)
    return Situation(members=members, **{"serves": serves, **facts})


def etcd(release, conditions):
    now = situation(conditions, runs_etcd=True)
    return replace(now, members=[replace(each, release=release) for each in now.members])


def space(contents, **facts):
    return Space(finding="full", contents=contents, **facts)


def steps_of(now):
    """A step that is left to a person is in brackets."""
    return ", ".join(f"({e.id})" if e.obstacle else e.id for e in next_steps(now))


@pytest.mark.parametrize(
    ("conditions", "facts", "steps"),
    [
        ("healthy healthy healthy", {}, ""),
        ("healthy slow away", {}, ""),
        ("down down healthy", {}, "start n1, start n2"),
        ("healthy healthy unseen", {}, "(start n3)"),
        ("lost healthy healthy", {}, "replace n1"),
        ("corrupt healthy slow", {}, "replace n1"),
        ("lost down healthy", {}, "start n2, (replace n1)"),
        ("lost away healthy", {}, "(replace n1)"),
        ("lost lost down", {}, "(recover)"),
        ("lost healthy", {}, "(recover)"),
        ("lost healthy healthy", {"verified": frozenset({"n2"})}, "(replace n1)"),
        ("lost healthy healthy", {"verified": frozenset({"n2", "n3"})}, "replace n1"),
        ("lost slow slow", {"dispute": "they differ"}, "(replace n1), (examine)"),
        ("corrupt corrupt down", {"dispute": "they differ"}, "start n3, (examine)"),
        ("lost down healthy healthy healthy", {}, "start n2, replace n1"),
        ("lost down healthy healthy healthy", {"runs_etcd": True}, "start n2, (replace n1)"),
        ("lost lost healthy healthy healthy", {"runs_etcd": True}, "replace n1, replace n2"),
        ("down lost healthy healthy healthy", {"unfinished": "x"}, "start n1, (replace n2)"),
        ("down healthy healthy", {"allows_maintenance": False}, "(start n1)"),
        ("healthy healthy healthy", {"space": space("history")}, "compact"),
        ("healthy", {"space": space("history")}, "compact"),
        ("healthy healthy healthy", {"space": space("fragmentation")}, "defrag"),
        ("healthy healthy healthy", {"space": space("alarm")}, "disarm"),
        ("healthy healthy healthy", {"space": space("keys")}, "(enlarge)"),
        ("healthy healthy healthy", {"space": space("unknown")}, "(compact)"),
        ("healthy healthy down", {"space": space("history")}, "start n3, (compact)"),
        ("slow healthy healthy", {"slow_leader": SLOW}, "transfer n1"),
        ("slow slow healthy", {"slow_leader": SLOW}, "(transfer n1)"),
    ],
)
def test_steps_follow_from_the_situation(conditions, facts, steps):
    assert steps_of(situation(conditions, **facts)) == steps


@pytest.mark.parametrize(
    ("release", "step"),
    [("3.5.29", "(replace n1)"), ("3.5.30", "replace n1"), ("3.7.0", "replace n1")],
)
def test_lost_member_waits_for_another_only_if_its_release_needs_that(release, step):
    assert steps_of(etcd(release, "lost down healthy healthy healthy")) == f"start n2, {step}"


@pytest.mark.parametrize("contents", ["history", "unknown"])
def test_disputed_history_is_neither_compacted_nor_hinted_to_be(contents):
    now = situation(dispute="they differ", runs_etcd=True, space=space(contents, has_alarm=True))

    compaction, arbitration = next_steps(now)

    assert steps_of(now) == "(compact), (examine)"
    assert Hints(now, "prod").of(compaction) == Hints(now, "prod").of(arbitration)


def test_step_that_the_gate_refuses_has_its_reason_and_its_hint():
    found = Inspection(store=Store(directory="/etcd", missing_mount="/etcd"))
    members = [Member(name="a", condition="down", inspection=found), *situation().members[1:]]

    (step,) = next_steps(now := Situation(members=members))

    assert step.obstacle == "the disk of a is not mounted at /etcd"
    assert Hints(now, "prod").of(step).startswith("mount it, then conclave start a -c prod;")


@pytest.mark.parametrize(
    ("conditions", "verified", "steps"),
    [
        ("corrupt healthy healthy", "n2 n3", "replace n1"),
        ("healthy healthy healthy", "n2 n3", "(disarm)"),
        ("healthy healthy healthy", "n1 n2 n3", "disarm"),
    ],
)
def test_corrupt_alarm_comes_before_space_and_ends_only_if_all_agree(conditions, verified, steps):
    facts = {"has_corrupt_alarm": True, "runs_etcd": True, "space": space("history")}

    assert steps_of(situation(conditions, verified=frozenset(verified.split()), **facts)) == steps


@pytest.mark.parametrize("size", [1, 2, 3, 4])
def test_no_step_but_a_start_is_performed_without_a_quorum_of_others(size):
    for conditions in product(get_args(Condition), repeat=size):
        now = situation(" ".join(conditions), space=space("history"), slow_leader=SLOW)
        serving = {each.name for each in now.members if each.serves}
        for step in (each for each in next_steps(now) if not each.obstacle):
            assert step.action in ("start", "replace", "compact", "transfer"), conditions
            if step.action == "replace":
                assert len(serving - {step.node}) >= now.quorum, conditions
            if step.action == "compact":
                assert len(serving) in (size, *range(now.quorum + 1, size)), conditions
            if step.action == "transfer":
                assert len(serving) >= now.quorum, conditions


@pytest.mark.parametrize(
    ("facts", "cluster", "hint"),
    [
        ({"space": space("fragmentation")}, "default", "conclave defrag running -c default"),
        (
            {"space": space("fragmentation", has_alarm=True)},
            "a",
            "conclave defrag running -c a && conclave alarm disarm -c a",
        ),
        (
            {"space": space("unknown", quota_bytes=100 * MIB)},
            "default",
            "conclave up --rolling --quota-backend-bytes 200MiB -c default, "
            "or conclave repair -c default  #",
        ),
        ({"space": space("unknown", has_alarm=True)}, "a", "conclave repair -c a  #"),
        (
            {"space": space("keys", quota_bytes=2048 * MIB, has_alarm=True)},
            "a",
            "conclave up --rolling --quota-backend-bytes 4GiB -c a && conclave alarm disarm -c a; "
            "or delete keys",
        ),
        (
            {"space": space("unknown"), "runs_members": False},
            "a",
            "raise --quota-backend-bytes on ",
        ),
        ({"space": space("fragmentation"), "allows_maintenance": False}, "a", "defragment, as in"),
        ({"slow_leader": SLOW}, "a", "conclave transfer n2 -c a"),
    ],
)
def test_hint_names_the_least_that_helps(facts, cluster, hint):
    (step,) = next_steps(now := situation(**facts))

    assert Hints(now, cluster).of(step).startswith(hint)


def test_name_of_an_external_member_stays_one_word():
    members = [Member(name="a;b", condition="down"), *situation("healthy healthy").members]
    (step,) = next_steps(now := Situation(members=members))

    assert Hints(now, "prod").of(step) == "conclave start 'a;b' -c prod"


@pytest.mark.parametrize("kind", [OBSERVED, MAINTAINED])
def test_hints_of_a_connected_cluster_name_only_commands_that_it_permits(kind):
    facts = {
        "runs_members": False,
        "allows_maintenance": kind is MAINTAINED,
        "slow_leader": SLOW,
    }
    contents = ("unknown", "history", "fragmentation", "keys", "alarm")
    for each, conditions in product(contents, ("down lost healthy", "lost lost healthy")):
        now = situation(conditions, space=space(each, has_alarm=True), **facts)
        for step in next_steps(now):
            assert refused_in(commands_in(str(Hints(now, "prod").of(step))), kind) == [], step


def test_changed_history_leaves_every_step_to_a_person():
    change = {"member": None, "code": "history-changed", "text": "it went back", "hint": "accept"}
    now = situation("healthy healthy down", history_change=change, space=space("history"))

    assert steps_of(now) == "(examine), (start n3), (compact)"
    assert [Hints(now, "prod").of(each) for each in next_steps(now)[:2]] == ["accept", "accept"]
    assert steps_of(situation("foreign lost healthy", history_change=change)) == "(recover)"


@pytest.mark.parametrize(
    ("conditions", "hint"),
    [
        ("away down lost", "conclave start n2 -c a, then conclave replace n3 -c a"),
        ("down down lost", "conclave start n1 n2 -c a, then conclave replace n3 -c a"),
        ("away unseen lost", "bring n2 back, then conclave replace n3 -c a"),
        ("healthy down lost healthy healthy", "conclave replace n3 -c a"),
    ],
)
def test_hint_of_a_replacement_begins_with_the_members_that_it_waits_for(conditions, hint):
    now = situation(conditions)

    assert Hints(now, "a").of(next_steps(now)[-1]) == hint


def test_paused_member_is_resumed_before_a_replacement():
    first, second, third = situation("away away lost").members
    members = [first, replace(second, advice=command("resume", "n2")), third]
    (step,) = next_steps(now := Situation(members=members, serves=False))

    assert Hints(now, "a").of(step) == "conclave resume n2 -c a, then conclave replace n3 -c a"


def test_prose_is_not_joined_to_a_command_as_in_a_shell():
    (step,) = next_steps(now := situation(space=space("keys", has_alarm=True), runs_members=False))

    assert "on each member, then conclave alarm disarm -c a;" in Hints(now, "a").of(step)
