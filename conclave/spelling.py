"""Finds the known word that a user meant, for "did you mean …?". Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

SYNONYMS: Final[Mapping[str, tuple[str, ...]]] = {
    "resume": ("unpause", "unfreeze", "thaw", "continue"),
    "pause": ("freeze", "suspend"),
    "restart": ("reboot", "reload"),
    "heal": ("unpartition", "unlink", "unslow", "reconnect"),
    "partition": ("isolate", "disconnect"),
    "transfer": ("move-leader",),
    "exec": ("run", "shell", "command"),
    "leader": ("master", "primary"),
    "any-follower": ("follower",),
    "any": ("random",),
    "running": ("unpaused", "up"),
    "down": ("stopped", "dead", "killed"),
    "for": ("duration",),
    "title": ("description",),
    "env": ("environment",),
}
"""Our word → the words of other tools for it."""
CHARACTERS_MAX: Final = 200
SIMILARITY_MIN: Final = 0.75
"""One wrong letter of four. Less would turn `set` into `get`, and `--no-wait` into `--wait`."""


def meant(word: str, known: Collection[str]) -> str:
    """Return the one of `known` that `word` stands for; "" = none."""
    from difflib import get_close_matches  # only a mistake needs it

    typed = "-".join(parts_of(word[:CHARACTERS_MAX]))
    names = {"-".join(parts_of(each)): each for each in known if each != word}
    found = (
        [name for name in names if typed == name or typed in SYNONYMS.get(name, ())]
        # difflib counts two swapped letters as two mistakes, which is too many for `gte`.
        or [name for name in names if sorted(name) == sorted(typed)]
        or get_close_matches(typed, names, n=1, cutoff=SIMILARITY_MIN)
    )
    return names[found[0]] if found else ""


def parts_of(name: str) -> list[str]:
    """Return the words of a name such as `--dry-run` or `DRY_RUN`, in lower case."""
    return re.findall(r"[^-_. ]+", name.lower())
