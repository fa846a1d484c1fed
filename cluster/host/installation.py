"""Notices that the installation of a running program was deleted or replaced.

`uv cache prune`, `tox -r` and upgrades do so while a cluster runs. Its processes keep their code
(`cluster.host.kept_code`), so only a restart gives them the new version.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable

import msgspec

from conclave.cluster.model.hints import command, then
from conclave.start import PROGRAM

HINT = then(command("down"), command("up"))


class Installation:
    """Files of the installation, as they were when this object was made."""

    def __init__(self, files: Iterable[str | None], folder: str = sys.prefix) -> None:
        self._files = {path: _file_stamp(path) for path in files if path}
        self._folder = folder

    def change(self) -> str:
        """Describe how the installation has changed, for error messages; "" = it is unchanged."""
        found = {
            _file_stamp(path) for path, before in self._files.items() if _file_stamp(path) != before
        }
        if not found:
            return ""
        what = "deleted" if None in found else "replaced"
        return f"the installation in {self._folder} was {what} after the cluster had started"


def _file_stamp(path: str) -> tuple[int, int] | None:
    """A value that changes when the file is replaced; None = there is no file."""
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size


OWN = Installation((PROGRAM, msgspec.__file__))
"""The installation of this process: our own package, and one that it needs."""
