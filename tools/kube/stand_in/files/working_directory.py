"""Lets a command that was written for the project's directory run in a container's `workingDir`."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Container, Mapping, Sequence
from pathlib import Path
from typing import Final

from conclave.cluster.model.service_settings import SHELL

RELATIVE_PATH: Final = re.compile(r"""(?<![^\s='"<>])[\w.+-]*[./][\w./+-]*(?![^\s'";&|)])""")
"""A word without a dot or a slash is more often a subcommand than a file."""


def link_project(directory: Path, project: Path, without: Container[str]) -> None:
    """Fill a new directory with links to the project's files, which stand for the image's.

    Args:
        project: the current directory, as the program sees it.
    """
    for name in os.listdir():
        if name not in without and not os.path.lexists(directory / name):
            (directory / name).symlink_to(project / name)


def for_modules(
    command: Sequence[str], variables: Mapping[str, str], project: Path
) -> dict[str, str]:
    """Return the variables with which `python -m` finds the project from another directory."""
    if "-m" not in " ".join(command).split():
        return {}
    return {
        "PYTHONPATH": os.pathsep.join(filter(None, (str(project), variables.get("PYTHONPATH"))))
    }


def with_whole_paths(command: Sequence[str], directory: Path, project: Path) -> list[str]:
    """Return a command with absolute paths for those files of the project that a directory lacks.

    Args:
        project: the current directory, as the program sees it.
    """

    def whole(word: str, prefix: str) -> str:
        if os.path.isabs(word) or not os.path.exists(word):
            return word
        is_found = not word.startswith("..") and os.path.lexists(directory / word)
        return word if is_found else f"{prefix}/{word}"

    words = [RELATIVE_PATH.sub(lambda it: whole(it[0], str(project)), each) for each in command]
    if tuple(command[:2]) == (SHELL, "-c") and len(command) > 2:
        words[2] = RELATIVE_PATH.sub(lambda it: whole(it[0], shlex.quote(str(project))), command[2])
    return words
