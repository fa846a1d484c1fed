"""The values at the top of a report: its outcome, the reasons, and the main results."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class Tone(NamedTuple):
    """A state as word, symbol, and colour of `tools.terminal.view.colour`."""

    word: str
    glyph: str
    colour: str


class Highlight(NamedTuple):
    """One of the results that readers look for first."""

    label: str
    value: str
    below: str
    """A remark that puts the value into perspective."""
    colour: str = ""


class Verdict(NamedTuple):
    """The beginning of a report."""

    name: str
    title: str
    tone: Tone
    meaning: str
    """Sentences on the outcome, on whose writes were checked, and on what was not tested."""
    reasons: Sequence[str]
    """The reasons why the drill or the search did not pass, the most important first."""
    facts: Sequence[str]
    """The conditions of the run."""
    highlights: Sequence[Highlight]
    warnings: Sequence[str] = ()
    """Faults that did less than their step says."""
