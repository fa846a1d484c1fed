"""Commands of services and checks, which the shell runs."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

SHELL = "/bin/sh"
SHELL_VARIABLES = ("PATH", "VIRTUAL_ENV", "PYTHONPATH", "KUBEBUILDER_ASSETS")


def shell_variables() -> dict[str, str]:
    """The variables of this process that decide which program a command runs.

    The folder of `conclave` is last on PATH, so it is found without its virtual environment.
    """
    found = {name: os.environ[name] for name in SHELL_VARIABLES if name in os.environ}
    places = [found.get("PATH", os.defpath), os.path.dirname(sys.executable)]
    return found | {"PATH": os.pathsep.join(places)}


def command_text(command: Sequence[str]) -> str:
    """A command as a message names it."""
    return command[2].rpartition("\n")[2] if command[:2] == (SHELL, "-c") else command[0]
