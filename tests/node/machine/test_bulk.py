"""The fast path for bulk txns has the results of the general path."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.node.machine import bulk
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.machine import Machine
from conclave.node.machine.record import INLINE_BYTES_MAX, NEAR_STEP
from conclave.node.machine.steps import STEP_BYTES, STEP_KEYS
from conclave.node.machine.wire import field
from conclave.node.proto import rpc
from tests.support.memory.view import MemoryView

UNUSED_BRANCH = rpc.TxnRequest(failure=[{"request_range": {"key": b"k"}}]).SerializeToString()


def put(key: bytes, value: bytes = b"v", **options: int) -> bytes:
    """A txn with one put. Concatenated txns decode as one."""
    operation = {"request_put": {"key": key, "value": value, **options}}
    return rpc.TxnRequest(success=[operation]).SerializeToString()


def delete(key: bytes) -> bytes:
    return rpc.TxnRequest(success=[{"request_delete_range": {"key": key}}]).SerializeToString()


def guard(key: bytes, mod_revision: int = 0, **fields: object) -> bytes:
    compare = {"key": key, "target": "MOD", "mod_revision": mod_revision, **fields}
    return rpc.TxnRequest(compare=[compare]).SerializeToString()


def puts_of(encoded: bytes) -> dict[bytes, bytes] | None:
    return bulk.puts_of(rpc.TxnRequest.FromString(encoded), len(encoded))


keys = st.sampled_from([b"a", b"b", b"c", b"d", b"e", b"k" * 200])
values = st.sampled_from([b"v" * size for size in (1, 128, INLINE_BYTES_MAX, INLINE_BYTES_MAX + 1)])
bulk_txns = st.dictionaries(keys, values, min_size=2, max_size=3).map(
    lambda puts: b"".join(map(put, puts, puts.values()))
)
guarded_txns = st.dictionaries(keys, st.sampled_from([0, 0, 2, 3]), min_size=2, max_size=2).map(
    lambda guards: b"".join(guard(key, revision) + put(key) for key, revision in guards.items())
)
txns = bulk_txns | guarded_txns | keys.map(delete) | keys.map(lambda key: put(key, lease=1))


@settings(max_examples=100, deadline=None)
@given(log=st.lists(txns, max_size=6), restarts=st.booleans())
def test_bulk_txn_has_the_results_of_the_general_path(log: list[bytes], restarts: bool) -> None:
    view = MemoryView()
    grant = rpc.LeaseGrantRequest(ID=1, TTL=60).SerializeToString()
    view.stage(Machine(view).apply(1, RequestKind.LEASE_GRANT, grant).effects)
    fast, general = Machine(view), Machine(view)

    for index, txn in enumerate(log, 2):
        applied = fast.apply(index, RequestKind.TXN, txn)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(bulk, "puts_of", lambda *_: None)
            assert applied == general.apply(index, RequestKind.TXN, txn)
        for counter in ("puts", "put_bytes", "ranges", "txns"):
            assert getattr(fast.tally, counter) == getattr(general.tally, counter)
        view.stage(applied.effects)
        if restarts:
            fast, general = Machine(view), Machine(view)


@given(
    deleted=st.lists(keys, min_size=4, unique=True),
    txn=bulk_txns | guarded_txns,
    depth=st.sampled_from([1, NEAR_STEP // 2, NEAR_STEP]),
    compacted=st.integers(0, 3),
)
@settings(deadline=None)
def test_puts_over_tombstones_have_the_results_of_the_general_path(
    deleted: list[bytes], txn: bytes, depth: int, compacted: int
) -> None:
    view = MemoryView()
    machine = Machine(view)
    log = [b"".join(map(put, deleted)), *map(delete, deleted)] * depth
    for index, each in enumerate(log, 1):
        view.stage(machine.apply(index, RequestKind.TXN, each).effects)
    compaction = rpc.CompactionRequest(revision=machine.revision - compacted).SerializeToString()
    view.stage(machine.apply(len(log) + 1, RequestKind.COMPACT, compaction).effects)

    applied = Machine(view).apply(len(log) + 2, RequestKind.TXN, txn)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bulk, "puts_of", lambda *_: None)
        assert applied == Machine(view).apply(len(log) + 2, RequestKind.TXN, txn)


def test_last_occurrence_of_a_field_counts() -> None:
    twice = field(2, field(2, field(1, b"x") + field(1, b"a") + field(2, b"1")))

    assert puts_of(twice + put(b"b", b"2")) == {b"a": b"1", b"b": b"2"}


def test_guarded_txn_takes_the_fast_path() -> None:
    assert puts_of(guard(b"a") + guard(b"b", 7) + put(b"a") + put(b"b")) == {b"a": b"v", b"b": b"v"}


OTHERS = {
    "duplicate key": put(b"a"),
    "no key": put(b""),
    "no value": put(b"c", b""),
    "no type": field(2, b""),
    "lease": put(b"c", lease=1),
    "prev_kv": put(b"c", prev_kv=True),
    "ignore_value": put(b"c", ignore_value=True),
    "ignore_lease": put(b"c", ignore_lease=True),
    "delete": delete(b"c"),
    "nested": field(2, field(4, put(b"c"))),
    "compare": field(1, b""),
    "guard of another key": guard(b"a") + guard(b"c"),
    "guard of a range": guard(b"a") + guard(b"b", range_end=b"c"),
    "guard of a version": guard(b"a") + guard(b"b", target="VERSION"),
    "guard with another operator": guard(b"a") + guard(b"b", result="LESS"),
    "failure": UNUSED_BRANCH,
    "many bytes": put(b"c", bytes(STEP_BYTES)),
    "many keys": b"".join(put(b"%d" % number) for number in range(STEP_KEYS)),
}


@pytest.mark.parametrize("name", OTHERS)
def test_other_txn_takes_the_general_path(name: str) -> None:
    assert puts_of(put(b"a") + OTHERS[name] + put(b"b")) is None


def test_deepest_nesting_takes_the_general_path() -> None:
    nested = b""
    for _ in range(50):
        nested = field(2, field(4, nested))

    assert puts_of(put(b"a") + nested) is None
