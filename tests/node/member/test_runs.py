"""The fast path for simple writes has the results of the general path."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import pytest
from google.protobuf.message import DecodeError, Message
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.node.machine import key_count
from conclave.node.machine.envelope import MEMBER, Credential, RequestKind, pack
from conclave.node.machine.record import (
    COMPACT_REVISION,
    CURRENT,
    FORMER_INLINE_BYTES_MAX,
    INLINE_BYTES_MAX,
    main_of,
    number,
)
from conclave.node.machine.simple_write import BYTES_MAX
from conclave.node.machine.validate import check_txn, is_read_only, is_valid_simple_write
from conclave.node.machine.wire import field
from conclave.node.proto import rpc
from conclave.tools.bench.kubernetes_load import create, delete, update
from tests.support.applier import Bench

Request = tuple[RequestKind, bytes]

KEYS = (b"a", b"b", b"k" * 300)
VALUES = (
    *(b"v", b"", bytes(200)),
    *map(bytes, (INLINE_BYTES_MAX, INLINE_BYTES_MAX + 1, FORMER_INLINE_BYTES_MAX + 1)),
)
UNKNOWN_FIELD = field(15, b"new")


def encoded(kind: RequestKind, request: Message) -> Request:
    return kind, request.SerializeToString()


def txn(**fields: object) -> bytes:
    """Concatenated txns decode as one."""
    return rpc.TxnRequest(**fields).SerializeToString()


def alarm(action: str, kind: str) -> Request:
    return encoded(RequestKind.ALARM, rpc.AlarmRequest(action=action, alarm=kind))


def grant(lease: int) -> Request:
    return encoded(RequestKind.LEASE_GRANT, rpc.LeaseGrantRequest(ID=lease, TTL=9))


ODD_COMPARES = (
    {"key": b"b"},
    {"key": b""},
    {"range_end": b"\0"},
    {"target": "VERSION"},
    {"target": "CREATE"},
    {"target": 9},
    {"result": "NOT_EQUAL"},
    {"result": "GREATER"},
    {"version": 1},
    {"mod_revision": -1},
    {"mod_revision": 2},
)
ODD_PUTS = (
    {"key": b""},
    {"prev_kv": True},
    {"ignore_value": True},
    {"ignore_lease": True},
    {"lease": 404},
    {"value": bytes(BYTES_MAX)},
)
ODD_DELETES = ({"key": b""}, {"prev_kv": True}, {"range_end": b"\0"})
ODD_ENDS = (
    UNKNOWN_FIELD,
    b"\xff",
    field(1, b""),
    field(2, b""),
    field(3, b""),
    field(3, b"\xff"),
    txn(compare=[{"key": b"a", "target": "MOD", "mod_revision": 1}]),
    txn(success=[{"request_put": {"key": b"b"}}]),
    txn(failure=[{"request_put": {"key": b"b"}}]),
    txn(failure=[{"request_range": {}}]),
    txn(failure=[{"request_range": {"key": b"a"}}, {}]),
    txn(failure=[{"request_range": {"key": b"a", "sort_order": 9}}]),
)
OTHER_REQUESTS = (
    [encoded(RequestKind.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a", range_end=b"c"))],
    [encoded(RequestKind.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=1))],
    [grant(1)],
    [alarm("ACTIVATE", "NOSPACE")],
    [alarm("ACTIVATE", "CORRUPT")],
    [alarm("DEACTIVATE", "NOSPACE"), alarm("DEACTIVATE", "CORRUPT")],
    [
        encoded(RequestKind.USER_ADD, rpc.AuthUserAddRequest(name="root")),
        encoded(RequestKind.ROLE_ADD, rpc.AuthRoleAddRequest(name="root")),
        encoded(
            RequestKind.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user="root", role="root")
        ),
        (RequestKind.AUTH_ENABLE, b""),
    ],
)


def rarely(usual: object, *others: object) -> st.SearchStrategy:
    return st.sampled_from([usual] * 5 * len(others) + list(others))


@st.composite
def puts(draw: st.DrawFn, key: bytes) -> bytes:
    value, lease = draw(st.sampled_from(VALUES)), draw(st.sampled_from([0, 0, 1, -2]))
    fields = {"key": key, "value": value, "lease": lease} | draw(rarely({}, *ODD_PUTS))
    before = draw(rarely(b"", UNKNOWN_FIELD, field(1, b"overwritten"), b"\x20\x80\x00", b"\xff"))
    return before + rpc.PutRequest(**fields).SerializeToString()


@st.composite
def txns(draw: st.DrawFn, key: bytes, mod_revision: int) -> bytes:
    """A txn of Kubernetes, or one that differs a little."""
    guard = {"key": key, "target": "MOD", "mod_revision": mod_revision}
    compare = txn(compare=[guard | draw(rarely({}, *ODD_COMPARES))])
    removal = rpc.DeleteRangeRequest(**{"key": key} | draw(rarely({}, *ODD_DELETES)))
    operations = [field(2, draw(puts(key))), field(3, removal.SerializeToString())]
    read = field(1, field(1, key))
    success = draw(st.sampled_from(operations))
    success = draw(rarely(success, read, success + read, read + success, field(4, txn())))
    parts = [
        draw(rarely(compare, b"")),
        field(2, success),
        draw(st.sampled_from([b"", field(3, read)])),
        draw(rarely(b"", *ODD_ENDS)),
    ]
    return b"".join(parts[:: draw(rarely(1, -1))])


@st.composite
def next_requests(draw: st.DrawFn, bench: Bench) -> list[Request]:
    key = draw(st.sampled_from(KEYS))
    match draw(st.sampled_from(["txn"] * 12 + ["put"] * 4 + ["compact"] * 2 + ["other"])):
        case "txn":
            record = bench.view.get(CURRENT + key)
            return [(RequestKind.TXN, draw(txns(key, main_of(record) if record else 0)))]
        case "put":
            return [(RequestKind.PUT, draw(puts(key)))]
        case "compact":
            revision = bench.machine.revision - draw(st.integers(0, 2))
            return [encoded(RequestKind.COMPACT, rpc.CompactionRequest(revision=revision))]
        case _:
            return draw(st.sampled_from(OTHER_REQUESTS))


def results_of(bench: Bench) -> dict[str, object]:
    return {
        "calls": [row for row in bench.log if row[0] in ("done", "leases", "term")],
        "effects": bench.effects,
        "events": bench.events,
        "digest": bench.running_digest.current,
        "applied": bench.machine.applied_index,
        "revision": bench.machine.revision,
        "tally": bench.machine.tally,
        "deletions": bench.purge._gathered.count,
    }


@pytest.mark.slow
@settings(max_examples=200)
@given(data=st.data(), revision=st.sampled_from([0, 120, 1 << 60]), count=st.integers(5, 30))
def test_run_has_the_results_of_the_general_path(
    data: st.DataObject, revision: int, count: int
) -> None:
    """Members apply the log in runs of different lengths."""
    records = [(COMPACT_REVISION, number(revision))] if revision else []
    fast, general = Bench(records), Bench(records)
    vars(general.applier).update(_apply_run=lambda entries: 0)
    term, requests = 1, [grant(1), grant(-2)]

    for _ in range(count):
        by = data.draw(rarely(None, MEMBER, Credential("root", 4)))
        term += data.draw(rarely(0, 1))
        for kind, request in requests:
            entry = general.entry(pack(kind, 9, general.index, request, by), term)
            fast.applier.add([entry])
            general.applier.add([entry])
            general.applier.apply(1)
        requests = data.draw(next_requests(general))
    while fast.applier.waiting:
        fast.applier.apply(data.draw(st.sampled_from([64, 5, 1])))

    assert results_of(fast) == results_of(general)


def near_misses() -> Iterator[bytes]:
    """Txns that differ in one respect from those that Kubernetes sends for "a" at revision 3."""
    guard = {"key": b"a", "target": "MOD", "mod_revision": 3}
    put = {"request_put": {"key": b"a"}}
    for compares in ([], [guard]):
        for kind, odd_fields in (("request_put", ODD_PUTS), ("request_delete_range", ODD_DELETES)):
            for odd in odd_fields:
                yield txn(compare=compares, success=[{kind: {"key": b"a"} | odd}])
    for odd in ODD_COMPARES:
        yield txn(compare=[guard | odd], success=[put])
    for end in ODD_ENDS:
        yield txn(compare=[guard], success=[put]) + end


@pytest.mark.parametrize("message", list(near_misses()), ids=itertools.count())
def test_near_miss_has_the_results_of_the_general_path(message: bytes) -> None:
    fast, general = Bench(), Bench()
    vars(general.applier).update(_apply_run=lambda entries: 0)

    for bench in (fast, general):
        bench.applier.add([bench.put(b"b", 1), bench.put(b"a", 2)])
        bench.applier.add([bench.entry(pack(RequestKind.TXN, 9, 3, message))])
        bench.applier.apply(64)

    assert results_of(fast) == results_of(general)
    check_shortcut(message, 128)


@settings(max_examples=300)
@given(message=txns(b"a", 5), operations_max=rarely(128, 0, 1))
def test_shortcut_accepts_only_valid_writes(message: bytes, operations_max: int) -> None:
    check_shortcut(message, operations_max)


def check_shortcut(message: bytes, operations_max: int) -> None:
    try:
        request = rpc.TxnRequest.FromString(message)
    except DecodeError:
        return

    if is_valid_simple_write(request, operations_max):
        assert check_txn(request, operations_max) is None
        assert not is_read_only(request)


def add_txns(bench: Bench, *requests: rpc.TxnRequest) -> None:
    for request in requests:
        bench.applier.add([bench.entry(pack(RequestKind.TXN, 9, 1, request.SerializeToString()))])


def test_writes_of_kubernetes_take_the_fast_path() -> None:
    bench, put = Bench(), rpc.PutRequest(key=b"pod", value=b"v")
    requests = create(put), update(put, 2), delete(put.key, 3), create(put)
    add_txns(bench, *requests)

    run = bench.machine.apply_run(list(bench.applier.committed))

    assert run is not None
    assert [event.revision for event in run.events] == [2, 3, 4, 5]
    assert all(is_valid_simple_write(request, 1) for request in requests)


def test_run_updates_the_cached_key_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_count, "SEGMENT_KEYS", 2)
    bench = Bench()
    add_txns(bench, *(create(rpc.PutRequest(key=b"%d" % digit)) for digit in range(8)))
    bench.applier.apply(64)
    bench.machine.key_count().count()

    add_txns(bench, delete(b"2", 4), delete(b"4", 6), create(rpc.PutRequest(key=b"33")))
    bench.applier.apply(64)

    counted = bench.machine.key_count()
    counted.count()
    assert counted.total == 7
