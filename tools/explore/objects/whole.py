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
    for how, begin, end, found_begin, found_end in SequenceMatcher(
        None, clean, found
    ).get_opcodes():
        if how == "equal":
            continue
        new = found[found_begin:found_end]
        for place, line in zip(range(begin, end), new, strict=False):
            is_masked = clean[place] not in usual and len(new) == end - begin
            if not is_masked:
                yield f'line {place + 1} is "{_differing_part(line, clean[place])}"'
        if missing := range(begin + len(new), end):
            first, last = missing[0] + 1, missing[-1] + 1
            yield (
                f"line {last} is missing" if first == last else f"lines {first}-{last} are missing"
            )
        for line in new[end - begin :]:
            yield f'"{line}" follows line {end}'


def _differing_part(found: str, clean: str) -> str:
    """Return a line. A long one lacks the beginning and the end that are as in the clean run."""
    if len(found) <= SHOWN_MAX:
        return found
    own, other = PIECE.findall(found), PIECE.findall(clean)
    before = _count_equal(own, other)
    after = _count_equal(own[before:][::-1], other[before:][::-1])
    begin = max(0, before - CONTEXT_PIECES)
    end = len(own) - max(0, after - CONTEXT_PIECES)
    return CUT * (begin > 0) + "".join(own[begin:end]) + CUT * (end < len(own))


def _count_equal(first: Sequence[str], second: Sequence[str]) -> int:
    """Return the number of pieces with which both begin."""
    for count, (own, other) in enumerate(zip(first, second, strict=False)):
        if own != other:
            return count
    return min(len(first), len(second))
