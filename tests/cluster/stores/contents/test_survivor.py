"""The plan of a recovery follows from the stores alone."""

from dataclasses import replace

import pytest

from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.state import State
from conclave.cluster.stores.contents.survivor import NewestBackup, NodeFacts, Survey, plan
from conclave.cluster.stores.formats.interface import Contents

LOST = Contents("lost")


def log(term, index, condition="intact", digest=b""):
    return Contents(condition, "why", term, index, digest=digest)


def planned(stores, states=(), learners=(), **facts):
    nodes = [NodeFacts(f"n{n}", each, learner=n in learners) for n, each in enumerate(stores, 1)]
    for place, state in enumerate(states):
        nodes[place] = replace(nodes[place], state=State(state))
    return plan(Survey(nodes=nodes, running=bool(states), **{"cluster": "default", **facts}))


@pytest.mark.parametrize(
    ("first", "second", "survivor", "last_resort"),
    [
        (log(2, 9), log(2, 10), "n2", False),
        (log(2, 90), log(3, 10), "n2", False),
        (log(2, 9, "unverified"), log(2, 9), "n2", False),
        (log(2, 12, "unverified", b"same"), log(2, 9, digest=b"same"), "n2", False),
        (log(2, 12, "unverified", b"more"), log(2, 9, digest=b"less"), "n1", True),
        (log(2, 9, "unverified"), LOST, "n1", True),
        (log(3, 90, "corrupt"), log(2, 9), "n2", False),
        (log(3, 90, "corrupt"), Contents("empty"), "n1", True),
        (LOST, Contents("empty"), None, False),
    ],
)
def test_survivor_has_the_newest_log_that_can_be_trusted(first, second, survivor, last_resort):
    made = planned([first, second, LOST, LOST, LOST])

    assert (made["needed"], made["survivor"]) == (True, survivor)
    assert any("last resort" in text for text in made["warnings"]) == last_resort


def test_learner_has_data_but_no_vote():
    made = planned([log(2, 5), LOST, LOST, log(2, 9)], learners=[4])

    assert made["survivor"] == "n4"


@pytest.mark.parametrize(
    ("third", "states", "facts", "commands"),
    [
        (log(2, 5), ["running"] * 3, {}, []),
        (log(2, 5), ["running"] * 3, {"has_faults": True}, ["heal"]),
        (log(2, 5), ["running", "paused", "exited"], {}, ["resume n2", "start n3"]),
        (LOST, ["running", "stopped", "failed"], {}, ["start n2", "replace n3"]),
        (log(2, 5, "unverified"), [], {"cluster": "b"}, ["up", "replace n3"]),
    ],
)
def test_cluster_with_a_majority_gets_other_commands(third, states, facts, commands):
    made = planned([log(2, 5), log(2, 5), third], states, **facts)

    assert (made["needed"], made["survivor"]) == (False, None)
    cluster = facts.get("cluster", "default")
    assert made["instead"] == [f"conclave {words} -c {cluster}" for words in commands]


@pytest.mark.parametrize(("up", "needed"), [(0, True), (1, False)])
def test_external_voter_counts_while_it_is_up(up, needed):
    made = planned([log(2, 5)], external_members=1, external_voters=1, external_voters_up=up)

    assert made["needed"] == needed
    assert any("leave the cluster" in text for text in made["warnings"]) == needed


def test_known_loss_is_named():
    loss, remedy = planned([log(2, 5), LOST], last_index=12)["warnings"]

    assert "reached index 12, and that of n1 ends at 5" in loss
    assert remedy == "if the disks of n2 are only unmounted, mount them instead"


def test_foreign_store_beside_the_survivor_is_offered():
    warnings = planned([log(2, 5), log(2, 9, "foreign")])["warnings"]

    assert warnings[-1].endswith("conclave snapshot restore n2 -c default")


def test_corrupt_majority_cannot_replace_itself():
    assert planned([log(2, 5, "corrupt"), log(2, 6, "corrupt"), LOST])["survivor"] == "n2"


@pytest.mark.parametrize(
    ("size", "leaving", "needed"), [(1, "n2", True), (2, "n2", True), (2, "n3", False)]
)
def test_last_voter_after_an_interrupted_removal_may_need_a_recovery(size, leaving, needed):
    assert planned([log(2, 9)] * size, leaving=frozenset({leaving}))["needed"] == needed


@pytest.mark.parametrize(
    ("revisions", "is_newer"),
    [
        ({"revision": 9}, True),
        ({"revision": 10}, False),
        ({"revision_min": 5, "revision_max": 9}, True),
        ({"revision_min": 5, "revision_max": 10}, False),
        ({}, False),
    ],
)
def test_backup_is_named_only_if_it_is_known_to_be_newer(revisions, is_newer):
    survivor = replace(log(2, 9), **revisions)

    made = planned([survivor, LOST, LOST], backup=NewestBackup(10, Hint("the command"), "its age"))

    assert any(text.endswith("instead: the command") for text in made["warnings"]) == is_newer


def test_plan_without_a_survivor_restores_the_newest_backup_and_warns_of_its_age():
    backup = NewestBackup(10, command("snapshot.restore", "latest"), "its age")

    made = planned([LOST, LOST, LOST], backup=backup)

    assert made["instead"][0].startswith("conclave snapshot restore latest -c ")
    assert made["warnings"] == ["its age"]


@pytest.mark.parametrize(("are_copies", "survivor"), [(False, "n1"), (True, None)])
def test_dispute_leaves_a_connected_cluster_without_a_survivor(are_copies, survivor):
    stores = [log(2, 9, digest=b"one"), log(2, 9, digest=b"other"), LOST, LOST, LOST]

    assert planned(stores, are_copies=are_copies)["survivor"] == survivor
