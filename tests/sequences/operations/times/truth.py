"""What a sequence has done, and whether a response agrees with it. Pure.

A *moment* is a true time in seconds. A *reading* is what the product's wall clock has shown.
"""

from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

TOLERANCE_S = 1.0
"""A state may lack the writes that were acknowledged this shortly before its time."""
LIVE, OWN, DIRECTORY = "live", "latest", "directory"
"""The sources: the supervisor's record, the cluster's own backups, and all in the destination."""
BACKUPS = frozenset({OWN, DIRECTORY})
SOURCES = BACKUPS | {LIVE}
DAMAGE, RIVALS, AMBIGUOUS = "a damaged file", "several histories", "an ambiguous clock"


class Write(NamedTuple):
    """A change of the state, which has taken effect between two moments. A restore is one too."""

    revision: int
    began_s: float
    acknowledged_s: float
    """After an unknown outcome, this is when a repetition has settled it."""
    values: dict[bytes, bytes]
    """All keys afterwards."""
    ttls: dict[bytes, int]
    """Of those keys that have a lease."""
    note: str | None = None


class Gap(NamedTuple):
    """A time for which a refusal is right."""

    kind: str
    first_s: float
    last_s: float
    sources: frozenset[str] = SOURCES


class Query(NamedTuple):
    source: str
    reading_s: float | None
    """None = the newest state."""
    asked_s: float
    is_listed: bool = False
    """Whether a period of `snapshot ls` has the reading."""
    history: str | None = None
    took_s: float = 0.0
    """The newest state may have the writes that began meanwhile."""


class State(NamedTuple):
    """A response. None = it does not show that part."""

    revision: int | None = None
    values: dict[bytes, bytes] | None = None
    count: int | None = None
    ttls: dict[bytes, int | None] | None = None


@dataclass
class Clock:
    steps: list[tuple[float, float]] = field(default_factory=lambda: [(-inf, 0.0)])
    """From which moment on the clock has which offset."""

    def reading_at(self, moment_s: float) -> float:
        return moment_s + [offset_s for since_s, offset_s in self.steps if since_s <= moment_s][-1]

    def moments_of(self, reading_s: float) -> list[float]:
        ends = [since_s for since_s, _ in self.steps[1:]] + [inf]
        return [
            reading_s - offset_s
            for (since_s, offset_s), end_s in zip(self.steps, ends, strict=True)
            if since_s <= reading_s - offset_s < end_s
        ]

    def meanings_of(self, reading_s: float) -> list[float]:
        """A reading that the clock has skipped means the true time, or the moment of that step."""
        skips = [
            since_s
            for (_, before_s), (since_s, after_s) in zip(self.steps, self.steps[1:], strict=False)
            if before_s <= reading_s - since_s < after_s
        ]
        return self.moments_of(reading_s) or [reading_s, *skips]

    def is_ambiguous(self, reading_s: float, asked_s: float) -> bool:
        """A step's own moment is known only within the tolerance. After a lasting step, a reading
        may also mean what the clock should have shown."""
        nearby = (reading_s - TOLERANCE_S, reading_s, reading_s + TOLERANCE_S)
        if any(len(self.moments_of(each)) != 1 for each in nearby):
            return True
        corrected_s = reading_s - (self.reading_at(asked_s) - asked_s)
        return abs(self.moments_of(reading_s)[0] - corrected_s) > TOLERANCE_S


def right_at(writes: list[Write], moment_s: float, later_s: float = 0.0) -> list[Write]:
    """The writes whose states are right for a moment. They must not overlap in time."""
    begun = [each for each in writes if each.began_s <= moment_s + later_s]
    due = sum(each.acknowledged_s <= moment_s - TOLERANCE_S for each in begun)
    return begun[max(due - 1, 0) :]


@dataclass
class Truth:
    writes: list[Write] = field(default_factory=list)
    """Of the cluster under test, through all its restores."""
    rivals: list[list[Write]] = field(default_factory=list)
    """Of other clusters with the same name and destination."""
    gaps: list[Gap] = field(default_factory=list)
    clock: Clock = field(default_factory=Clock)
    contested: frozenset[str] = frozenset()
    """The sources with histories that did not follow each other, and so without a newest state."""
    compacted_s: float = -inf
    """Only the backups have the states before this moment."""

    def moments_of(self, query: Query) -> list[float]:
        if query.reading_s is None:
            return [query.asked_s]
        return self.clock.meanings_of(query.reading_s)

    def error_in(self, query: Query, state: State) -> str | None:
        """Why a response is wrong."""
        if query.reading_s is None and query.source in self.contested:
            return "the newest of several histories is chosen without a question"
        lines = [self.writes, *self.rivals] if query.history else [self.writes]
        moments = self.moments_of(query)
        later_s = query.took_s if query.reading_s is None else 0.0
        right = [e for line in lines for at_s in moments for e in right_at(line, at_s, later_s)]
        return self._mismatch(state, right)

    def error_in_candidate(self, revision: int, state: State) -> str | None:
        if state.revision not in (None, revision):
            return f"it gives revision {state.revision}, not {revision}"
        return self._mismatch(state, self._with_revision(revision))

    def gap_of(self, query: Query) -> str | None:
        """The kind of the gap that justifies a refusal."""
        if query.reading_s is None and query.source in self.contested:
            return RIVALS
        kinds = [
            gap.kind
            for at_s in self.moments_of(query)
            for gap in self.gaps
            if gap.first_s <= at_s <= gap.last_s and gap.sources & self._sources(query, at_s)
        ]
        if query.is_listed:
            excuses = (DAMAGE,) if query.history else (DAMAGE, RIVALS)
            kinds = [kind for kind in kinds if kind in excuses]
            if not query.history and len(self.moments_of(query)) > 1:  # two histories may have it
                kinds.append(AMBIGUOUS)
        elif query.reading_s is not None and self.clock.is_ambiguous(
            query.reading_s, query.asked_s
        ):
            kinds.append(AMBIGUOUS)
        return kinds[0] if kinds else None

    def _sources(self, query: Query, moment_s: float) -> set[str]:
        needs_backups = query.source == LIVE and moment_s <= self.compacted_s
        return {LIVE, OWN} if needs_backups else {query.source}

    def _with_revision(self, revision: int) -> list[Write]:
        lines = (self.writes, *self.rivals)
        return [each for line in lines for each in line if each.revision == revision]

    def _mismatch(self, state: State, right: list[Write]) -> str | None:
        matches = [
            each
            for each in right
            if state.values in (None, each.values) and state.count in (None, len(each.values))
        ]
        if state.revision is not None:  # a restore gives the same keys a second revision
            named = [each.values for each in self._with_revision(state.revision)]
            matches = [each for each in matches if each.values in named]
        if not matches:
            like = [each.revision for each in self.writes if each.values == state.values][:3]
            count = state.count if state.values is None else len(state.values)
            expected = f"{right[0].revision} to {right[-1].revision}" if right else "none"
            return (
                f"it has revision {state.revision} and {count} keys, as at the revisions {like}; "
                f"right: {expected}"
            )
        if state.ttls is not None and all(each.ttls != state.ttls for each in matches):
            found, due = state.ttls.items(), matches[0].ttls.items()
            return f"its leases have the TTLs {dict(found - due)}; right: {dict(due - found)}"
        return None
