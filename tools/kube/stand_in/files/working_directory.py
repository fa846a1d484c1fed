"""Lets a command that was written for the project's directory run in a container's `workingDir`."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Container, Mapping, Sequence
from pathlib import Path
from typing import Final

from conclave.cluster.model.service_settings.command import SHELL

RELATIVE_PATH: Final = re.compile(r"""(?<![^\s='"<>])[\w.+-]*[./][\w./+-]*(?![^\s'";&|)])""")
"""A word without a dot or a slash is more often a subcommand than a file."""


def for_modules(
    command: Sequence[str], variables: Mapping[str, str], project: Path
) -> dict[str, str]:
    """Return the variables with which `python -m` finds the project from another directory."""
    if "-m" not in " ".join(command).split():
        return {}
    return {
        "PYTHONPATH": os.pathsep.join(filter(None, (str(project), variables.get("PYTHONPATH"))))
    }


def with_whole_paths(
    command: Sequence[str], project: Path, own_entries: Container[str], *, has_project: bool
) -> list[str]:
    """Return a command in which the relative paths of the project's files are absolute.

    Args:
        project: the current directory, as the program sees it.
        own_entries: the names in the `workingDir` that belong to the pod.
        has_project: the `workingDir` also shows the project's entries, except hidden ones.
    """

    def whole(word: str, prefix: str) -> str:
        first = os.path.normpath(word).partition("/")[0]
        if os.path.isabs(word) or not os.path.exists(word) or first in own_entries:
            return word
        is_shown = has_project and (first == "." or not first.startswith("."))
        # `go run ./cmd` needs its package below the current directory.
        return word if is_shown and os.path.isdir(word) else f"{prefix}/{word}"

    words = [RELATIVE_PATH.sub(lambda it: whole(it[0], str(project)), each) for each in command]
    if tuple(command[:2]) == (SHELL, "-c") and len(command) > 2:
        words[2] = RELATIVE_PATH.sub(lambda it: whole(it[0], shlex.quote(str(project))), command[2])
    return words
