"""The short run: seeds, inputs that failed once, and a few hundred mutations of both.

Deterministic, so that a failure is one of the change at hand. `make fuzz` goes on from here.
"""

from __future__ import annotations

import inspect
import sys
from pathlib import Path
from random import Random

import pytest

from tests.fuzz import corpus
from tests.fuzz.catalogue import TARGETS
from tests.fuzz.mutation import mutate, random_edits
from tests.fuzz.target import PRODUCT, Target

ROOT = Path(__file__).parents[2]
FOLDERS = {"cluster", "node", "store", "tools", "transport"}


@pytest.mark.parametrize("target", TARGETS.values(), ids=TARGETS.keys())
def test_target_survives_seeds_and_regressions(target: Target) -> None:
    inputs = corpus.seeds(target)

    assert len(inputs) > 1
    for data in inputs:
        target.fuzz(data)


@pytest.mark.parametrize("target", TARGETS.values(), ids=TARGETS.keys())
def test_target_survives_mutations(target: Target) -> None:
    """Hypothesis would take three times as long to make the inputs as the targets to read them."""
    inputs, random = corpus.seeds(target), Random(target.name)
    for number in range(target.examples):
        if number % 4:
            data = mutate(random.choice(inputs), random_edits(random), inputs)
        else:
            data = random.randbytes(random.randrange(300))
        try:
            target.fuzz(data)
        except Exception as error:
            error.add_note(f"input: {data!r}")
            raise


def test_guided_run_instruments_what_the_targets_call() -> None:
    """Otherwise inputs that reach new branches would not become seeds."""
    found = set()
    for target in TARGETS.values():
        for value in vars(sys.modules[target.fuzz.__module__]).values():
            if inspect.isclass(value) or inspect.isfunction(value):
                module = sys.modules.get(value.__module__)
                file = Path(getattr(module, "__file__", None) or "/").resolve()
                if file.is_relative_to(ROOT) and file.relative_to(ROOT).parts[0] in FOLDERS:
                    found.add(value.__module__.partition(".")[0])

    assert found == set(PRODUCT)
