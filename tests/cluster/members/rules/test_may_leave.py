"""The decision whether members may leave, and the rules of etcd's releases."""

from itertools import product

import pytest

from conclave.cluster.members.rules.may_leave import may_leave
from conclave.cluster.members.rules.member import Member
from conclave.cluster.members.rules.releases import check_change
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import command


def members(conditions, release=None):
    return [
        Member(name=name, condition=each, is_running=each != "down", release=release)
        for name, each in zip("abcdefg", conditions, strict=False)
    ]


@pytest.mark.parametrize("size", range(3, 8))
def test_no_absence_leaves_the_voters_without_a_quorum(size):
    for others in product(("healthy", "down", "away"), repeat=size - 1):
        cluster, serving = members(("healthy", *others)), others.count("healthy")
        assert (may_leave("a", cluster, "restart") is None) is (2 * serving > size)
        assert (may_leave("a", cluster, "removal") is None) is (2 * serving > size - 1)


def test_member_that_is_down_may_restart_without_a_quorum():
    assert may_leave("a", members(["down", "down", "healthy"]), "restart") is None


def test_removal_needs_a_quorum_that_commits_it():
    assert may_leave("a", members(["healthy", "healthy"]), "removal") is None
    assert "requires 2" in may_leave("a", members(["down", "healthy"]), "removal").message


def test_refusal_names_the_start_of_those_that_are_down():
    found = may_leave("a", members(["healthy", "down", "healthy"]), "replacement")

    assert found.advice == command("start", "b")


@pytest.mark.parametrize(
    ("release", "conditions", "names", "is_allowed"),
    [
        ("3.6.10", "down down healthy healthy healthy", "a", False),
        ("3.6.10", "down down healthy healthy healthy", "ab", True),
        ("3.6.11", "down down healthy healthy healthy", "a", True),
        ("3.7.5", "healthy down healthy healthy", "a", False),
        (None, "down down healthy healthy healthy", "a", False),
    ],
)
def test_member_is_not_removed_if_etcd_would_refuse_its_successor(
    release, conditions, names, is_allowed
):
    cluster = members(conditions.split(), release)

    assert (may_leave(names, cluster, "replacement", runs_etcd=True) is None) is is_allowed


@pytest.mark.parametrize(
    ("last", "new", "needed"), [("3.5.31", "3.6.18", "3.5.32"), ("3.6.10", "3.7.5", "3.6.11")]
)
def test_upgrade_needs_a_patch_release_on_all_members(last, new, needed):
    current = 3, int(last[2])

    check_change("a", new, current, [needed, needed, ""])
    check_change("a", needed, current, [last])
    with pytest.raises(Conflict, match=f"needs {needed} or later"):
        check_change("a", new, current, [needed, last])
