"""A command that has no effect on its member is noticed."""

from __future__ import annotations

import pytest

from conclave.cluster.engine.effect import Effect


@pytest.mark.parametrize(("answers", "missing"), [(2, False), (10, True)])
def test_paused_member_may_give_only_the_answers_on_their_way(answers: int, missing: bool) -> None:
    effect = Effect("a")
    effect.paused()

    for _ in range(answers):
        effect.answered(1, 0.0)
    effect.resumed()
    for _ in range(10):
        effect.answered(1, 0.0)

    assert ("a still responds" in effect.missing) is missing


@pytest.mark.parametrize(("last_commit", "missing"), [(10, False), (30, True)])
def test_member_that_is_cut_off_learns_of_no_commits(last_commit: int, missing: bool) -> None:
    effect = Effect("a")
    effect.cut(0.0)

    for tick in range(30):
        effect.answered(min(tick, last_commit), tick / 10)
    effect.restored()
    for tick in range(30, 60):
        effect.answered(tick, tick / 10)

    assert ("a still receives new entries" in effect.missing) is missing


@pytest.mark.parametrize(("next_start", "missing"), [(200.0, False), (100.0, True)])
def test_ended_member_returns_as_another_process(next_start: float, missing: bool) -> None:
    effect = Effect("a")
    for _ in range(2):  # a life also ends if its connection is lost
        effect.started_at(100.0)

    effect.ended()
    effect.started_at(next_start)

    assert ("a is still the same process" in effect.missing) is missing
