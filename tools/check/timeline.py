"""Reconstructs the *timeline* of a history: the order of all writes, each with its revision.

Acknowledged writes have a known revision. The revisions between them belong to writes without an
answer, and to leases that ended. If other programs use the store (`Baseline.shared`), a revision
may also be one of their writes. The search goes up the revisions one by one:

    revision             2        3           4        5
    acknowledged write   put #1   none        put #4   none
    candidates           #1       #2 or #3    #4       #3, or the end of lease 7

Here, the operations #2 and #3 got no answer.

For each revision, the change is applied to the keyspace, and then every read at that revision must
agree with it. If no candidate fits, the search returns to the last choice. Without unknown
outcomes, there is no choice, and one pass suffices.

With `watched`, a candidate must also agree with the watch events. With `timely`, no lease may end
before its promised time (`lease_life`). If that finds no order, the caller searches again without
these options, so that the watch check or the lease check can name the violation.

The result is a `Timeline`, a `Contradiction` (no order explains the history; it names the furthest
point that was reached), or `Exhausted` (too many steps).
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct

from conclave.tools.check.errors import InvariantViolated
from conclave.tools.check.evidence import Evidence
from conclave.tools.check.history import (
    DeleteRange,
    LeaseRevoke,
    Operation,
    Put,
    Range,
    Response,
    Txn,
)
from conclave.tools.check.keyspace import Change, Keyspace
from conclave.tools.check.model import Draft, Refused, evaluate, strip
from conclave.tools.check.text import describe_kv, describe_operation, describe_response
from conclave.tools.check.verdict import Finding

STEPS_MAX = 500_000
"""Limit of writes that are tried for a revision. Clients that time out by the thousand would
otherwise keep a search busy for hours."""
_PENDING_SHOWN_MAX = 4


class Moment(Struct, frozen=True):
    """One revision: its changes in order, and the operation or the ended lease that caused them."""

    revision: int
    changes: tuple[Change, ...]
    operation: Operation | None = None
    lease: int = 0


class Timeline(Struct, frozen=True):
    """All revisions with their changes, without those of other programs."""

    space: Keyspace
    moments: dict[int, Moment]

    def happened(self, revision: int) -> bool:
        """Return whether the revision exists."""
        return revision <= self.space.revision


class Contradiction(Struct, frozen=True):
    """No order of writes explains the history."""

    finding: Finding
    revision: int


class Exhausted(Struct, frozen=True):
    """The limit of steps was reached."""

    steps: int


class _OutOfSteps(Exception):
    """The search may not try another write."""


def reconstruct(
    evidence: Evidence, *, timely: bool, watched: bool, steps_max: int = STEPS_MAX
) -> Timeline | Contradiction | Exhausted:
    """Search for an order of writes that explains the history."""
    return _Search(evidence, timely, watched, steps_max).run()


class _Search:
    def __init__(self, evidence: Evidence, timely: bool, watched: bool, steps_max: int) -> None:
        self._evidence = evidence
        self._timely = timely
        self._watched = watched
        self._steps_left = steps_max + evidence.highest - evidence.baseline.revision
        self._steps_max = steps_max
        self._space = Keyspace(evidence.baseline)
        self._path: list[Moment] = []
        self._used: set[int] = set()
        self._furthest: Contradiction | None = None

    def run(self) -> Timeline | Contradiction | Exhausted:
        try:
            return self._search()
        except _OutOfSteps:
            return Exhausted(self._steps_max)

    def _search(self) -> Timeline | Contradiction:
        if not self._reads_agree():
            return self._contradiction()
        choices = [self._choices()]
        while choices and self._space.revision < self._evidence.highest:
            moment = next(choices[-1], None)
            if moment is None:
                choices.pop()
                if choices:
                    self._undo()
                continue
            self._count_step()
            self._apply(moment)
            if self._reads_agree():
                choices.append(self._choices())
            else:
                self._undo()
        if not choices:
            return self._contradiction()
        return Timeline(self._space, {each.revision: each for each in self._path if each.changes})

    def _count_step(self) -> None:
        self._steps_left -= 1
        if self._steps_left < 0:
            raise _OutOfSteps

    def _apply(self, moment: Moment) -> None:
        self._space.record(moment.revision, moment.changes)
        self._path.append(moment)
        if moment.operation is not None:
            self._used.add(moment.operation.id)

    def _undo(self) -> None:
        self._space.undo()
        moment = self._path.pop()
        if moment.operation is not None:
            self._used.discard(moment.operation.id)

    def _choices(self) -> Iterator[Moment]:
        """Yield the possible causes of the next revision, the most likely first.

        They are computed lazily. The keyspace is restored before the next one is requested.
        """
        revision = self._space.revision + 1
        write = self._evidence.written.get(revision)
        if write is not None:
            yield from self._choices_for_known_write(write, revision)
            return
        explained = False
        for moment in self._choices_without_known_write(revision):
            if self._evidence.fits(revision, moment.changes, watched=self._watched):
                explained = True
                yield moment
        if not explained:
            self._note_unexplained(revision)

    def _choices_for_known_write(self, write: Operation, revision: int) -> Iterator[Moment]:
        if write.response is None:
            changes = self._changes_of(write, revision)
            if changes and self._evidence.fits(revision, changes, watched=self._watched):
                yield Moment(revision, changes, write)
            else:
                self._note_unexplained(revision)
            return
        draft = Draft(self._space, revision)
        expected = _expected_response(write, draft)
        answered = _comparable(write)
        if expected == answered:
            yield Moment(revision, draft.changes(), write)
        else:
            self._note_mismatch(write, expected, revision)

    def _choices_without_known_write(self, revision: int) -> Iterator[Moment]:
        if self._evidence.baseline.shared:
            yield Moment(revision, ())  # a write of another program, to other keys
        for operation in self._evidence.pending:
            if operation.id in self._used:
                continue
            self._count_step()
            if self._evidence.may_have_revision(operation, revision):
                changes = self._changes_of(operation, revision)
                if changes:
                    yield Moment(revision, changes, operation)
        for lease in self._attached_leases():
            if not self._timely or not self._dies_early(lease, revision):
                yield Moment(revision, self._end_lease(lease), lease=lease)

    def _changes_of(self, operation: Operation, revision: int) -> tuple[Change, ...]:
        match operation.request:
            case LeaseRevoke(lease=lease):
                return self._end_lease(lease)
            case Put() | Range() | DeleteRange() | Txn() as request:
                draft = Draft(self._space, revision)
                try:
                    evaluate(request, draft)
                except Refused:
                    return ()
                return draft.changes()
            case _:
                return ()

    def _attached_leases(self) -> list[int]:
        revision = self._space.revision
        return sorted({kv.lease for kv in self._space.scan(b"", b"\0", revision) if kv.lease})

    def _end_lease(self, lease: int) -> tuple[Change, ...]:
        revision = self._space.revision
        kvs = self._space.scan(b"", b"\0", revision)
        return tuple((kv.key, None) for kv in kvs if kv.lease == lease)

    def _dies_early(self, lease: int, revision: int) -> bool:
        life = self._evidence.lives.get(lease)
        first = self._evidence.sightings.earliest_of(revision)
        return life is not None and first is not None and first.at_ns < life.promised_ns

    def _reads_agree(self) -> bool:
        revision = self._space.revision
        return all(self._read_agrees(read, revision) for read in self._reads(revision))

    def _reads(self, revision: int) -> list[Operation]:
        return self._evidence.read.get(revision, [])

    def _read_agrees(self, read: Operation, revision: int) -> bool:
        if isinstance(read.request, LeaseRevoke):
            left = self._end_lease(read.request.lease)
            if left:
                self._note_left(read, left[0][0], revision)
            return not left
        expected = _expected_response(read, Draft(self._space, revision + 1))
        if expected == _comparable(read):
            return True
        self._note_mismatch(read, expected, revision)
        return False

    def _contradiction(self) -> Contradiction:
        if self._furthest is None:
            raise InvariantViolated("the search ended without a contradiction")
        return self._furthest

    def _note_contradiction(self, revision: int, finding: Finding) -> None:
        if self._furthest is None or revision > self._furthest.revision:
            self._furthest = Contradiction(finding, revision)

    def _note_mismatch(self, answered: Operation, expected: Response | None, revision: int) -> None:
        right = "an error" if expected is None else describe_response(expected) or "no prev_kv"
        text = f"at revision {revision}, expected {right}; {describe_operation(answered)}"
        maker = self._expected_writer(answered)
        if maker is not None:
            text += f"; last change: {describe_operation(maker)}"
        ids = (answered.id,) if maker is None else (answered.id, maker.id)
        self._note_contradiction(revision, Finding("state at revision", text, ids))

    def _expected_writer(self, answered: Operation) -> Operation | None:
        """Return the write that the answer should have shown."""
        for moment in reversed(self._path):
            keys = {key for key, _ in moment.changes}
            if keys & _requested_keys(answered, self._space):
                return moment.operation
        return None

    def _note_left(self, revoke: Operation, key: bytes, revision: int) -> None:
        kv = describe_kv(self._space.at(key, revision))
        text = f"after {describe_operation(revoke)} its key still existed: {kv}"
        self._note_contradiction(revision, Finding("revoke removes keys", text, (revoke.id,)))

    def _note_unexplained(self, revision: int) -> None:
        first = self._evidence.sightings.earliest_of(revision)
        unused = [each for each in self._evidence.pending if each.id not in self._used]
        shown = self._evidence.shown_at(revision)
        text = f"no acknowledged write has revision {revision}"
        if shown:
            text += f", which contained {', '.join(shown)}"
        text += f"; none of the {len(unused)} writes without a response explains it"
        ids = tuple(each.id for each in unused[:_PENDING_SHOWN_MAX])
        if first is not None and isinstance(first.source, Operation):
            ids = (first.source.id, *ids)
        self._note_contradiction(revision, Finding("explained revision", text, ids))


def _requested_keys(operation: Operation, space: Keyspace) -> set[bytes]:
    match operation.request:
        case Put(key=key):
            return {key}
        case Range(key=key, range_end=end) | DeleteRange(key=key, range_end=end):
            return set(space.known(key, end))
        case _:
            return set()


def _expected_response(operation: Operation, draft: Draft) -> Response | None:
    match operation.request:
        case Put() | Range() | DeleteRange() | Txn() as request:
            try:
                return evaluate(request, draft)
            except Refused:
                return None
        case _:
            return None


def _comparable(operation: Operation) -> Response:
    response = operation.response
    if response is None:
        raise InvariantViolated("only operations with a response are compared with the model")
    return strip(response, operation.request)
