"""The rule: one state that is known to be the one asked for, or `NotExact` with candidates. Pure.

The request is refused in these cases:

    the newest   several histories have not followed each other, the end of the history is damaged
                 or missing, the cluster is known to have gone further, or a snapshot that cannot
                 be read may have a later state
    a revision   no intact files lead to it, or several histories have it
    a time       no revision is exact for it, or another machine's history may have it too
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from conclave.cluster.backups.changes.layout import ms_of
from conclave.cluster.backups.histories.history import (
    History,
    Line,
    Span,
    ancestors_of,
    has_ended,
    is_new_after,
    was_rehearsal,
)
from conclave.cluster.backups.histories.unread import Unread
from conclave.cluster.backups.shortfall import EMPTY, Shortfall
from conclave.cluster.model.backup import Candidate
from conclave.cluster.model.errors import BadRequest, NotExact
from conclave.cluster.model.hints import command
from conclave.cluster.times.lookup import Exact, Moment, Nearby, Unknown, time_text


class Asked(NamedTuple):
    """A request. Without a revision or a moment, it means the newest state."""

    revision: int | None = None
    moment: Moment | None = None
    history: str | None = None
    home: str | None = None
    """For `latest`: the `Label.home` whose histories are meant."""
    writer: str | None = None
    """For `latest`: that of the cluster's data directory. No other one can end its history."""


@dataclass(slots=True)
class Holdings:
    """What a destination has of the clusters with one name."""

    location: str
    lines: list[Line]
    """The oldest first."""
    shortfall: Shortfall | None = None
    damaged: dict[str, str] = field(default_factory=dict)
    """Why a file cannot be used, by its name."""
    times: dict[str, Exact | Unknown] = field(default_factory=dict)
    """The moment of the request in each recording that may have it."""
    unread: list[Unread] = field(default_factory=list)
    """The oldest first."""

    def spans(self, line: Line) -> list[tuple[History, Span]]:
        return [(each, span) for each in line for span in each.spans(self.damaged)]

    def continued(self) -> History | None:
        """The history that `shortfall` is about: the last one of its writer."""
        writer = self.shortfall and self.shortfall.writer
        written = (each for line in self.lines for each in line if each.label.writer == writer)
        return max(written, key=lambda each: each.label.history, default=None)

    def reached(self, line: Line) -> int:
        """The highest revision that its cluster is known to have had, saved or not."""
        known = self.shortfall.revision if self.shortfall and self.continued() in line else 0
        return max(line[0].last_revision, known)


class Plan(NamedTuple):
    """The files that give a state."""

    history: History
    span: Span
    revision: int
    exact: Exact | None = None
    """None = no time was asked for."""
    is_newest: bool = False


def choose(holdings: Holdings, asked: Asked) -> Plan:
    """The state that a request means.

    Raises:
        NotExact: there is none.
        BadRequest: it names an unknown history.
    """
    rule = _Rule(holdings, asked)
    if asked.moment is not None:
        return rule.at_moment(asked.moment)
    return rule.newest() if asked.revision is None else rule.at_revision(asked.revision)


def current_line(holdings: Holdings, asked: Asked) -> Line:
    """The line that has the newest state, whether that is intact or not. Raises like `choose`."""
    return _Rule(holdings, asked).current()


def candidates_near(
    holdings: Holdings, history: History, nearby: Iterable[Nearby]
) -> list[Candidate]:
    """For a state of a history that its replay has found to be inexact."""
    line = next(each for each in holdings.lines if history in each)
    return _Rule(holdings, Asked()).candidates(line, nearby)


class _Rule:
    def __init__(self, holdings: Holdings, asked: Asked) -> None:
        self._holdings, self._asked = holdings, asked
        self._where = f"the backups in {holdings.location}"
        lines = holdings.lines
        if asked.history is not None:
            lines = [line for line in lines if any(each.id == asked.history for each in line)]
            if not lines:
                known = ", ".join(each.id for line in holdings.lines for each in line)
                raise BadRequest(
                    f"{self._where} have no history {asked.history!r}, but only {known}",
                    hint=command("snapshot.ls", holdings.location),
                )
        self._lines = lines
        """All that may be meant."""
        self._own = [line for line in lines if asked.history or self._is_own(line)]
        """Those that are meant, unless another one may be too."""

    def _is_own(self, line: Line) -> bool:
        return any(self._asked.home in (None, each.label.home) for each in line)

    def _has_ended(self, line: Line, others: Sequence[Line]) -> bool:
        return has_ended(line, others, self._holdings.lines)

    def _has_data(self, line: Line) -> bool:
        """The first backup after a wipe is empty, and competes with no other until it is known that
        the cluster has gone on."""
        return self._holdings.reached(line) > EMPTY or line[0].cut_off is not None

    def _has_had(self, line: Line, revision: int) -> bool:
        """Whether a revision is, or would be, in its files."""
        firsts = (max(each.label.compacted, 1) for history in line for each in history.snapshots)
        return min(firsts) <= revision <= self._holdings.reached(line)

    # The newest state.

    def current(self) -> Line:
        used = [line for line in self._lines if self._has_data(line)] or self._own[-1:]
        own = [line for line in used if line in self._own]
        tips = [line for line in own if not self._has_ended(line, self._successors(line, own))]
        # A cluster of another machine may be the lost one that this machine should replace.
        others = (line for line in used if line not in own and not self._has_ended(line, used))
        lost = [line for line in others if all(is_new_after(tip, line) for tip in tips)]
        if len(tips) == 1 and not lost:
            if rival := self._unread_rival(tips[0]):
                raise self._refusal("the newest state", rival.text, [self._furthest(tips[0])])
            return tips[0]
        why = "they have several histories, which have not simply followed each other"
        if not tips:
            why = "those with keys are of another machine or user"
        elif lack := self._unsaved(tips[-1]) or tips[-1][0].cut_off:
            why += f", and the last one is incomplete: {lack}"
        candidates = (self._furthest(line) for line in [*lost, *tips] or self._lines)
        raise self._refusal("the newest state", why, candidates)

    def _is_written_here(self, line: Line) -> bool:
        return any(each.label.writer == self._asked.writer for each in line)

    def _successors(self, line: Line, lines: list[Line]) -> list[Line]:
        """Those that may have taken its place."""
        return [*filter(self._is_written_here, lines)] if self._is_written_here(line) else lines

    def _unread_rival(self, line: Line) -> Unread | None:
        """A snapshot of an unknown history, which may have taken its place, or have the data that
        it lacks. `History.cut_off` covers the known writers."""
        has_data = self._has_data(line)
        if self._asked.history or (has_data and self._is_written_here(line)):
            return None
        known = {each.label.writer[:6] for other in self._lines for each in other}
        sequence, ended_ms = max(e.label.sequence for e in line), max(e.ended_ms for e in line)
        for each in reversed(self._holdings.unread):
            has_gone_on = each.cost is not None and each.cost.last_ms > ended_ms
            is_later = each.name.sequence > sequence or has_gone_on
            if each.name.writer not in known and (is_later or not has_data):
                return each
        return None

    def newest(self) -> Plan:
        line = self.current()
        revision = line[0].last_revision
        ends = [
            Plan(history, span, revision, is_newest=True)
            for history, span in self._holdings.spans(line)
            if span.last == revision and span.is_whole and history.cut_off is None
            if _has_last_recording(history, span)
        ]
        if (why := self._unsaved(line)) is None and ends:
            return max(ends, key=lambda each: each.span.snapshot.label.sequence)
        why = "; ".join(filter(None, (why, line[0].cut_off)))
        why = why or self._damage(line, self._last_unread(line))
        raise self._refusal("the newest state", why, [self._furthest(line)])

    def _unsaved(self, line: Line) -> str | None:
        """What the data directory knows about the last history of its writer."""
        if (known := self._holdings.shortfall) is None:
            return None
        last = self._holdings.continued()
        if last is None and known.writer == self._asked.writer and known.revision > EMPTY:
            return f"the cluster has reached revision {known.revision}, but has no snapshot there"
        return known.lack(line[0].last_revision) if last in line else None

    # A revision.

    def at_revision(self, revision: int) -> Plan:
        what = f"revision {revision}"
        lines = self._own or self._lines
        having = [line for line in lines if self._has_had(line, revision)]
        if not having:
            having = [e for e in ancestors_of(lines, self._lines) if self._has_had(e, revision)]
        having = [line for line in having if self._has_data(line)] or having[-1:]
        plans = [plan for line in having if (plan := self._plan(line, revision))]
        if len(having) == len(plans) == 1 and self._own:
            return plans[0]
        if len(having) > 1:
            why = "several histories have a revision with that number"
        elif plans:
            why = "only the backups of another machine or user have it"
        elif having:
            why = self._damage(having[0], self._unread_with(revision))
        else:
            why = self._unread_with(revision) or "no backup has it"
        near = [Nearby(revision, "that revision")]
        raise self._refusal(what, why, (self.candidates(line, near) for line in having or lines))

    def _plan(self, line: Line, revision: int, recording: str | None = None) -> Plan | None:
        """Only a snapshot from before a state, and its changes, have the leases and the users."""
        moment = self._asked.moment

        def rank(span: Span) -> tuple[bool, bool, bool, int]:
            label = span.snapshot.label
            is_earlier = label.revision <= revision
            is_in_time = moment is None or ms_of(label.time) <= moment.wall_ms
            order = label.sequence if is_earlier and is_in_time else -label.sequence
            return is_earlier, is_in_time, label.recording == recording, order

        spans = (e for e in self._holdings.spans(line) if e[1].first <= revision <= e[1].last)
        best = max(spans, key=lambda each: rank(each[1]), default=None)
        return Plan(*best, revision) if best else None

    # A time.

    def at_moment(self, moment: Moment) -> Plan:
        what, time_ms = f"the state of {moment}", moment.wall_ms
        if all(each.began_ms > time_ms for line in self._own for each in line):
            self._own += ancestors_of(self._own, self._lines)  # such as those of a lost machine
        exact = {line: pair for line in self._own if (pair := self._exact_in(line))}
        exact = {line: exact[line] for line in exact if self._has_data(line)} or exact
        homes = {each.label.home for line in exact for each in line}
        rivals = [
            line
            for line in self._own
            if line not in exact and self._has_data(line) and self._may_have(line, time_ms)
            if homes.isdisjoint(each.label.home for each in line)
            if not any(was_rehearsal(line, each, self._lines, time_ms) for each in exact)
        ]
        if len(exact) == 1 and not rivals:
            ((line, (recording, found)),) = exact.items()
            if plan := self._plan(line, found.revision, recording):
                is_timed = plan.span.snapshot.label.recording == recording
                return plan._replace(exact=found if is_timed else found._replace(time_s=None))
            why = self._damage(line, self._unread_at(time_ms))
        elif len(exact) + len(rivals) > 1:
            why = "several histories may have that time"
        else:
            why = self._why_unknown(rivals[0] if rivals else None, time_ms)
        lines = [*exact, *rivals] if exact else self._near(time_ms, rivals)
        raise self._refusal(what, why, (self._around(line, time_ms) for line in lines))

    def _lookups(self, line: Line) -> list[tuple[str, Exact | Unknown]]:
        times = self._holdings.times
        return [(name, times[name]) for each in line for name in each.recordings if name in times]

    def _exact_in(self, line: Line) -> tuple[str, Exact] | None:
        """The recordings of one history disagree by more than the tolerance only if a clock was
        set between them."""
        found = [(name, each) for name, each in self._lookups(line) if isinstance(each, Exact)]
        writers = {(name.rsplit("-", 2)[0], each.revision) for name, each in found}
        if len(writers) > len({writer for writer, _ in writers}):
            return None
        return min(found, key=lambda each: each[1].uncertain_s, default=None)

    def _may_have(self, line: Line, time_ms: float) -> bool:
        """An idle cluster writes no file, so a history lasts until another one takes its place."""
        if min(each.began_ms for each in line) > time_ms:
            return False
        if max(each.ended_ms for each in line) >= time_ms:
            return True
        begun = [e for e in self._lines if e != line and e[0].began_ms <= time_ms]
        later = (each[0] for each in begun if each[0].began_ms > line[0].began_ms)
        is_replaced = any(each.label.home == line[0].label.home for each in later)
        return not is_replaced and not self._has_ended(line, begun)

    def _near(self, time_ms: float, rivals: list[Line]) -> list[Line]:
        """The lines before and after a time that has no state."""
        lines = self._own or self._lines
        lines = [line for line in lines if self._has_data(line)] or lines
        within = [e for e in self._lines if any(_is_within(found) for _, found in self._lookups(e))]
        before = [line for line in lines if line[0].began_ms <= time_ms]
        after = [line for line in self._lines if line in lines and line not in before]
        if any(line in lines for line in within):
            return [*dict.fromkeys([*within, *rivals])]
        return [*within, *(rivals or before[-1:]), *after[:1]]

    def _why_unknown(self, line: Line | None, time_ms: float) -> str:
        if not self._own:
            return "they are of another machine or user"
        if unread := self._unread_at(time_ms):
            return unread
        if self._holdings.damaged:
            return next(iter(self._holdings.damaged.values()))
        lookups = (found for each in self._own for _, found in self._lookups(each))
        reasons = (e.reason for e in lookups if isinstance(e, Unknown) and not e.is_outside)
        fallback = "no changes were recorded then" if line else "they have nothing of that time"
        return next(reasons, fallback)

    def _around(self, line: Line, time_ms: float) -> list[Candidate]:
        nearby = list[Nearby]()
        for _, found in self._lookups(line):
            if isinstance(found, Exact):
                nearby.append(Nearby(found.revision, "the state of that time"))
            elif not found.is_outside:
                nearby += found.nearby
        return self.candidates(line, nearby or _around_by_names(line, time_ms))

    # The candidates.

    def candidates(self, line: Line, nearby: Iterable[Nearby]) -> list[Candidate]:
        """Those revisions, or the nearest ones that intact files have."""
        spans, found = [span for _, span in self._holdings.spans(line)], dict[int, str]()
        for revision, text in nearby:
            if any(each.first <= revision <= each.last for each in spans):
                found[revision] = text
                continue
            if lower := [each.last for each in spans if each.last < revision]:
                found.setdefault(max(lower), "the last earlier state that can be restored")
            if higher := [e.snapshot.label.revision for e in spans if e.first > revision]:
                found.setdefault(min(higher), "the first later snapshot")
        return [self._candidate(line, *each) for each in sorted(found.items())]

    def _furthest(self, line: Line) -> list[Candidate]:
        spans = (span for _, span in self._holdings.spans(line))
        if (best := max(reversed([*spans]), key=lambda each: each.last, default=None)) is None:
            return []
        text = f"the last state that can be restored, of {time_text(best.changed_ms / 1e3)}"
        return [self._candidate(line, best.last, text)]

    def _candidate(self, line: Line, revision: int, text: str) -> Candidate:
        if len(self._holdings.lines) == 1 and self._is_own(line):
            return Nearby(revision, text).candidate()
        history = line[0]
        text += f", in the history that began at {time_text(history.began_ms / 1e3)}"
        if parent := history.label.parent:
            text += f" with the data of {parent}"
        return Nearby(revision, text).candidate(history.id)

    def _last_unread(self, line: Line) -> str | None:
        unread = (e for e in self._holdings.unread if e.name.name == line[0].label.name)
        return next((each.text for each in unread), None)

    def _unread_with(self, revision: int) -> str | None:
        """Why the snapshot cannot be read that leads to a revision, or that may have it."""
        needed = [(each.text, each.cost.revisions) for each in self._holdings.unread if each.cost]
        if texts := [text for text, revisions in needed if revision in revisions]:
            return texts[0]
        maybe = (text for text, revisions in needed if not revisions or revision < revisions.start)
        return next(maybe, None)

    def _unread_at(self, time_ms: float) -> str | None:
        costs = ((each.text, each.cost) for each in self._holdings.unread if each.cost)
        return next((text for text, e in costs if e.first_ms <= time_ms <= e.last_ms), None)

    def _damage(self, line: Line, unread: str | None) -> str:
        known = (
            f"{e.path} is damaged or changed" for h in line for e in h.snapshots if e.is_damaged
        )
        missing = "the changes that lead to it were not recorded, or a file is missing"
        return (
            next(reversed(self._holdings.damaged.values()), None) or unread or next(known, missing)
        )

    def _refusal(self, what: str, why: str, candidates: Iterable[list[Candidate]]) -> NotExact:
        found = [each for of_line in candidates for each in of_line]
        if not found:  # no snapshot of that history is intact
            found = [each for line in self._own for each in self._furthest(line)]
        error = NotExact.among(f"{self._where} cannot give exactly {what}", why, found)
        if not found:
            error.advice = command("snapshot.verify", self._holdings.location)
        return error


def _has_last_recording(history: History, span: Span) -> bool:
    """Leases and users may have changed between two recordings of one revision."""
    label = span.snapshot.label
    return label == history.label or label.recording == history.label.recording != ""


def _is_within(found: Exact | Unknown) -> bool:
    return isinstance(found, Exact) or not found.is_outside


def _around_by_names(line: Line, time_ms: float) -> list[Nearby]:
    points = [(ms_of(e.label.time), e.label.revision) for each in line for e in each.snapshots]
    later = [each for each in points if each[0] > time_ms]
    points += [(e.time_ms, e.last) for each in line for fs in each.recordings.values() for e in fs]
    nearby = []
    if before := max((each for each in points if each[0] <= time_ms), default=None):
        text = f"the last known state before it, of {time_text(before[0] / 1e3)}"
        nearby.append(Nearby(before[1], text))
    if after := min(later, default=None):
        nearby.append(
            Nearby(after[1], f"the first snapshot after it, of {time_text(after[0] / 1e3)}")
        )
    return nearby
