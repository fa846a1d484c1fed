"""Writes commands that a user can paste into a shell. Pure."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable
from pathlib import PurePath

from conclave.tools.terminal.view.table import CI_COMMAND, printable

ESCAPES = {"\n": r"\n", "\t": r"\t", "\\": r"\\", "'": r"\047"}
"""Bash's history expansion can take a backslash and a quote for the end of the word."""


def shell_line(words: Iterable[str]) -> str:
    """Return a command as one line that `printable` does not change."""
    return " ".join(map(shell_word, words))


def shell_word(word: str) -> str:
    """Quote a word. One that cannot be printed gets the form `$'a\\nb'` of bash and zsh."""
    if _is_printable(word):
        return shlex.quote(word)
    text = "".join(ESCAPES.get(it) or (it if _is_printable(it) else _octal(it)) for it in word)
    return f"$'{CI_COMMAND.sub(lambda found: _octal(found[0]), text)}'"


def as_argument(path: PurePath | str) -> str:
    """Return a path in a form that no command takes for an option."""
    return f"./{path}" if str(path).startswith("-") else str(path)


def _is_printable(text: str) -> bool:
    return text.isprintable() and printable(text) == text


def _octal(text: str) -> str:
    return "".join(f"\\{byte:03o}" for byte in os.fsencode(text))
