"""Prepares the commands of services, checks and drills for the shell."""

from __future__ import annotations

import re
import shlex
import subprocess
from contextlib import suppress

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.command import SHELL
from conclave.tools.own_program import conclave_command

OWN_COMMAND = re.compile(r"(?<![\w./-])conclave(?![\w./-])")


def shell_command(text: str) -> tuple[str, ...]:
    """The words that run a text by the shell.

    The shell expands `${NAME}` from the environment, so that no value becomes code. `conclave`
    stands for this installation, even if it is not on PATH.

    Raises:
        BadRequest: the text is empty, or the shell cannot read it.
    """
    if not text.strip():
        raise BadRequest(
            "the command is empty", hint="specify a command, such as `python service.py {port}`"
        )
    with suppress(OSError):
        read = subprocess.run([SHELL, "-n", "-c", text], capture_output=True, check=False)
        if read.returncode:
            reason = read.stderr.decode(errors="replace").strip()
            raise BadRequest(
                f"cannot parse the command {text!r}: {reason}",
                hint="check the command's quotes and shell syntax",
            )
    if OWN_COMMAND.search(text):
        own = shlex.join(conclave_command())
        text = f'conclave() {{ {own} "$@"; }}\n{text}'
    return SHELL, "-c", text
