"""Commands of services and checks, which the shell runs."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress

from conclave.cluster.model.errors import BadRequest
from conclave.start import python_command

SHELL = "/bin/sh"
OWN_COMMAND = re.compile(r"(?<![\w./-])conclave(?![\w./-])")
SHELL_VARIABLES = ("PATH", "VIRTUAL_ENV", "PYTHONPATH", "KUBEBUILDER_ASSETS")


def shell_variables() -> dict[str, str]:
    """The variables of this process that decide which program a command runs.

    The folder of `conclave` is last on PATH, so it is found without its virtual environment.
    """
    found = {name: os.environ[name] for name in SHELL_VARIABLES if name in os.environ}
    places = [found.get("PATH", os.defpath), os.path.dirname(sys.executable)]
    return found | {"PATH": os.pathsep.join(places)}


def shell_command(text: str) -> tuple[str, ...]:
    """The words that run a text by the shell.

    The shell expands `${NAME}` from the environment, so that no value becomes code. `conclave`
    stands for this installation, even if it is not on PATH.

    Raises:
        BadRequest: the text is empty, or the shell cannot read it.
    """
    if not text.strip():
        raise BadRequest(
            "the command is empty", hint="a command such as `python service.py {port}`"
        )
    with suppress(OSError):
        read = subprocess.run([SHELL, "-n", "-c", text], capture_output=True, check=False)
        if read.returncode:
            reason = read.stderr.decode(errors="replace").strip()
            raise BadRequest(f"cannot read the command {text!r}: {reason}", hint="quote it")
    if OWN_COMMAND.search(text):
        own = shlex.join(python_command("conclave.tools.cli"))
        text = f'conclave() {{ {own} "$@"; }}\n{text}'
    return SHELL, "-c", text


def command_text(command: Sequence[str]) -> str:
    """A command as a message names it."""
    return command[2].rpartition("\n")[2] if command[:2] == (SHELL, "-c") else command[0]
