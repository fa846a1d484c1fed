"""Weighs how much each row says about one finding. Pure.

The cause usually lies before the finding, so the time *near* a finding begins before its fault.

1. Each row starts with the weight of its kind: an error has more than a write, and a write more
   than a read.
2. Rows that tell the finding's own story are raised: the requests that name a wrong write, the life
   of a lock's lease, the watches of a stale replica, or the last requests before an exit. They
   count however old they are.
3. Of similar rows between two faults, all but the first and the last lose half of their weight.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from conclave.cluster.model.trace import (
    CONNECT,
    DISCONNECT,
    DROPPED,
    END,
    EVENT,
    KEEP_ALIVE,
    KUBERNETES_WRITES,
    PROGRESS,
    Record,
)
from conclave.tools.drill.explain.finding import names_write
from conclave.tools.drill.explain.timeline import ATTACHING, Entry, Lease, Timeline
from conclave.tools.drill.report.document import Report, ServiceFinding
from conclave.tools.terminal.view.trace_view import READS, SLOW_MS

FRAME: Final = 100
"""The finding's own marks, and its fault."""
STORY: Final = 80
ERROR: Final = 60
NOTABLE: Final = 50
"""Slow requests, watches, log lines, states and other faults."""
RENEWAL: Final = 45
CHANGE: Final = 40
"""Writes and events."""
OTHER: Final = 25
READ: Final = 10
CONNECTION: Final = 2
"""A connection that was opened or closed without an error."""
FAR: Final = 0.6
"""The factor for rows that are not near the finding, or belong to a replica without a part in
it."""

WINDOW_MS: Final = 20_000.0
"""Rows count from this long before the time near the finding."""
NEAR_MS: Final = 2_000.0
NEAR_WRITE_MS: Final = 200.0
"""A write has its cause among its own requests."""
INJECTED_MS: Final = 500.0
"""For a write, the requests this close to any injected error count too."""
LEASES_MAX: Final = 4
LAST_MAX: Final = 6
"""Requests of a replica before its exit."""
WRITES: Final = (
    ATTACHING | KUBERNETES_WRITES | {"delete", "revoke", "unlock", "resign", "proclaim", "compact"}
)
WHOLE_STORY: Final = ("lost", "duplicated", "exit")
"""Findings whose story is short, so that its similar rows keep their weight."""
WATCHES: Final = frozenset({"watch", "observe", END})


class Focus:
    """The rows of one finding, and their weights."""

    def __init__(self, finding: ServiceFinding, timeline: Timeline, report: Report) -> None:
        self._finding, self._timeline = finding, timeline
        self._of_write = finding.write is not None
        began_ms = finding.began_ms
        ended_ms = report.duration_ms if finding.ended_ms is None else finding.ended_ms
        faults = [each for each in report.injections if each.number == finding.injection]
        margin_ms = NEAR_WRITE_MS if self._of_write else NEAR_MS
        causes_ms = () if self._of_write else (each.at_ms for each in faults)
        self._since_ms = min([began_ms, *causes_ms]) - margin_ms
        self._until_ms = ended_ms + margin_ms
        self._injected_ms = [
            e.row.at_ms for e in timeline.entries if e.record and e.record.injected
        ]

    def weighed(self) -> list[tuple[Entry, int]]:
        """Return the rows around the finding with their weights, ordered by time."""
        entries, story = self._timeline.entries, set(self._story())
        weights = {
            place: self._story_weight(entry) if place in story else self._plain_weight(entry)
            for place, entry in enumerate(entries)
            if place in story or self._is_around(entry)
        }
        breaks_ms = sorted([*self._timeline.breaks_ms, self._finding.began_ms, self._since_ms])
        similar: dict[object, list[int]] = defaultdict(list)
        for place in weights:
            entry = entries[place]
            lease = entry.lease if place in story else None
            similar[entry.shape, lease, bisect_right(breaks_ms, entry.row.at_ms)].append(place)
        for places in similar.values():
            for place in places[1:-1]:
                if not (self._finding.kind in WHOLE_STORY and place in story):
                    weights[place] /= 2
        return [
            (entries[place], FRAME if self._is_cause(entries[place]) else round(weight))
            for place, weight in weights.items()
        ]

    def _is_cause(self, entry: Entry) -> bool:
        return entry.injection is not None and entry.injection == self._finding.injection

    def _is_around(self, entry: Entry) -> bool:
        if self._is_cause(entry):
            return True
        if not self._of_write:
            return self._overlaps(entry, self._since_ms - WINDOW_MS, self._until_ms)
        at_ms, injected_ms = entry.row.at_ms, self._injected_ms
        if bisect_right(injected_ms, at_ms - INJECTED_MS) < bisect_right(
            injected_ms, at_ms + INJECTED_MS
        ):
            return True
        return self._overlaps(entry, self._since_ms - NEAR_MS, self._until_ms + NEAR_MS)

    def _is_near(self, entry: Entry) -> bool:
        return self._overlaps(entry, self._since_ms, self._until_ms)

    @staticmethod
    def _overlaps(entry: Entry, since_ms: float, until_ms: float) -> bool:
        waits = entry.row.outcome == "pending"
        return entry.row.at_ms <= until_ms and (waits or entry.until_ms >= since_ms)

    def _takes_part(self, replica: str) -> bool:
        return not (replica and self._finding.replicas) or replica in self._finding.replicas

    def _plain_weight(self, entry: Entry) -> float:
        row = entry.row
        if entry.record is not None:
            weight = _request_weight(entry.record)
        else:  # an indented line is a part of a traceback
            weight = READ if row.text[:1].isspace() else NOTABLE
        return weight if self._is_near(entry) and self._takes_part(row.replica) else weight * FAR

    def _story_weight(self, entry: Entry) -> float:
        """Renewals say little about a lease that never missed one."""
        lease = self._timeline.held.get(entry.lease)
        renews = entry.row.verb == KEEP_ALIVE and entry.row.outcome == "ok"
        return RENEWAL if renews and lease and not lease.lapses_ms else STORY

    def _story(self) -> Iterator[int]:
        """Yield the positions of the rows that tell the finding's own story."""
        if self._finding.write is not None:
            yield from self._story_of_write(self._finding.write)
        elif self._finding.kind == "stale":
            yield from self._story_of_watches()
        else:
            yield from self._story_of_leases()
        if self._finding.kind == "exit":
            yield from self._last_requests()

    def _last_requests(self) -> list[int]:
        """A replica may exit over any response, also a successful read."""
        entries = self._timeline.entries
        places = [
            place
            for place, entry in enumerate(entries)
            if entry.record is not None and _request_weight(entry.record) > CONNECTION
            if self._takes_part(entry.row.replica) and entry.row.at_ms <= self._finding.began_ms
        ]
        return sorted(places, key=lambda place: entries[place].until_ms)[-LAST_MAX:]

    def _story_of_write(self, number: int) -> Iterator[int]:
        """The requests that name the write, and before each one the last read of its key, on which
        a transaction may depend."""
        reads: dict[tuple[str, str], int] = {}
        for place, entry in enumerate(self._timeline.entries):
            if (record := entry.record) is None:
                continue
            if names_write(record, number):
                yield place
                read = reads.pop((record.service, record.key), None)
                yield from () if read is None else (read,)
            elif record.verb == "range":
                reads[record.service, record.key] = place

    def _story_of_watches(self) -> Iterator[int]:
        """The watches of the stale replicas, and the last watch and event before the finding."""
        last: dict[tuple[str, str], int] = {}
        for place, entry in enumerate(self._timeline.entries):
            row = entry.row
            if not self._takes_part(row.replica):
                continue
            if row.verb in WATCHES and self._is_near(entry):
                yield place
            elif row.verb in ("watch", END, EVENT) and row.at_ms < self._finding.began_ms:
                last[row.replica, row.verb] = place
        yield from last.values()

    def _story_of_leases(self) -> Iterator[int]:
        """The grant of each lease that matters, its first key, its last renewal before that time,
        and all that happened to it or to its key near the finding."""
        chosen, last = self._leases(), dict[str, int]()
        keys = {each.attached.key for each in chosen.values() if each.attached}
        for place, entry in enumerate(self._timeline.entries):
            if entry.row.verb == EVENT and entry.row.key in keys and self._is_near(entry):
                yield place
            if (lease := chosen.get(entry.lease)) is None or entry.row.at_ms > self._until_ms:
                continue
            record, verb = entry.record, entry.row.verb
            renews = verb == KEEP_ALIVE
            notable = renews and (self._is_near(entry) or entry.row.outcome != "ok")
            if notable or record in (None, lease.attached) or verb in ("grant", "revoke"):
                yield place
            elif renews:
                last[entry.lease] = place
        yield from last.values()

    def _leases(self) -> dict[str, Lease]:
        """Return the held leases that matter: those that were not renewed, and for a finding about
        leaders also those that were alive."""
        began_ms = self._finding.began_ms
        of_leaders = self._finding.kind in ("two-leaders", "no-leader", "deposed")
        ranked = []
        for name, lease in self._timeline.held.items():
            if lease.began_ms > self._until_ms or not self._takes_part(lease.replica):
                continue
            since_ms = self._since_ms - WINDOW_MS * of_leaders
            lapses = [
                abs(at - began_ms) for at in lease.lapses_ms if since_ms <= at <= self._until_ms
            ]
            if lapses or (of_leaders and lease.renewed_ms >= self._since_ms):
                ranked.append((min(lapses or [max(0.0, lease.began_ms - began_ms)]), name))
        return {name: self._timeline.held[name] for _, name in sorted(ranked)[:LEASES_MAX]}


def _request_weight(record: Record) -> int:
    if record.outcome != "ok" or record.verb == DROPPED:
        return ERROR
    if (record.took_ms or 0.0) > SLOW_MS or record.verb in WATCHES:
        return NOTABLE
    if record.verb in (CONNECT, DISCONNECT):
        return CONNECTION
    if record.verb in WRITES or record.verb == EVENT:
        return OTHER if record.response.startswith("comparison failed") else CHANGE
    return READ if record.verb in READS or record.verb == PROGRESS else OTHER
