"""The sample of a member's work."""

from __future__ import annotations

import random

import pytest

from conclave.node.api.work_sample import PIECES_MAX, Origin, WorkSample


def test_sample_is_bounded_and_weighs_by_work() -> None:
    rng, sample = random.Random(1), WorkSample()

    for number in range(50_000):
        method, seconds = ("Put", 0.0001) if number % 5_000 else ("Range", 1.0)
        origin = Origin(("h", 1), ("h", 2), "", method, b"%d" % number)
        if (priority := seconds / (1 - rng.random())) > sample.threshold:
            sample.add(priority, seconds, origin)

    work = sample.estimate()
    assert len(work) == PIECES_MAX
    for method, seconds in (("Put", 5), ("Range", 10)):
        estimate = sum(each.seconds for each in work if each.origin.method == method)
        assert estimate == pytest.approx(seconds, rel=0.15)
