"""The states that the generator accepts after a command."""

import pytest

from tests.sequences.operations.model import State, outcomes


def state(voters="n1 n2", learners="", keys="k1 k2"):
    return State(tuple(voters.split()), tuple(learners.split()), frozenset(keys.split()))


@pytest.mark.parametrize(
    ("command", "has_succeeded", "actual", "is_allowed"),
    [
        ("add", True, state("n1 n2 n3"), True),
        ("add", True, state(), False),
        ("add", False, state(), True),
        ("add", False, state("n1 n2 n3"), True),
        ("add", False, state(learners="n3"), False),
        ("replace n2", False, state("n1"), False),
        ("remove n2", True, state("n2"), False),
        ("recover --yes", True, state(keys="k1"), False),
        ("snapshot restore backup.db", True, state(keys="k1"), True),
        ("down --wipe", False, state(keys=""), True),
        ("down --wipe", False, state(keys="k1"), False),
        ("down", False, state(keys=""), False),
    ],
)
def test_command_takes_its_whole_effect_or_none(command, has_succeeded, actual, is_allowed):
    intended = outcomes({state()}, [(f"conclave {command}", has_succeeded)], "conclave")

    assert any(each.allows(actual) for each in intended) == is_allowed
