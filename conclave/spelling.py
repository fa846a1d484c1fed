"""Finds the known word that a user meant, for "did you mean …?". Pure.

Similar letters do not make a similar meaning: `unpause` and `pause`, `set` and `get`, `--min-rev`
and `--max-rev`. So a word is only proposed for a typing mistake, an abbreviation or a synonym.
"""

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
DESTRUCTIVE: Final = frozenset(
    {"del", "down", "force", "kill", "remove", "replace", "restore", "rm", "stop", "wipe", "yes"}
)
"""Proposed only if a letter is missing, doubled or swapped: `remote` does not mean `remove`."""
UNITS: Final = frozenset({"ms", "s", "seconds", "bytes"})
CHARACTERS_MAX: Final = 60
SEPARATOR: Final = re.compile(r"[-_. ]+")


def meant(word: str, known: Collection[str]) -> str:
    """Return the one of `known` that `word` stands for; "" = none, or several."""
    typed = _parts(word)
    if not typed or len(word) > CHARACTERS_MAX:
        return ""
    for fits in (_is_same, _is_synonym, _is_abbreviation, _is_mistyped):
        found = [each for each in known if each != word and fits(typed, _parts(each))]
        if len(found) == 1:
            return found[0]
    return ""


def _parts(word: str) -> list[str]:
    return [part for part in SEPARATOR.split(word.lower()) if part]


def _is_same(typed: list[str], known: list[str]) -> bool:
    """Whether only case, separators, the order of two parts or a unit differ."""
    return (
        "".join(typed) == "".join(known)
        or (len(typed) == 2 and typed[::-1] == known)
        or (typed[-1] in UNITS and typed[:-1] == known)
    )


def _is_synonym(typed: list[str], known: list[str]) -> bool:
    return "-".join(typed) in SYNONYMS.get("-".join(known), ())


def _is_abbreviation(typed: list[str], known: list[str]) -> bool:
    short, whole = "-".join(typed), "-".join(known)
    return len(short) >= 3 and whole.startswith(short) and whole not in DESTRUCTIVE


def _is_mistyped(typed: list[str], known: list[str]) -> bool:
    """Each part is compared by itself, because `min` is no mistyped `max` in a long name either."""
    return len(typed) == len(known) and all(map(_is_mistyped_part, typed, known))


def _is_mistyped_part(typed: str, known: str) -> bool:
    if typed == known or _is_slip(typed, known):
        return True
    if known in DESTRUCTIVE or typed[0] != known[0] or len(known) < 4:
        return False
    return _distance(typed, known) <= (1 if len(known) < 9 else 2)


def _is_slip(typed: str, known: str) -> bool:
    """Whether one letter is doubled, swapped with the next one, or missing."""
    for at, letter in enumerate(known):
        before, after = known[:at], known[at + 1 :]
        if typed in (before + 2 * letter + after, before + after[:1] + letter + after[1:]):
            return True
        # Without its first letter, a short word is often another one: `top`, `own`.
        if typed == before + after and len(known) > (2 if at else 5):
            return True
    return False


def _distance(first: str, second: str) -> int:
    """Return the Levenshtein distance."""
    row = list(range(len(second) + 1))
    for number, letter in enumerate(first, 1):
        above, row = row, [number]
        for at, other in enumerate(second):
            row.append(min(above[at] + (letter != other), above[at + 1] + 1, row[at] + 1))
    return row[-1]
