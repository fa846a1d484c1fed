"""Indexes a history by revision, for the search for the order of writes (`timeline`).

The fields of `Evidence`; the first four map revisions to:

    written           the acknowledged write, or an unanswered one with a known revision
    read              operations that change nothing, and show the state at the revision
    shown_by_reads    keys that a response showed with this mod_revision
    shown_by_watches  the same for watch events
    pending           writes whose revision is not known: unanswered ones, and lease revokes
    clashes           findings about two writes with the same revision
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from conclave.tools.check.history import (
    DeleteRange,
    DeleteRangeResponse,
    History,
    KeyValue,
    LeaseRevoke,
    Operation,
    Put,
    PutResponse,
    Range,
    RangeResponse,
    Response,
    Txn,
    TxnResponse,
    WatchResponse,
)
from conclave.tools.check.keyspace import Change
from conclave.tools.check.lease_life import lease_lives
from conclave.tools.check.model import changes_anything
from conclave.tools.check.sighting import Sightings
from conclave.tools.check.text import describe_bytes, describe_kv, describe_operation
from conclave.tools.check.verdict import Finding
from conclave.tools.check.watch_span import watch_spans


class Evidence:
    """All facts that the search for the order of writes needs."""

    def __init__(self, history: History) -> None:
        self.baseline = history.baseline
        self.sightings = Sightings(history)
        self.highest = max(self.sightings.highest(), history.baseline.revision)
        self.lives = lease_lives(history)
        self.written: dict[int, Operation] = {}
        self.read: dict[int, list[Operation]] = defaultdict(list)
        self.pending: list[Operation] = []
        self.clashes: list[Finding] = []
        self.shown_by_reads: dict[int, list[Change]] = defaultdict(list)
        self.shown_by_watches: dict[int, list[Change]] = defaultdict(list)
        self._touched: dict[int, set[bytes]] = defaultdict(set)
        self._spans = watch_spans(history.watches)
        for operation in history.operations:
            self._index_operation(operation)
        self._collect_shown(history)
        self.pending.sort(key=lambda each: each.start_ns)

    def may_have_revision(self, operation: Operation, revision: int) -> bool:
        """Return whether a pending write may have this revision. It cannot if a client saw the
        revision before the write began.

        An acknowledged revoke is pending too. Its response has the revision at the time of the
        answer. The revoke took that revision, an older one, or none.
        """
        if operation.response is not None and operation.response.revision < revision:
            return False
        first = self.sightings.earliest_of(revision)
        return first is None or first.at_ns >= operation.start_ns

    def fits(self, revision: int, changes: tuple[Change, ...], *, watched: bool) -> bool:
        """Return whether changes agree with everything that clients saw of a revision.

        With `watched`, watch events count too: shown changes happened, and changes that a watch
        covers but did not show did not happen.
        """
        if not changes:  # a write of another program, of which there may be many
            seen = revision in self.shown_by_reads or revision in self._touched
            return not seen and not (watched and revision in self.shown_by_watches)
        changed = dict(changes)
        shown = self.shown_by_reads.get(revision, ())
        if not all(key in changed and changed[key] == state for key, state in shown):
            return False
        if not self._touched.get(revision, set()) <= changed.keys():
            return False
        return not watched or self._agrees_with_watches(revision, changes)

    def shown_at(self, revision: int) -> list[str]:
        """Describe what reads and watches saw of a revision."""
        shown = self.shown_by_reads.get(revision, []) + self.shown_by_watches.get(revision, [])
        return sorted(
            {describe_kv(kv) if kv else f"{describe_bytes(key)} deleted" for key, kv in shown}
        )

    def _agrees_with_watches(self, revision: int, changes: tuple[Change, ...]) -> bool:
        shown = dict(self.shown_by_watches.get(revision, ()))
        changed = dict(changes)
        if not all(key in changed and changed[key] == state for key, state in shown.items()):
            return False
        return all(
            key in shown or not span.covers(revision, key, state)
            for key, state in changes
            for span in self._spans
        )

    def _index_operation(self, operation: Operation) -> None:
        request, response = operation.request, operation.response
        if operation.taken_ns is not None:
            if operation.taken_revision:
                self._index_write(operation, operation.taken_revision)
        elif operation.outcome == "unknown" and isinstance(
            request, Put | DeleteRange | Txn | LeaseRevoke
        ):
            self.pending.append(operation)
        if response is None:
            return
        if isinstance(request, LeaseRevoke):
            self.pending.append(operation)
            self.read[response.revision].append(operation)
        elif isinstance(response, PutResponse | DeleteRangeResponse | TxnResponse | RangeResponse):
            if changes_anything(response):
                self._index_write(operation, response.revision)
            else:
                self.read[_revision_read(operation, response.revision)].append(operation)

    def _index_write(self, operation: Operation, revision: int) -> None:
        other = self.written.setdefault(revision, operation)
        if other is not operation:
            text = (
                f"two writes have revision {revision}: "
                f"{describe_operation(other)}; {describe_operation(operation)}"
            )
            self.clashes.append(Finding("unique revision", text, (other.id, operation.id)))

    def _collect_shown(self, history: History) -> None:
        for operation in history.operations:
            if operation.response is None:
                continue
            for kv, whole in _keys_in_response(operation.request, operation.response):
                if whole:
                    self.shown_by_reads[kv.mod_revision].append((kv.key, kv))
                self._touched[kv.mod_revision].add(kv.key)
                self._touched[kv.create_revision].add(kv.key)
        for record in history.watches:
            if isinstance(record, WatchResponse):
                for event in record.events:
                    state = event.kv if event.kind == "put" else None
                    self.shown_by_watches[event.kv.mod_revision].append((event.kv.key, state))


def _revision_read(operation: Operation, revision: int) -> int:
    asked = operation.request.revision if isinstance(operation.request, Range) else 0
    return asked if 0 < asked <= revision else revision


def _keys_in_response(request: object, response: Response) -> Iterator[tuple[KeyValue, bool]]:
    """Yield the keys in a response, and whether it includes their values."""
    match response:
        case PutResponse() if response.prev_kv is not None:
            yield response.prev_kv, True
        case RangeResponse():
            whole = not (isinstance(request, Range) and request.keys_only)
            yield from ((kv, whole) for kv in response.kvs)
        case DeleteRangeResponse():
            yield from ((kv, True) for kv in response.prev_kvs)
        case TxnResponse() if isinstance(request, Txn):
            branch = request.success if response.succeeded else request.failure
            for asked, answer in zip(branch, response.responses, strict=False):
                yield from _keys_in_response(asked, answer)
        case _:
            return
