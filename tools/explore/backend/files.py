"""The places in which a search looks for the files of the user's program."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Final

from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.scenario.plan.step import Shell

SKIPPED: Final = (".", "__pycache__", "node_modules", "site-packages", "conclave")
"""Beginnings of the names of directories with caches, or with conclave's own files."""
ENTRIES_MAX: Final = 10_000


def command_texts(scenario: Scenario) -> Iterator[str]:
    """Yield the commands of steps, services, `install` and `images`, and the values of `env`."""
    drill = scenario.drill
    steps = (*drill.setup, *drill.steps, *drill.always)
    yield from (step.command for step in steps if isinstance(step, Shell))
    if drill.kubernetes:
        yield from (*drill.kubernetes.install, *drill.kubernetes.images.values())
    yield from (it for plan in drill.services.values() for it in (plan.run, *plan.env.values()))


def nearest_entries(root: str) -> Iterator[str]:
    """Yield the paths below a directory, the nearest first, in the same order on each machine."""
    return islice(_entries(root), ENTRIES_MAX)


def _entries(root: str) -> Iterator[str]:
    directories = deque([root])
    while directories:
        with suppress(OSError), os.scandir(directories.popleft()) as entries:
            for entry in sorted(islice(entries, ENTRIES_MAX), key=os.fspath):
                yield entry.path
                if entry.is_dir(follow_symlinks=False) and not entry.name.startswith(SKIPPED):
                    directories.append(entry.path)
