"""Kills a real process at every step of a write, a start, an install and a sweep.

Afterwards the store must open, and contain all acknowledged batches and nothing that was never
written.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import count
from pathlib import Path
from random import Random

import pytest

from tests.store.crash.points import CREATING, ONCE, POINTS
from tests.store.crash.script import Content
from tests.store.crash.trace import notes_of
from tests.store.crash.witness import (
    REPORTS,
    History,
    acknowledged,
    compiled_shim,
    record_on,
    reported,
    run_child,
)

STEPS = 60
OFTEN = 12
"""The kill happens at one of the first passes of a point."""
ATTEMPTS = 4


def end_at(point: str, count: int, root: Path, seed: int, start: Content) -> tuple[bool, Content]:
    """Run one process, which is killed at the point, or exits if it never gets there."""
    (root / REPORTS).unlink(missing_ok=True)
    killed = run_child(root, seed, STEPS, kill=(point, count)) == -9
    history = History.of(seed, STEPS, start)

    content = history.assert_held(root, acknowledged(reported(root)))
    return killed, replace(content, write_seq=content.write_seq + 1)


@pytest.mark.slow
def test_killed_at_every_point_loses_nothing_acknowledged(
    tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    """Each process starts on the files that the previous one has left."""
    seeds = count(1)
    for run in range(int(request.config.getoption("--crash-seeds")) // 2 or 1):
        for number, point in enumerate(POINTS):
            if point in CREATING or number == 0:
                root, content = tmp_path / f"{run}.{number}", Content()
                root.mkdir()
            killed = False
            for attempt in range(ATTEMPTS):
                seed = next(seeds)
                passes = 1 if point in ONCE or attempt else Random(seed).randint(1, OFTEN)
                try:
                    killed, content = end_at(point, passes, root, seed, content)
                except Exception as error:
                    error.add_note(f"{point}, pass {passes}, seed {seed}")
                    raise
                if killed:
                    break
            assert killed, point


CALLS = 400
"""About as many as a life makes to its files."""


def test_killed_in_the_middle_of_a_call_loses_nothing_acknowledged(
    tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    """Inside LevelDB, too: a write to a log, a table or the manifest is half done."""
    shim = compiled_shim(tmp_path)
    chance = Random(7)
    kills = 0
    for seed in range(4 * int(request.config.getoption("--crash-seeds"))):
        root = tmp_path / str(seed)
        root.mkdir()
        at = chance.randint(1, CALLS)
        status, calls = record_on(root, shim, tmp_path / "trace", seed, STEPS, kill_at=at)
        History.of(seed, STEPS).assert_held(root, acknowledged(notes_of(calls)))
        kills += status == -9

    assert kills > 0
