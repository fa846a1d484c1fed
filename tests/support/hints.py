"""Finds the commands in a printed text, as its reader would."""

import re

from conclave.cluster.model.hints import Command, Hint
from conclave.tools.cli.program import conclave

LINE = re.compile(r"\bconclave ([a-z]+)(?: ([a-z]+))?([^,;&#]*)")


def commands_in(text):
    """A hint with the method and the names of the options of each command in a text."""
    found = []
    for first, second, rest in LINE.findall(text):
        subcommands = getattr(conclave.get_command(None, first), "commands", ())
        options = tuple((name, None) for name in re.findall(r" --([a-z-]+)", rest))
        found.append(Command(f"{first}.{second}" if second in subcommands else first, (), options))
    return Hint(*found)
