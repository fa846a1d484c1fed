"""A fact about a revision and the time. Each is true by itself, so any set of them may be used."""

from __future__ import annotations

from typing import Final, NamedTuple

TOLERANCE_S: Final = 1.0
"""The state of a time may lack the writes that were acknowledged within this period before it."""
NEVER: Final = 0.0


class Entry(NamedTuple):
    """Times are seconds of the steady `clock`."""

    revision: int
    seen_s: float
    """The cluster had reached the revision by this time."""
    confirmed_s: float = NEVER
    """No later revision was acknowledged before this time."""
    skew_s: float = 0.0
    """That of the clock from `seen_s` on."""
