"""Describes all of a difference, for an entry of `accept`.

    ConfigMap default/db: data.conf differs: line 1 is "mode=recovered", line 6 is missing

A report shows only the first place at which a long value differs. An entry names each place, so
it does not accept a second bug in the same field. It has no digest, with which a guessed password
could be checked, and no random text of a clean run, which would differ in the next search.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from typing import Final

from conclave.cluster.model.trace import CUT
from conclave.prefix import common_length
from conclave.tools.explore.objects.compare import ABSENT, SHOWN_MAX, Difference, lines_of

PIECE: Final = re.compile(r"\$\{\w+\}|\(hidden\)|\w+|\W")
"""A long line is cut between these, so the cut does not depend on a random word."""
CONTEXT_PIECES: Final = 8


def whole_text(difference: Difference, clean_values: Sequence[str] = ()) -> str:
    """Return a clause that lacks nothing in which the field differs.

    Args:
        clean_values: the field's values in the clean runs, if they differ.
    """
    found, clean = difference.found, difference.clean
    field = f"{difference.object}: {difference.field}"
    if not difference.field or difference.is_of_history:
        return str(difference)
    if found is None:
        return f"{field} is {ABSENT}" if clean_values else str(difference)
    is_cut = max(len(found), len(clean or "")) > SHOWN_MAX
    has_random_lines = any(len(lines_of(each)) > 1 for each in clean_values)
    if not (is_cut or has_random_lines):
        return str(difference)
    if clean is None:
        return f"{field} is {found}, but {ABSENT} in the clean runs"
    usual = set(lines_of(clean)).intersection(*map(lines_of, clean_values))
    places = list(_places(lines_of(found), lines_of(clean), usual))
    return f"{field} differs: {', '.join(places) or 'in a hidden value'}"


def _places(found: Sequence[str], clean: Sequence[str], usual: set[str]) -> Iterator[str]:
    """Lines have the numbers of the clean runs. `usual` are the lines that all of those have."""
    opcodes = SequenceMatcher(None, clean, found).get_opcodes()
    for how, begin, end, found_begin, found_end in opcodes:
        if how == "equal":
            continue
        old, new = clean[begin:end], found[found_begin:found_end]
        for number, (old_line, line) in enumerate(zip(old, new, strict=False), begin + 1):
            is_masked = old_line not in usual and len(new) == len(old)
            if not is_masked:
                yield f'line {number} is "{_differing_part(line, old_line)}"'
        if len(old) == len(new) + 1:
            yield f"line {end} is missing"
        elif len(old) > len(new):
            yield f"lines {begin + len(new) + 1}-{end} are missing"
        for line in new[len(old) :]:
            yield f'"{line}" follows line {end}'


def _differing_part(found: str, clean: str) -> str:
    """Return a line. A long one lacks the beginning and the end that are as in the clean run."""
    if len(found) <= SHOWN_MAX:
        return found
    own, other = PIECE.findall(found), PIECE.findall(clean)
    before = common_length([own, other])
    after = common_length([own[before:][::-1], other[before:][::-1]])
    if after > CONTEXT_PIECES:
        own[CONTEXT_PIECES - after :] = [CUT]
    if before > CONTEXT_PIECES:
        own[: before - CONTEXT_PIECES] = [CUT]
    return "".join(own)
