"""The revisions that the supervisor has seen, by time. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from conclave.cluster.times.clock import Clock
from conclave.cluster.times.entry import TOLERANCE_S, Entry
from conclave.cluster.times.witness import Position, Reading

ENTRIES_MAX: Final = 60_000
"""The record is then thinned out. Without a loss, it has about ten hours of continuous writes."""
RECENT: Final = 6_000
"""So many entries are never thinned out, so that a recent time keeps its revision."""
SPACING_S: Final = 0.8 * TOLERANCE_S
"""An entry is needless if its neighbors are closer than this."""
ROLLBACK_S: Final = 3.0
"""A leader may be behind for a moment after its election. If it stays so, the data is older."""


@dataclass(slots=True)
class Record:
    """The entries of one history, in the order of their revisions and times."""

    cluster_id: int = 0
    clock: Clock = field(default_factory=Clock)
    position: Position = field(default_factory=Position)
    entries: list[Entry] = field(default_factory=list)
    behind_since_s: float | None = None
    """Since when the leader reports less than `position`."""
    saved: int = 0
    """The number of leading entries that the file has in their present form."""

    def clear(self) -> None:
        """Forget a history that was replaced."""
        self.position, self.entries, self.behind_since_s, self.saved = Position(), [], None, 0

    def add(self, reading: Reading, now_s: float) -> None:
        """Take a reading that was made now."""
        is_behind = any(new < old for new, old in zip(reading.position, self.position, strict=True))
        if is_behind and (reading.is_final or reading.position.term < self.position.term):
            self.behind_since_s = (self.behind_since_s or now_s) if reading.is_final else None
            if now_s < (self.behind_since_s or now_s) + ROLLBACK_S:
                return
            self.clear()
        if self.entries and now_s < self.entries[-1].seen_s:  # the clock was set back at a reboot
            self.clear()
        self.position = Position(*map(max, reading.position, self.position))
        self.behind_since_s = None
        self._append(Entry(self.position.revision, now_s, reading.confirmed_s, self.clock.skew_s))

    def _append(self, new: Entry) -> None:
        entries = self.entries
        last = entries[-1] if entries else None
        if last and (last.revision, last.skew_s) == (new.revision, new.skew_s):
            entries[-1] = last._replace(confirmed_s=max(last.confirmed_s, new.confirmed_s))
        else:
            entries.append(new)
        self.saved = min(self.saved, len(entries) - 1)
        if len(entries) > ENTRIES_MAX:
            self.entries, self.saved = _thinned(entries), 0


def _thinned(entries: list[Entry]) -> list[Entry]:
    """Drop the needless entries. If too few are, drop every other one of the older half too."""
    kept = entries[:1]
    for entry, later in pairwise(entries[1:-RECENT]):
        if not _is_needless(kept[-1], entry, later):
            kept.append(entry)
    kept += entries[-RECENT - 1 :]
    if len(kept) > ENTRIES_MAX - RECENT:
        del kept[1 : len(kept) // 2 : 2]
    return kept


def _is_needless(earlier: Entry, entry: Entry, later: Entry) -> bool:
    is_close = later.seen_s - earlier.confirmed_s < SPACING_S
    return is_close and earlier.skew_s == entry.skew_s == later.skew_s
