"""Finds the files outside of `TMPDIR` that the clean runs write, and that jobs would share.

Such a file can give wrong verdicts although clean runs pass side by side: one job's `expect` reads
another job's result, or a second `setup` replaces the first one's certificate.
"""

from __future__ import annotations

import os
import re
import stat
from contextlib import suppress
from itertools import pairwise
from math import inf
from typing import Final

from conclave.tools.explore.backend.files import command_texts, nearest_entries
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.scenario import Scenario

PATH: Final = re.compile(r"[\w./-]*[./][\w./-]*\w")
OF_KERNEL: Final = ("/dev/", "/proc/", "/sys/")


class SharedFiles:
    """Watches the working directory, and the paths in the scenario's commands."""

    def __init__(self, scenario: Scenario, temporary: str) -> None:
        named = map(os.path.abspath, PATH.findall(" ".join(command_texts(scenario))))
        self._named = {
            it for it in named if not it.startswith((*OF_KERNEL, os.path.dirname(temporary)))
        }
        self._began_s = inf
        self._sizes: list[dict[str, int]] = []
        """After each clean run: the sizes of the files that were written so far."""

    def begin(self) -> None:
        """A clean run begins."""
        self._began_s = min(self._began_s, Clock().now_s())

    def look(self) -> None:
        """A clean run has ended."""
        self._sizes.append(self.changed())

    def changed(self) -> dict[str, int]:
        """Return the size of each file that was written since the first clean run began."""
        sizes = {}
        for path in {*self._named, *nearest_entries(os.getcwd())}:
            with suppress(OSError):
                status = os.stat(path)
                if stat.S_ISREG(status.st_mode) and status.st_ctime > self._began_s:
                    sizes[path] = status.st_size
        return sizes

    def written(self) -> list[str]:
        """Return the files. One that grows with each run is a log, and not the state of a run."""
        paths = {path for sizes in self._sizes for path in sizes}
        pairs = list(pairwise(self._sizes))
        return sorted(it for it in paths if any(a.get(it, 0) >= b.get(it, 0) for a, b in pairs))
