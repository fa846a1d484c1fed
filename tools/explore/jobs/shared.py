"""Names the ports and files that runs seem to share, after they have failed side by side."""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

from conclave.tools.explore.plan.scenario import Scenario
from conclave.tools.explore.result import RunResult
from conclave.tools.explore.run.attempt import text_of
from conclave.tools.explore.view.text import first_few

PATH: Final = re.compile(r"[\w./-]*[./][\w./-]*\w")
OF_KERNEL: Final = ("/dev/", "/proc/", "/sys/")
FILES_MAX: Final = 1_000


class SharedUse:
    """The ports and files that the runs of a trial have used."""

    def __init__(self, scenario: Scenario) -> None:
        drill = scenario.drill
        self._began_s = time.time()
        self._texts = [text_of(each) for each in (*drill.setup, *drill.steps, *drill.always)]
        self._texts += (plan.run for plan in drill.services.values())
        self._held = set[str]()

    def take(self, run: RunResult) -> None:
        """Take a run of the trial."""
        self._held.update(run.held)
        self._texts += (*run.log, *(run.symptom.detail if run.symptom else ()))

    def hint(self) -> str:
        """Return a clause that says what to change."""
        named = PATH.findall(" ".join(self._texts))
        paths = (*map(Path, named), *islice(Path().glob("*"), FILES_MAX))
        written = {f"the file {it.absolute()}" for it in paths if self._was_written(it)}
        shared = ", ".join(first_few(sorted(self._held | written))) or "a port or a file"
        return f"they may share {shared}: listen on {{port}}, and keep files in $TMPDIR"

    def _was_written(self, path: Path) -> bool:
        with suppress(OSError):
            status = path.stat()
            is_output = any(os.path.samestat(status, os.fstat(each)) for each in (1, 2))
            is_plain = path.is_file() and not (is_output or str(path).startswith(OF_KERNEL))
            return is_plain and status.st_mtime > self._began_s
        return False
