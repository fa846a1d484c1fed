"""The decision whether a member may start, and whether its store is lost."""

from itertools import product

import pytest

from conclave.cluster.members.rules.inspection import Inspection, Store
from conclave.cluster.members.rules.may_start import loss_of, may_start
from conclave.cluster.members.rules.member import Member
from conclave.cluster.model.errors import Conflict

OWN = (0xC1, 0xA1)
WHOLE = {"has_log": True, "has_database": True, "ids": OWN}
ONLY_LOG = {"has_log": True, "ids": OWN}


def member(store=WHOLE, *, voter=True, is_intended=False, **found):
    store = None if store is None else Store(directory="/etcd", expected_ids=OWN, **store)
    inspection = Inspection(store=store, **found)
    return Member(name="a", voter=voter, is_intended=is_intended, inspection=inspection)


def refusal(each, **options):
    found = may_start(each, **options)
    return found and found.message


@pytest.mark.parametrize(
    ("store", "reason", "is_lost"),
    [
        ({}, "is gone: /etcd has no store", True),
        ({"is_place_confirmed": False}, "a disk may not be mounted", False),
        ({"missing_mount": "/etcd"}, "is not mounted at /etcd", False),
        ({**WHOLE, "missing_mount": "/etcd"}, "is not mounted at /etcd", False),
        (ONLY_LOG, "has no member/snap/db", True),
        ({"has_database": True}, "/etcd has no log", True),
        ({"has_database": True, "is_log_place_known": False}, "in another directory", False),
        ({**WHOLE, "is_apart": True}, "has formed alone", False),
        ({**WHOLE, "ids": None}, "is corrupt", True),
        ({**WHOLE, "ids": (0xC1, 0xB2)}, "member b2, not a1", False),
        ({**WHOLE, "ids": (0xC2, 0xA1)}, "another cluster, c2", False),
        ({**WHOLE, "ids": (0xC2, 0xB2), "new_member_id": 0xA1}, "another cluster, c2", True),
    ],
)
def test_member_without_its_data_stays_down_and_is_lost_only_on_evidence(store, reason, is_lost):
    assert reason in refusal(member(store))
    assert (loss_of(member(store)) is not None) is is_lost


def test_member_with_its_store_starts():
    assert (refusal(member()), loss_of(member())) == (None, None)


def test_damaged_store_is_lost_but_a_person_may_try_it():
    damaged = member({**WHOLE, "damage": "invalid database"})

    assert (refusal(damaged), loss_of(damaged)) == (None, "invalid database")


def test_only_a_new_learner_starts_without_a_database():
    assert refusal(member(ONLY_LOG, voter=False)) is None
    assert refusal(member({**ONLY_LOG, "has_snapshot": True}, voter=False))


def test_forced_member_never_starts():
    for store, *facts in product((WHOLE, {}, None), *[(False, True)] * 3):
        is_running, is_intended, is_new = facts
        forced = member(store, forced_by="its unit", is_running=is_running, is_intended=is_intended)
        assert "its unit has --force-new-cluster" in refusal(forced, with_new_store=is_new)


def test_unreadable_store_is_trusted_only_if_the_member_has_just_run_with_it():
    unread = {"store": None, "store_error": Conflict("no access")}

    assert refusal(member(**unread)) == "no access"
    assert refusal(member(**unread, is_running=True)) is None
    assert refusal(member(**unread, is_intended=True)) is None
    assert refusal(member(**unread, is_running=True), with_new_store=True) == "no access"


@pytest.mark.parametrize(
    ("store", "reason"),
    [
        ({}, None),
        ({"is_place_confirmed": False}, None),
        ({"missing_mount": "/etcd"}, "is not mounted"),
        ({"missing_mount": "/etcd", "is_mount_given_up": True}, None),
        ({**WHOLE, "log_directory": "/wal"}, "--wal-dir"),
        ({"has_database": True, "is_log_place_known": False}, "in another directory"),
    ],
)
def test_new_store_needs_a_place_at_which_etcd_finds_it(store, reason):
    found = refusal(member(store), with_new_store=True)

    assert reason in found if reason else found is None
