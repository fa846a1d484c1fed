"""The improvements after which a failed step is tried again."""

import pytest

from conclave.cluster.repair.circumstances import Circumstances

MIB = 1 << 20
FAILED = Circumstances(frozenset({"member n1"}), {"/data": 100 * MIB})


@pytest.mark.parametrize(
    ("available", "free_mib", "is_better"),
    [
        (["member n1"], 105, False),
        ([], 100, False),
        (["member n1"], 150, True),
        (["destination"], 50, True),
    ],
)
def test_only_a_gain_is_an_improvement(available, free_mib, is_better):
    now = Circumstances(frozenset(available), {"/data": free_mib * MIB})

    assert now.is_better_than(FAILED) == is_better


def test_return_of_what_was_lost_after_the_failure_is_an_improvement():
    assert FAILED.is_better_than(FAILED.worst(Circumstances()))
