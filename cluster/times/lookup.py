"""Finds the revision that a cluster had at a time, or the reason why that is unknown. Pure.

A revision is *exact* for a time if it was seen by then, and confirmed at most `TOLERANCE_S` before.
It then has no write that began later, and each write that was acknowledged before that period.

If the wall clock was set, a date may mean what the clock showed then, or what it should have shown.
A revision has to be exact for each of these meanings.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from operator import attrgetter
from typing import Final, NamedTuple

from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.backup import Candidate
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.moment import FORMS, parse_moment
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.times.clock import STEP_S
from conclave.cluster.times.entry import NEVER, TOLERANCE_S, Entry

NOT_OBSERVED: Final = "no supervisor has recorded the revision then"
CLOCK_WAS_SET: Final = "the system's clock was set, so that time is ambiguous"
SAME_SKEW_S: Final = 3 * STEP_S
"""Two processes measure the same skew."""


class Moment(NamedTuple):
    """A time that the user has asked for."""

    wall_s: float
    is_relative: bool = False
    """It was given as a duration, so the present setting of the clock is meant."""

    @property
    def wall_ms(self) -> int:
        """As precise as a time that conclave prints."""
        return round(self.wall_s * 1e3)

    def __str__(self) -> str:
        return time_text(self.wall_s)


class Exact(NamedTuple):
    """The revision of a moment."""

    revision: int
    time_s: float | None
    """The moment on the steady clock; None = that clock is not the one of the changes."""
    uncertain_s: float
    """It may lack the writes of this period before the moment. At most `TOLERANCE_S`."""


class Nearby(NamedTuple):
    """A revision that the user may take instead."""

    revision: int
    text: str

    def candidate(self, history: str | None = None) -> Candidate:
        return {"revision": self.revision, "history": history, "source": None, "text": self.text}


class Unknown(NamedTuple):
    """No revision is exact for a moment."""

    reason: str
    nearby: list[Nearby]
    is_outside: bool = False
    """The moment is before the first entry, or after the last."""


def moment_of(text: str, now_s: float) -> Moment:
    """The time that `--at` names. `now_s` is that of the wall clock.

    Raises:
        BadRequest: it is invalid, or in the future.
    """
    if isinstance(parsed := parse_moment(text), datetime):
        moment = Moment(parsed.timestamp())
    else:
        moment = Moment(now_s - parsed, is_relative=True)
    if moment.wall_s < 0:
        raise BadRequest(f"{text} is too early", hint=FORMS)
    if moment.wall_s > now_s:
        raise BadRequest(f"{text} is in the future: it is now {time_text(now_s)}", hint=FORMS)
    return moment


def revision_at(entries: Iterable[Entry], moment: Moment) -> Exact | Unknown:
    """Look up a moment in entries of one history and one clock, in any order."""
    if not (ordered := sorted(entries, key=attrgetter("seen_s"))):
        return Unknown(NOT_OBSERVED, [], is_outside=True)
    meanings = _meanings(ordered, moment)
    earliest_s, latest_s = min(meanings), max(meanings)
    seen = [each for each in ordered if each.seen_s <= earliest_s]
    if found := max(seen, key=attrgetter("revision"), default=None):
        lower = [each for each in ordered if each.revision < found.revision]
        if _confirmed_s(lower, found.revision) > found.seen_s + TOLERANCE_S:
            return Unknown(CLOCK_WAS_SET, _around_step(ordered, found, earliest_s))
        if (uncertain_s := latest_s - _confirmed_s(ordered, found.revision)) <= TOLERANCE_S:
            return Exact(found.revision, earliest_s, max(0.0, uncertain_s))
    nearby = [each for time_s in sorted(meanings) for each in _around(ordered, time_s)]
    nearby = list({each.revision: each for each in nearby}.values())
    if latest_s - earliest_s > SAME_SKEW_S:
        return Unknown(CLOCK_WAS_SET, nearby)
    return Unknown(NOT_OBSERVED, nearby, is_outside=not _is_within(ordered, earliest_s))


def covers(entries: Iterable[Entry], first_s: float, last_s: float) -> bool:
    """Whether a revision is exact for each steady time of a period."""
    by_time = sorted(entries, key=attrgetter("seen_s"))
    waiting = sorted(by_time, reverse=True)
    revision, confirmed_s = 0, NEVER
    for entry in by_time:
        if entry.seen_s > last_s:
            break
        if entry.seen_s > first_s and entry.seen_s - confirmed_s > TOLERANCE_S:
            return False
        revision = max(revision, entry.revision)
        while waiting and waiting[-1].revision <= revision:
            confirmed_s = max(confirmed_s, waiting.pop().confirmed_s)
    return last_s - confirmed_s <= TOLERANCE_S


def revision_document(moment: Moment, found: Exact) -> RevisionAt:
    uncertain_ms = round(found.uncertain_s * 1e3, 3)
    return {"time": str(moment), "revision": found.revision, "uncertain_ms": uncertain_ms}


def time_text(wall_s: float) -> str:
    """RFC 3339 UTC."""
    return rfc3339(datetime.fromtimestamp(round(wall_s, 3), UTC))


def _meanings(ordered: Sequence[Entry], moment: Moment) -> set[float]:
    """The steady times that a moment may stand for. There is at least one."""
    corrected_s = moment.wall_s - ordered[-1].skew_s
    if moment.is_relative:
        return {corrected_s}
    shown, known_s = set[float](), NEVER
    for entry, after in zip(ordered, [*ordered[1:], None], strict=True):
        known_s = max(known_s, entry.seen_s, entry.confirmed_s)
        end_s = after.seen_s if after else known_s + TOLERANCE_S
        if entry.seen_s <= (time_s := moment.wall_s - entry.skew_s) < end_s:
            shown.add(time_s)
        # The clock may have been set at any time of a gap.
        if after and known_s + TOLERANCE_S <= (time_s := moment.wall_s - after.skew_s) < end_s:
            shown.add(time_s)
    if not shown and (time_s := moment.wall_s - ordered[0].skew_s) < ordered[0].seen_s:
        return {time_s}
    return shown | {corrected_s} if _is_within(ordered, corrected_s) else shown or {corrected_s}


def _is_within(ordered: Sequence[Entry], time_s: float) -> bool:
    end_s = max(max(each.seen_s, each.confirmed_s + TOLERANCE_S) for each in ordered)
    return ordered[0].seen_s <= time_s <= end_s


def _confirmed_s(entries: Iterable[Entry], revision: int) -> float:
    """A confirmation also holds for each later revision."""
    return max((each.confirmed_s for each in entries if each.revision <= revision), default=NEVER)


def _around(ordered: Sequence[Entry], time_s: float) -> list[Nearby]:
    """The last revision that is known to be from before a time, and the first that has it all."""
    earlier = [each for each in ordered if each.seen_s <= time_s]
    later = [each for each in ordered if each.confirmed_s >= time_s]
    nearby = []
    if before := max(earlier, key=lambda each: (each.revision, each.confirmed_s), default=None):
        of = time_text(min(time_s, max(before.seen_s, before.confirmed_s)) + before.skew_s)
        nearby.append(Nearby(before.revision, f"the last known state before it, of {of}"))
    if after := min(later, default=None):
        of = time_text(max(time_s, after.seen_s) + after.skew_s)
        nearby.append(Nearby(after.revision, f"the first known state after it, of {of}"))
    return nearby


def _around_step(ordered: Sequence[Entry], found: Entry, time_s: float) -> list[Nearby]:
    """The times of the revisions are out of order, so each side of the step has a candidate."""
    later = (each.revision for each in ordered if each.seen_s > time_s)
    first_later = min(later, default=found.revision)
    lower = max((each.revision for each in ordered if each.revision < first_later), default=0)
    revisions = sorted({lower, found.revision} - {0})
    return [
        Nearby(each, "the state of that time by one setting of the clock") for each in revisions
    ]
