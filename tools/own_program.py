"""Runs `conclave` of this installation, even if it is not on PATH."""

from __future__ import annotations

from conclave.start import python_command

CLI_MODULE = "conclave.tools.cli"


def conclave_command(*arguments: str) -> list[str]:
    """The words that run `conclave`."""
    return python_command(CLI_MODULE, *arguments)
