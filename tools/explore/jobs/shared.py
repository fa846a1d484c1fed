"""Finds the files outside of `TMPDIR` that the clean runs write, and that jobs would share.

Such a file can give wrong verdicts although clean runs pass side by side: one job's `expect` reads
another job's result, or a second `setup` replaces the first one's certificate.
"""

from __future__ import annotations

import os
import re
import stat
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice, pairwise
from typing import Final

from conclave.tools.explore.plan.scenario import Scenario
from conclave.tools.explore.run.attempt import text_of

PATH: Final = re.compile(r"[\w./-]*[./][\w./-]*\w")
OF_KERNEL: Final = ("/dev/", "/proc/", "/sys/")
SKIPPED: Final = (".", "__pycache__", "node_modules", "site-packages", "conclave")
"""Beginnings of the names of directories with caches, or with conclave's own files."""
ENTRIES_MAX: Final = 10_000


class SharedFiles:
    """Watches the working directory, and the paths in the scenario's commands, from now on."""

    def __init__(self, scenario: Scenario, temporary: str) -> None:
        drill = scenario.drill
        texts = [text_of(each) for each in (*drill.setup, *drill.steps, *drill.always)]
        texts += (it for plan in drill.services.values() for it in (plan.run, *plan.env.values()))
        named = map(os.path.abspath, PATH.findall(" ".join(texts)))
        self._named = {
            it for it in named if not it.startswith((*OF_KERNEL, os.path.dirname(temporary)))
        }
        self._began_s = time.time()
        self._sizes: list[dict[str, int]] = []
        """After each clean run: the sizes of the files that were written so far."""

    def look(self) -> None:
        """A clean run has ended."""
        sizes = {}
        for path in {*self._named, *islice(_entries(os.getcwd()), ENTRIES_MAX)}:
            with suppress(OSError):
                status = os.stat(path)
                if stat.S_ISREG(status.st_mode) and status.st_ctime > self._began_s:
                    sizes[path] = status.st_size
        self._sizes.append(sizes)

    def written(self) -> list[str]:
        """Return the files. One that grows with each run is a log, and not the state of a run."""
        paths = {path for sizes in self._sizes for path in sizes}
        pairs = list(pairwise(self._sizes))
        return sorted(it for it in paths if any(a.get(it, 0) >= b.get(it, 0) for a, b in pairs))


def _entries(root: str) -> Iterator[str]:
    """Yield the paths below a directory, the nearest first."""
    directories = deque([root])
    while directories:
        with suppress(OSError), os.scandir(directories.popleft()) as entries:
            for entry in entries:
                yield entry.path
                if entry.is_dir(follow_symlinks=False) and not entry.name.startswith(SKIPPED):
                    directories.append(entry.path)
