"""The seeds of `make operations-members` leave out no case."""

from itertools import product

import pytest

from tests.sequences.operations.members.plan import PAIRS, State, Verb, plan_of


@pytest.mark.parametrize("first", [0, 1234])
def test_consecutive_seeds_have_each_verb_in_each_state(first):
    steps = [plan_of(seed).steps[0] for seed in range(first, first + PAIRS)]

    assert {(step.verb, step.state) for step in steps} == {*product(Verb, State)}
