"""Replays the committed log with the model store, and compares it with the clients' answers.

Each client request carries its operation number in an extra protobuf field, which reaches the log
unchanged. The replay checks that:

- each acknowledged request is in the log, once
- the log has no unknown requests, except the members' own ones, such as the end of a lease
- a failed request is not in the log, or the model refuses it too
- each answer is the one that the model gives at that place in the log
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from struct import Struct
from typing import Final, NamedTuple, Protocol

from conclave.node.machine.envelope import RequestKind, unpack
from conclave.node.proto import rpc
from conclave.node.raft.message import Entry, EntryKind
from conclave.tools.check.history import (
    Compact,
    DeleteRange,
    LeaseGrant,
    LeaseRevoke,
    Outcome,
    Put,
    Range,
    Request,
    Response,
    Txn,
    TxnResponse,
)
from conclave.tools.check.model import strip
from conclave.tools.check.text import describe_response
from tests.support.member_cluster import Node
from tests.support.model_store import ModelStore, Rejected

LOGGED: Final = (Put, DeleteRange, Txn, Compact, LeaseGrant, LeaseRevoke)
"""Requests that go through the log. Read-only transactions do not."""
_OURS: Final = frozenset(
    {
        RequestKind.PUT,
        RequestKind.DELETE_RANGE,
        RequestKind.TXN,
        RequestKind.COMPACT,
        RequestKind.LEASE_GRANT,
        RequestKind.LEASE_REVOKE,
    }
)
_MARK: Final = b"\xfd\x7c"
"""The tag of field 1999."""
_NUMBER: Final = Struct("<I")
_TTL_SECONDS_MIN: Final = 2


def mark(message: bytes, operation: int) -> bytes:
    """Append the operation number to a request."""
    return message + _MARK + _NUMBER.pack(operation)


def marked(message: bytes) -> int | None:
    """Return the operation number of a request, or None."""
    if message[-6:-4] != _MARK:
        return None
    number: int = _NUMBER.unpack(message[-4:])[0]
    return number


class Asked(Protocol):
    """The fields of `history.Asked` that the replay needs."""

    @property
    def id(self) -> int: ...
    @property
    def request(self) -> Request: ...
    @property
    def outcome(self) -> Outcome: ...
    @property
    def response(self) -> Response | None: ...
    @property
    def error(self) -> str: ...


class Logged(NamedTuple):
    """A request in the log. `at_ns` is the time when a member first got it to apply."""

    kind: int
    proposal: tuple[int, int]
    request: bytes
    at_ns: int


class Recorded(NamedTuple):
    """The outcome of an operation that is in the log."""

    at_ns: int
    refused: bool
    revision: int
    """Its revision, or 0 if it changed nothing."""
    succeeded: bool | None
    """The branch of a transaction."""


class Foreign(NamedTuple):
    """A request of the simulator itself."""

    start_ns: int
    at_ns: int
    request: Put
    revision: int


class CommittedLog:
    """All committed entries by index, recorded when the first member gets them."""

    def __init__(self, clock: Callable[[], int]) -> None:
        """`clock` is the clock of the history."""
        self._clock = clock
        self._calm_ns: int | None = None
        self._entries: dict[int, Logged | None] = {}
        self.recorded: dict[int, Recorded] = {}
        """By operation number. Filled by the replay."""
        self.foreign: list[Foreign] = []
        """Puts of the simulator itself. Filled by the replay."""

    def follow(self, node: Node) -> None:
        """Record the entries that a member gets to apply. Call it before the process runs."""
        applier = node.parts.applier
        add = applier.add

        def noted(committed: Sequence[Entry]) -> None:
            self.note(committed)
            add(committed)

        applier.add = noted  # type: ignore[method-assign]

    def calming(self) -> None:
        """From now on, the simulator may make its own puts and grants."""
        self._calm_ns = self._clock()

    def note(self, committed: Iterable[Entry]) -> None:
        """Record new entries."""
        entries = self._entries
        for entry in committed:
            if entry.index not in entries:
                entries[entry.index] = self._logged(entry)

    def _logged(self, entry: Entry) -> Logged | None:
        if entry.kind != EntryKind.NORMAL or not entry.data:
            return None
        envelope = unpack(entry.data)
        if envelope.kind not in _OURS:
            return None
        proposal = (envelope.origin, envelope.sequence)
        return Logged(envelope.kind, proposal, envelope.request, self._clock())

    def replay(self, asked: Sequence[Asked]) -> Replay:
        """Apply the whole log to the model and compare the results."""
        replay = Replay(asked, self._calm_ns)
        first = min(self._entries, default=0)
        for index in range(first, first + len(self._entries)):
            if index not in self._entries:
                replay.object(f"entry {index} was not applied")
                break
            logged = self._entries[index]
            if logged is not None:
                replay.apply(index, logged)
        replay.look_for_lost()
        self.recorded = replay.recorded
        self.foreign = replay.foreign
        return replay


class Replay:
    """The model and its state after each entry."""

    def __init__(self, asked: Sequence[Asked], calm_ns: int | None) -> None:
        """`calm_ns` is the time from which the simulator makes its own puts."""
        self.objections: list[str] = []
        self.recorded: dict[int, Recorded] = {}
        self.store = ModelStore()
        self.foreign: list[Foreign] = []
        self._asked = asked
        self._calm_ns = calm_ns
        self._proposals: set[tuple[int, int]] = set()

    def object(self, text: str) -> None:
        """Record a violation."""
        self.objections.append(text)

    def apply(self, index: int, logged: Logged) -> None:
        """Apply one request, which must be in the log only once."""
        if logged.proposal in self._proposals:
            self.object(f"entry {index} repeats a proposal: {logged.request!r}")
            return
        self._proposals.add(logged.proposal)
        number = marked(logged.request)
        if number is None:
            self._apply_unasked(index, logged)
            return
        asked = self._asked[number]
        if number in self.recorded:
            self.object(f"{_describe(asked)} is in the log again, at {index}")
            return
        before = self.store.revision
        response = self._serve(asked.request, logged.request)
        took = self.store.revision if self.store.revision > before else 0
        succeeded = response.succeeded if isinstance(response, TxnResponse) else None
        self.recorded[number] = Recorded(logged.at_ns, response is None, took, succeeded)
        self._compare(index, asked, response)

    def look_for_lost(self) -> None:
        """Check that each acknowledged write is in the log."""
        for asked in self._asked:
            if asked.outcome == "ok" and asked.id not in self.recorded and _writes(asked.request):
                self.object(f"{_describe(asked)} was acknowledged and is in no log")

    def _apply_unasked(self, index: int, logged: Logged) -> None:
        if logged.kind == RequestKind.LEASE_REVOKE:
            lease = rpc.LeaseRevokeRequest.FromString(logged.request).ID
            self._serve(LeaseRevoke(lease), logged.request)
        elif self._calm_ns is None or logged.at_ns <= self._calm_ns:
            self.object(f"entry {index} has no request: {logged.request!r}")
        elif logged.kind == RequestKind.LEASE_GRANT:
            self._serve(LeaseGrant(0, 0), logged.request)
        else:
            put = rpc.PutRequest.FromString(logged.request)
            request = Put(put.key, put.value)
            self.store.serve(request)
            self.foreign.append(Foreign(self._calm_ns, logged.at_ns, request, self.store.revision))

    def _compare(self, index: int, asked: Asked, response: Response | None) -> None:
        if asked.outcome == "unknown":
            return
        actual = None
        if asked.response is not None:
            actual = strip(asked.response, asked.request), asked.response.revision
        expected = None
        if response is not None:
            expected = strip(response, asked.request), response.revision
        if actual != expected:
            text = "a refusal" if response is None else describe_response(response) or "no prev_kv"
            self.object(
                f"at entry {index}, revision {self.store.revision}, the expected answer to "
                f"{_describe(asked)} was {text}"
            )

    def _serve(self, request: Request, message: bytes) -> Response | None:
        """Return the response, or None if the request is refused."""
        if isinstance(request, LeaseGrant):  # the member may have chosen the ID
            granted = rpc.LeaseGrantRequest.FromString(message)
            request = LeaseGrant(granted.ID, max(granted.TTL, _TTL_SECONDS_MIN))
        try:
            return self.store.serve(request)
        except Rejected:
            return None


def _writes(request: Request) -> bool:
    if not isinstance(request, Txn):
        return isinstance(request, LOGGED)
    return not all(isinstance(each, Range) for each in (*request.success, *request.failure))


def _describe(asked: Asked) -> str:
    error = f" ({asked.error})" if asked.error else ""
    return f"operation {asked.id}, {asked.request}, {asked.outcome} {asked.response}{error}"


def differences(store: ModelStore, shown: Mapping[bytes, object]) -> list[bytes]:
    """Return the keys that differ from the replay."""
    kvs = {kv.key: kv for kv in store.scan()}
    return sorted(key for key in {*kvs, *shown} if kvs.get(key) != shown.get(key))
