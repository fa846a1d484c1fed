"""The revisions that the supervisor has seen, by time. Pure.

Times are seconds of the *record's clock*, which runs like the real time and never steps. `Clock`
relates it to the clocks of the system. A lookup returns a revision that was seen before the wanted
time, so it never has a later write.
"""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final, NamedTuple

GAP_S: Final = 10.0
"""A longer time without a reading is not covered, unless the revision has stayed the same."""
PRECISION: Final = 1 / 300
"""Old entries are merged while a lookup is wrong by less than this fraction of their age."""
ENTRIES_MAX: Final = 8_000
ENTRIES_KEPT: Final = 7_000
ROLLBACK_READINGS: Final = 3
"""The members may be behind for a moment after an election. If they stay so, the data is older."""
STEP_S: Final = 1.0


class Position(NamedTuple):
    """None of these numbers decreases within one history."""

    revision: int = 0
    term: int = 0
    applied: int = 0


@dataclass(slots=True)
class Entry:
    """One revision. `first_s <= end_s` and `last_s <= end_s`."""

    revision: int
    first_s: float
    """The cluster had reached the revision by this time."""
    last_s: float
    """The cluster had no later revision until this time."""
    end_s: float
    """The last reading that this entry stands for."""


@dataclass(slots=True)
class Clock:
    """The record's clock is the time since the boot, plus `base_s`."""

    boot_id: bytes = b""
    base_s: float = 0.0
    skew_s: float = 0.0
    """The wall clock minus the record's clock."""
    stepped_s: float = 0.0
    """A date and time is ambiguous up to this time of the wall clock, because that was set."""

    def now_s(self, boot_id: bytes, uptime_s: float, wall_s: float) -> float:
        """Take a reading of the system's clocks, and return the record's time."""
        if boot_id != self.boot_id:  # only the wall clock has run meanwhile
            self.boot_id, self.base_s = boot_id, wall_s - self.skew_s - uptime_s
        now_s = uptime_s + self.base_s
        step_s = wall_s - now_s - self.skew_s
        if abs(step_s) > STEP_S:
            self.stepped_s = wall_s - min(0.0, step_s)
        self.skew_s += step_s
        return now_s


@dataclass(slots=True)
class Timeline:
    """The record of one history, oldest entry first."""

    cluster_id: int = 0
    clock: Clock = field(default_factory=Clock)
    position: Position = field(default_factory=Position)
    entries: list[Entry] = field(default_factory=list)
    behind: int = 0
    """The number of consecutive readings below `position`."""
    saved: int = 0
    """The number of leading entries that the file has in their present form."""

    def clear(self) -> None:
        """Forget a history that was replaced."""
        self.position, self.entries, self.behind, self.saved = Position(), [], 0, 0

    def add(self, position: Position, reported_s: float, now_s: float) -> None:
        """Take the position that the members reported at `reported_s`, and that was read now."""
        if any(new < old for new, old in zip(position, self.position, strict=True)):
            self.behind += 1
            if self.behind < ROLLBACK_READINGS:
                return
            self.clear()
        if self.entries and now_s < self.entries[-1].end_s:  # the clock was set back at a reboot
            self.clear()
        self.position, self.behind = position, 0
        if self.entries and (last := self.entries[-1]).revision == position.revision:
            last.last_s, last.end_s = max(last.last_s, reported_s), now_s
            self.saved = min(self.saved, len(self.entries) - 1)
            return
        self.entries.append(Entry(position.revision, now_s, reported_s, now_s))
        if len(self.entries) > ENTRIES_MAX:
            self._thin(now_s)

    def before(self, time_s: float) -> Entry | None:
        """The last entry that began by a time. It covers that time up to GAP_S after its end."""
        count = bisect_right(self.entries, time_s, key=attrgetter("first_s"))
        return self.entries[count - 1] if count else None

    def _thin(self, now_s: float) -> None:
        kept = self.entries[:1]
        for entry in self.entries[1:]:
            last = kept[-1]
            is_close = entry.end_s - last.last_s < PRECISION * (now_s - entry.end_s)
            if is_close and entry.first_s - last.end_s <= GAP_S:
                last.end_s = entry.end_s
            else:
                kept.append(entry)
        self.entries, self.saved = kept[-ENTRIES_KEPT:], 0
