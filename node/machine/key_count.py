"""A cache of key counts, so that a long interval is scanned only once to be counted.

A range with a limit also returns the number of all keys in its interval. With a million keys,
counting them is nearly all of its work. While keys are counted, the cache therefore records a
*mark* after every `SEGMENT_KEYS` keys. The keys between two marks are a *segment*, whose count the
cache updates with each new and deleted key. The next count adds up whole segments and scans only
the rest:

    key order      ────lo──┬────────┬────────┬──────────┬───hi────      ┬ = mark
    cached count       ?   │  512   │  498   │ unknown  │  512
    scanned            ████│        │        │██████████│███

The cache is filled by requests and by an idle member (`node.member.background`), and never stored.
It affects the time of an answer, not the result, so it may differ between members.
"""

from __future__ import annotations

import sys
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import islice
from weakref import ref

from conclave.node.machine.answer import Event
from conclave.node.machine.history import Version
from conclave.node.machine.record import CURRENT, version_of
from conclave.node.machine.view import View

SEGMENT_KEYS: int = 512
"""Keys of a new segment."""
SEGMENT_GROWTH_MAX: int = 4
"""A segment that has grown by this factor is forgotten, and divided by the next count."""
SCANS_MAX: int = 16
"""Maximum number of scans per count. All of them start at once, to show the same moment."""
CHANGES_MAX: int = 4_096
"""Maximum number of changes that are recorded during a count."""
CHANGED_KEY_BYTES_MAX = 1_024
"""Maximum length of a record key among them. A longer one ends the recording."""
UNKNOWN = -1


class KeyCountCache:
    """The known key counts of one keyspace. Keys are record keys, with the byte of their table."""

    __slots__ = ("_changes", "_counts", "_current", "_marks", "_starts", "_uncounted")

    def __init__(self) -> None:
        """Start with no known counts."""
        # Segment i starts at _starts[i] and has _counts[i] keys. Unknown segments are never
        # adjacent, and no known segment but the first is empty. So there are not many more segments
        # than keys.
        self._starts: list[bytes] = [b""]
        self._counts: list[int] = [UNKNOWN]
        # A weak reference, because a count that was dropped must not keep files open.
        self._current: ref[KeyCount] | None = None
        # The marks of the current count, and (record key, +1 or -1) for changes since its start.
        self._marks: list[list[bytes]] = []
        self._changes: list[tuple[bytes, int]] = []
        self._uncounted = sys.maxsize
        """An estimate of the keys in unknown segments."""

    @property
    def incomplete(self) -> bool:
        """Whether a count of all keys would have to scan more than a few segments."""
        return self._uncounted > SEGMENT_KEYS * SEGMENT_GROWTH_MAX

    def note_complete(self) -> None:
        """All keys were just counted."""
        self._uncounted = 0

    def update(self, events: list[Event]) -> None:
        """Update the counts after puts and deletes."""
        if len(self._starts) == 1 and self._current is None:
            self._uncounted += len(events)
            return
        for event in events:
            change = -1 if event.deleted else int(version_of(event.record) == 1)
            if change:
                self._change(CURRENT + event.key, change)

    def start_count(self, view: View, lo: bytes, hi: bytes) -> KeyCount:
        """Start to count the keys that exist now. The cache learns from one count at a time, until
        it is complete or was dropped."""
        if self._current is not None and self._current() is None:
            self.learn()
        known, gaps = self._find_known(lo, hi)
        scans = [(start, view.scan(start, end)) for start, end in gaps]
        if self._current is not None:
            return KeyCount(None, known, scans)
        count = KeyCount(self, known, scans)
        self._current, self._marks = ref(count), count.marks
        return count

    def learns_from(self, count: KeyCount) -> bool:
        """Whether the cache still learns from `count`."""
        return self._marks is count.marks

    def _find_known(self, lo: bytes, hi: bytes) -> tuple[int, list[tuple[bytes, bytes]]]:
        """Return the number of known keys in an interval, and the parts that must be scanned."""
        starts, counts = self._starts, self._counts
        first, last = bisect_left(starts, lo), bisect_right(starts, hi) - 1
        if first >= last:
            return 0, [(lo, hi)] if lo < hi else []
        unknown = [at for at in range(first, last) if counts[at] == UNKNOWN]
        if len(unknown) > SCANS_MAX - 2:
            known = counts[first : unknown[0]] + counts[unknown[-1] + 1 : last]
            inner = [(starts[unknown[0]], starts[unknown[-1] + 1])]
        else:
            known = [count for count in counts[first:last] if count != UNKNOWN]
            inner = [(starts[at], starts[at + 1]) for at in unknown]
        parts = [(lo, starts[first]), *inner, (starts[last], hi)]
        return sum(known), [(start, end) for start, end in parts if start < end]

    def _change(self, name: bytes, change: int) -> None:
        self._count(name, change)
        if self._current is not None:
            self._changes.append((name, change))
            if len(self._changes) == CHANGES_MAX or len(name) > CHANGED_KEY_BYTES_MAX:
                self.learn()

    def _count(self, name: bytes, change: int) -> None:
        starts, counts = self._starts, self._counts
        at = bisect_right(starts, name) - 1
        if counts[at] == UNKNOWN:
            self._uncounted += change
            return
        counts[at] += change
        if counts[at] > SEGMENT_KEYS * SEGMENT_GROWTH_MAX:
            self._forget(at)
        elif not counts[at] and at:  # the segment before now extends to the end of this one
            del starts[at], counts[at]
            self._merge(at)

    def _forget(self, at: int) -> None:
        self._uncounted += self._counts[at]
        self._counts[at] = UNKNOWN
        self._merge(at + 1)
        self._merge(at)

    def _merge(self, at: int) -> None:
        """Merge the segments before and after a start if both are unknown."""
        counts = self._counts
        if 0 < at < len(counts) and counts[at] == counts[at - 1] == UNKNOWN:
            del self._starts[at], counts[at]

    def learn(self) -> None:
        """Add the segments of the current count, and the changes since it started."""
        marks, changes = self._marks, self._changes
        self._current, self._marks, self._changes = None, [], []
        for scanned in marks:
            if len(scanned) > 1:
                self._add_segments(scanned)
                for name, change in changes:
                    if scanned[0] <= name < scanned[-1]:
                        self._count(name, change)

    def _add_segments(self, marks: list[bytes]) -> None:
        """Add segments of `SEGMENT_KEYS` keys between the marks."""
        starts, counts = self._starts, self._counts
        first, last = bisect_left(starts, marks[0]), bisect_left(starts, marks[-1])
        cut = starts[first : first + 1] != marks[:1]
        rest = starts[last : last + 1] != marks[-1:]
        starts[first:last] = marks if rest else marks[:-1]
        full = [SEGMENT_KEYS] * (len(marks) - 1)
        counts[first:last] = [*full, UNKNOWN] if rest else full
        if rest:
            self._merge(first + len(marks))
        if cut:  # the segment before the first mark was counted together with keys behind it
            self._forget(first - 1)


class KeyCount:
    """A count in progress. It counts the keys that existed when it started."""

    __slots__ = ("__weakref__", "_cache", "_scans", "_since_mark", "marks", "total")

    def __init__(
        self,
        cache: KeyCountCache | None,
        known: int,
        scans: Sequence[tuple[bytes, Iterator[Version]]],
    ) -> None:
        """`known` keys need no scan. Each scan comes with the record key at which it starts."""
        self._cache = cache
        self._scans = list(reversed(scans))
        self._since_mark = 0
        self.total = known
        """The number of keys, once all are counted."""
        self.marks: list[list[bytes]] = [[start] for start, _ in scans[:1]]
        """For each scan: the record key at which it started, and one after every `SEGMENT_KEYS`
        keys."""

    def count(self, keys_max: int = sys.maxsize) -> bool:
        """Count up to `keys_max` more keys. Returns True if none are left."""
        cache = self._cache
        if cache is not None and not cache.learns_from(self):
            cache = self._cache = None
        while self._scans and keys_max:
            wanted = min(keys_max, SEGMENT_KEYS - self._since_mark)
            keys = list(islice(self._scans[-1][1], wanted))
            self.total += len(keys)
            self._since_mark += len(keys)
            keys_max -= len(keys)
            if len(keys) < wanted:
                self._next_scan()
            elif self._since_mark == SEGMENT_KEYS:
                self._since_mark = 0
                if cache is not None:
                    self.marks[-1].append(keys[-1][0] + b"\0")
        if cache is not None and not self._scans:
            cache.learn()
        return not self._scans

    def step(self) -> bool:
        """Count the keys of about one segment. Returns True if none are left."""
        return self.count(SEGMENT_KEYS)

    def _next_scan(self) -> None:
        """Continue with the next scan."""
        self._scans.pop()
        self._since_mark = 0
        self.marks += [[start] for start, _ in self._scans[-1:]]
