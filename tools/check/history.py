"""The types of a *history*: the record of what clients requested in a run, and what they received.

There is one record for each operation, each watch response, and each hash of a member's state.
Requests and responses are those of the etcd v3 API, without the fields that no check uses: sorting,
revision filters, and fragments (the recorder joins them).

Times are nanoseconds of one clock that all clients share: CLOCK_MONOTONIC, or virtual time. They
are taken before the first byte is sent, and after the last byte has arrived. Outcomes:

    ok       the response arrived; it is part of the record
    failed   the request certainly had no effect: it was refused, or never sent
    unknown  the request may take effect at any time after its start, also after `end_ns`, or never

In doubt, record `unknown`. A wrong `failed` causes a false alarm; an unnecessary `unknown` only
weakens the checks. With access to the members' logs, unknown outcomes can be resolved: a request in
no log has failed, and the others have a known revision.

The checks are strong if each value is written at most once, and no lease ID is granted twice.
"""

from __future__ import annotations

from typing import Literal, TypeAlias

from msgspec import Struct

Outcome: TypeAlias = Literal["ok", "failed", "unknown"]
Target: TypeAlias = Literal["version", "create", "mod", "value", "lease"]
Relation: TypeAlias = Literal["=", "!=", ">", "<"]

LEASE_NOT_FOUND = "etcdserver: requested lease not found"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"


class KeyValue(Struct, frozen=True, omit_defaults=True):
    """A key in a response. Revision 1 is the empty store, so 0 means "not known"."""

    key: bytes
    value: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    lease: int = 0


class Put(Struct, frozen=True, omit_defaults=True, tag="put"):
    """Write one key."""

    key: bytes
    value: bytes = b""
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    ignore_lease: bool = False


class Range(Struct, frozen=True, omit_defaults=True, tag="range"):
    """Read `[key, range_end)`. An empty `range_end` reads one key, and revision 0 the latest
    state."""

    key: bytes
    range_end: bytes = b""
    revision: int = 0
    limit: int = 0
    serializable: bool = False
    keys_only: bool = False
    count_only: bool = False


class DeleteRange(Struct, frozen=True, omit_defaults=True, tag="delete"):
    """Delete `[key, range_end)`."""

    key: bytes
    range_end: bytes = b""
    prev_kv: bool = False


class Compare(Struct, frozen=True, omit_defaults=True):
    """A condition of a transaction: the stored `target` stands in `relation` to `given`."""

    key: bytes
    target: Target
    relation: Relation
    given: int | bytes
    range_end: bytes = b""


class Txn(Struct, frozen=True, omit_defaults=True, tag="txn"):
    """Execute `success` if all compares hold, else `failure`."""

    compare: tuple[Compare, ...] = ()
    success: tuple[Put | Range | DeleteRange | Txn, ...] = ()
    failure: tuple[Put | Range | DeleteRange | Txn, ...] = ()


class Compact(Struct, frozen=True, tag="compact"):
    """Remove the history before `revision`."""

    revision: int


class LeaseGrant(Struct, frozen=True, tag="grant"):
    """Request a lease of at least `ttl` seconds. With ID 0, the server chooses one."""

    lease: int
    ttl: int


class LeaseRevoke(Struct, frozen=True, tag="revoke"):
    """End a lease, and delete its keys."""

    lease: int


class LeaseKeepAlive(Struct, frozen=True, tag="keep-alive"):
    """Renew a lease."""

    lease: int


class LeaseTimeToLive(Struct, frozen=True, tag="time-to-live"):
    """Request the remaining time of a lease."""

    lease: int


TxnOperation: TypeAlias = Put | Range | DeleteRange | Txn
Request: TypeAlias = (
    TxnOperation | Compact | LeaseGrant | LeaseRevoke | LeaseKeepAlive | LeaseTimeToLive
)


class PutResponse(Struct, frozen=True, omit_defaults=True, tag="put"):
    """`revision` is that of the header, in all responses. It is 0 inside a transaction."""

    revision: int = 0
    prev_kv: KeyValue | None = None


class RangeResponse(Struct, frozen=True, omit_defaults=True, tag="range"):
    """Keys in byte order. `count` includes the keys beyond the limit."""

    revision: int = 0
    kvs: tuple[KeyValue, ...] = ()
    more: bool = False
    count: int = 0


class DeleteRangeResponse(Struct, frozen=True, omit_defaults=True, tag="delete"):
    """The number of deleted keys, and the keys themselves if requested."""

    revision: int = 0
    deleted: int = 0
    prev_kvs: tuple[KeyValue, ...] = ()


class TxnResponse(Struct, frozen=True, omit_defaults=True, tag="txn"):
    """The chosen branch, with one response for each of its operations."""

    revision: int = 0
    succeeded: bool = False
    responses: tuple[PutResponse | RangeResponse | DeleteRangeResponse | TxnResponse, ...] = ()


class CompactResponse(Struct, frozen=True, omit_defaults=True, tag="compact"):
    """The compaction is done. The revision is the current one of the store."""

    revision: int = 0


class LeaseResponse(Struct, frozen=True, omit_defaults=True, tag="lease"):
    """The response to any lease request.

    `ttl` is in seconds. A grant or keep-alive returns the granted time, and 0 if the lease does not
    exist. Time-to-live returns the remaining time, and -1 if the lease does not exist. A revoke
    returns 0.
    """

    revision: int = 0
    lease: int = 0
    ttl: int = 0


TxnOperationResponse: TypeAlias = PutResponse | RangeResponse | DeleteRangeResponse | TxnResponse
Response: TypeAlias = TxnOperationResponse | CompactResponse | LeaseResponse


class Operation(Struct, frozen=True, omit_defaults=True, tag="operation"):
    """One request, and what its client knows about it. A client's own retry would be another
    operation.

    `intended_ns` is when the request was due, from which latencies count. `start_ns` is when it was
    sent. `end_ns` is None if the client gave up. `response` is set if and only if the outcome is
    `ok`. Otherwise, `error` has the server's text.

    `taken_ns` resolves the outcome `unknown`: the request had taken effect by then, at
    `taken_revision` (0 = without a change), and with the branch `taken_branch` if it is a
    transaction. None = it may have taken effect at any time, or never.
    """

    id: int
    client: str
    endpoint: str
    intended_ns: int
    start_ns: int
    end_ns: int | None
    outcome: Outcome
    request: Request
    response: Response | None = None
    error: str = ""
    taken_ns: int | None = None
    taken_revision: int = 0
    taken_branch: bool | None = None


class Event(Struct, frozen=True, omit_defaults=True):
    """One change. The `kv` of a deletion has only key and mod_revision."""

    kind: Literal["put", "delete"]
    kv: KeyValue
    prev_kv: KeyValue | None = None


class WatchCreated(Struct, frozen=True, omit_defaults=True, tag="watch-created"):
    """A watch was created. The record has the response, and the fields of the request.

    `position` counts the records of a stream in their order. `revision` is that of the response.
    `start_revision` 0 begins after `revision`. A subscription is a series of watches with which a
    client resumes, on any streams and members.
    """

    stream: str
    position: int
    watch: int
    at_ns: int
    subscription: str
    endpoint: str
    revision: int
    key: bytes
    range_end: bytes = b""
    start_revision: int = 0
    prev_kv: bool = False
    no_put: bool = False
    no_delete: bool = False


class WatchResponse(Struct, frozen=True, omit_defaults=True, tag="watch-response"):
    """Events, or a progress notification without events. Watch -1 stands for all watches of the
    stream."""

    stream: str
    position: int
    watch: int
    at_ns: int
    revision: int
    events: tuple[Event, ...] = ()


class WatchCanceled(Struct, frozen=True, omit_defaults=True, tag="watch-canceled"):
    """The server cancelled a watch. `compact_revision` > 0 if compaction was the reason."""

    stream: str
    position: int
    watch: int
    at_ns: int
    compact_revision: int = 0


class WatchEnded(Struct, frozen=True, omit_defaults=True, tag="watch-ended"):
    """The client or a broken stream ended a watch.

    `due_revision` > 0 means that the recorder waited for all events up to there. Events that are
    missing then are lost, not late.
    """

    stream: str
    position: int
    watch: int
    at_ns: int
    due_revision: int = 0


class HashReport(Struct, frozen=True, omit_defaults=True, tag="hash"):
    """A member's hash of its state. Equal revision and compact revision must have equal hashes.

    `subject` separates hashes that cannot be compared, such as those of the keyspace and of the
    log.
    """

    endpoint: str
    at_ns: int
    revision: int
    hash: int
    compact_revision: int = 0
    subject: str = "keyspace"


class Baseline(Struct, frozen=True, omit_defaults=True, tag="baseline"):
    """The state of the store before the first operation. A history has at most one.

    `shared` means that other programs use the store. They write other keys, compact at any time,
    and their writes take revisions.
    """

    revision: int = 1
    kvs: tuple[KeyValue, ...] = ()
    shared: bool = False


class ClockRate(Struct, frozen=True, omit_defaults=True):
    """A member's clock ran `rate` times as fast for a time, because a fault was injected."""

    member: str
    since_ns: int
    until_ns: int
    rate: float


WatchRecord: TypeAlias = WatchCreated | WatchResponse | WatchCanceled | WatchEnded
Record: TypeAlias = Operation | WatchRecord | HashReport | Baseline


class History(Struct, frozen=True):
    """A whole run, with the records of each kind in any order.

    `clock_rates` is not part of the file. The caller adds it if clock faults were injected.
    """

    operations: tuple[Operation, ...] = ()
    watches: tuple[WatchRecord, ...] = ()
    hashes: tuple[HashReport, ...] = ()
    baseline: Baseline = Baseline()
    clock_rates: tuple[ClockRate, ...] = ()
