"""No turn and no step of a read grows with the number of keys that one request touches.

Work is measured in function calls, which do not depend on the machine.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from random import Random

import pytest

from conclave.node.config import Limits
from conclave.node.lease import expiry
from conclave.node.machine import change, long_effects
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.paging import Paging
from conclave.node.machine.record import CURRENT, LEASE_KEY, REVISION
from conclave.node.member import applier
from conclave.node.proto import rpc
from conclave.node.storage import purge
from conclave.node.watch import hub
from tests.simulator.wire import Wire
from tests.support.large_requests import field, nested_txn
from tests.support.member_cluster import MemberCluster, Watching

KEYS = 6_000
LEASE = 7
EVERY = {"key": b"k", "range_end": b"l"}
DELETE_ALL = rpc.DeleteRangeRequest(**EVERY)
LONG_REQUESTS = {
    "deletion": (RequestKind.DELETE_RANGE, DELETE_ALL),
    "revocation": (RequestKind.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=LEASE)),
    "txn": (
        RequestKind.TXN,
        rpc.TxnRequest(
            success=[
                rpc.RequestOp(request_delete_range=DELETE_ALL),
                rpc.RequestOp(request_range=rpc.RangeRequest(**EVERY)),
            ]
        ),
    ),
}


def calls_of(work: Callable[[], object]) -> tuple[int, object]:
    """The number of calls that `work` makes, and its result."""
    calls = 0

    def count(*_: object) -> None:
        nonlocal calls
        calls += 1

    sys.setprofile(count)
    try:
        result = work()
    finally:
        sys.setprofile(None)
    return calls // 2, result


def filled(members: int = 1, keys: int = KEYS, **settings: object) -> MemberCluster:
    """A cluster whose keys, from revision 2 on, all have the same lease."""
    cluster = MemberCluster(members, **settings)
    leader = cluster.elect()
    leader.grant(LEASE, 600)
    for start in range(0, keys, 100):
        puts = [rpc.PutRequest(key=b"k%05d" % n, lease=LEASE) for n in range(start, start + 100)]
        txn = rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts])
        leader.propose(RequestKind.TXN, txn.SerializeToString())
        cluster.settle()
    cluster.converge()
    return cluster


def delete_all(node):
    return node.propose(RequestKind.DELETE_RANGE, DELETE_ALL.SerializeToString())


@pytest.fixture
def short_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(long_effects, "SEGMENT_RECORDS", 50)


@pytest.mark.slow
@pytest.mark.parametrize("request_name", LONG_REQUESTS)
def test_turns_stay_short_while_all_keys_are_deleted_watched_and_compacted(
    request_name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(applier, "PREPARED_STEPS", 1)
    monkeypatch.setattr(hub, "TURN_COST", 2_000)
    cluster = filled()
    node = cluster.elect()
    responses: list[bytes] = []
    create = rpc.WatchCreateRequest(**EVERY, prev_kv=True)
    stream = node.member.open_watch(responses.append)
    node.member.watch_request(stream, rpc.WatchRequest(create_request=create))
    kind, request = LONG_REQUESTS[request_name]
    revision = node.machine.revision + 1

    deleted = node.propose(kind, request.SerializeToString())
    node.compact(revision)
    longest = 0
    while (turn := calls_of(node.turn))[1] | node.sync():
        longest = max(longest, turn[0])

    _, events = (rpc.WatchResponse.FromString(each).events for each in responses)
    assert deleted.answer.revision == revision
    assert [event.prev_kv.key for event in events] == [b"k%05d" % n for n in range(KEYS)]
    assert node.machine.physically_compacted(revision)
    assert longest < 4 * KEYS


@pytest.mark.parametrize(
    "more", [{"limit": 10}, {"count_only": True}, {"sort_target": "MOD"}, {"min_mod_revision": 2}]
)
def test_steps_of_a_range_at_an_old_revision_stay_short(more: dict[str, object]) -> None:
    machine = filled().elect().machine
    reading = machine.begin_range(rpc.RangeRequest(**EVERY, revision=2, **more))

    steps = [calls_of(reading.step)]
    while not steps[-1][1]:
        steps.append(calls_of(reading.step))

    assert rpc.RangeResponse.FromString(reading.outcome().whole()).count == 100
    assert max(calls for calls, _ in steps) < 2 * KEYS


def test_pages_at_an_old_revision_stay_short() -> None:
    machine = filled().elect().machine
    paging = Paging(rpc.RangeRequest(**EVERY, revision=2), machine.revision)

    pages = []
    while paging.next_key is not None:
        pages.append(calls_of(lambda: machine.next_page(paging, 500, 1 << 20)))

    assert sum(page.keys for _, page in pages) == 100
    assert max(calls for calls, _ in pages) < 2 * KEYS


def test_long_txn_has_the_same_answer_state_and_digest_as_a_short_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    operations = [
        rpc.RequestOp(request_put=rpc.PutRequest(key=b"j", value=bytes(5_000))),
        rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"k00003")),
        rpc.RequestOp(
            request_delete_range=rpc.DeleteRangeRequest(
                key=b"k00010", range_end=b"k00290", prev_kv=True
            )
        ),
        rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"k00003", prev_kv=True)),
        rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"k00005", prev_kv=True)),
        rpc.RequestOp(request_put=rpc.PutRequest(key=b"k00295", value=b"new")),
        *(rpc.RequestOp(request_put=rpc.PutRequest(key=b"k003%d" % (n * 7))) for n in range(20)),
        rpc.RequestOp(request_range=rpc.RangeRequest(key=b"a", range_end=b"z")),
        rpc.RequestOp(request_range=rpc.RangeRequest(**EVERY, sort_order="DESCEND", limit=15)),
        rpc.RequestOp(request_range=rpc.RangeRequest(**EVERY, revision=3)),
    ]
    results = []
    for records in (1_000_000, 7):
        monkeypatch.setattr(long_effects, "SEGMENT_RECORDS", records)
        cluster = filled(keys=300)
        node = cluster.elect()
        done = node.propose(RequestKind.TXN, rpc.TxnRequest(success=operations).SerializeToString())
        cluster.converge()
        results.append((done.answer.whole(), cluster.hashes(), node.parts.disk.digest))

    assert results[0] == results[1]


def random_txn(rng: Random) -> rpc.TxnRequest:
    """Operations on few keys. Validation lets a txn change a key twice in some of these ways."""
    txn = rpc.TxnRequest()
    for _ in range(60):
        key, end = (b"k%05d" % rng.randrange(100) for _ in range(2))
        keys = {"key": key, "range_end": rng.choice([b"", b"", key + b"!", end])}
        match rng.randrange(3):
            case 0:
                txn.success.add(request_put={"key": key, "value": end, "prev_kv": True})
            case 1:
                txn.success.add(request_delete_range={**keys, "prev_kv": True})
            case _:
                txn.success.add(request_range={**keys, "sort_order": rng.randrange(3)})
    return txn


@pytest.mark.parametrize("seed", range(10))
def test_long_txn_sees_its_own_changes_like_a_short_one(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(change, "STEP_GAPS", 2)
    monkeypatch.setattr(change, "STEP_KEYS", 2)
    results = []
    for records in (1_000_000, 7):
        monkeypatch.setattr(long_effects, "SEGMENT_RECORDS", records)
        cluster, rng = filled(keys=100), Random(seed)
        txns = [random_txn(rng).SerializeToString() for _ in range(3)]
        calls = [cluster.elect().propose(RequestKind.TXN, txn) for txn in txns]
        cluster.converge()
        results.append(([call.answer.whole() for call in calls], cluster.hashes()))

    assert results[0] == results[1]


@pytest.mark.slow
@pytest.mark.parametrize("range_end", [b"", b"!"], ids=["keys", "intervals"])
@pytest.mark.parametrize("last", ["request_range", "request_delete_range"])
def test_steps_stay_short_while_a_txn_scans_over_the_keys_that_it_has_deleted(
    range_end: bytes, last: str
) -> None:
    machine = filled().elect().machine
    txn = rpc.TxnRequest()
    for key in (b"k%05d" % n for n in range(KEYS - 1)):
        txn.success.add(request_delete_range={"key": key, "range_end": range_end and key + b"!"})
    txn.success.add(**{last: EVERY})
    request = txn.SerializeToString()

    steps = [(0, False)]
    while not steps[-1][1]:
        steps.append(calls_of(lambda: machine.prepare(RequestKind.TXN, request, None, 1)))

    answer, _ = machine.prepared_long()
    found = rpc.TxnResponse.FromString(answer.whole()).responses[-1]
    assert found.response_range.count + found.response_delete_range.deleted == 1
    assert max(calls for calls, _ in steps) < 2 * KEYS


def test_requests_behind_a_long_txn_do_not_time_out() -> None:
    cluster = filled(keys=0, limits=Limits(request_timeout_ms=500))
    node = cluster.elect()
    txn = nested_txn(100_000, lambda key: field(2, field(1, key)))
    calls = [node.propose(RequestKind.TXN, txn), node.put(b"a", b"1")]
    while not node.parts.applier.long_steps:
        assert node.turn() or node.sync()
    read, began = node.read(), cluster.now

    while not read.done:
        cluster.now += 0.1
        node.turn() | node.sync()

    assert cluster.now - began > 2
    assert read.answer is None
    assert all(isinstance(call.answer, Answer) for call in calls)


@pytest.mark.usefixtures("short_segments")
def test_long_deletion_is_invisible_until_it_is_durable_and_its_client_waits() -> None:
    cluster = filled(keys=1_500, limits=Limits(request_timeout_ms=500))
    node = cluster.elect()
    watching: Watching = node.watch()
    deleted = delete_all(node)
    while not node.parts.disk.installing:
        assert node.turn() or node.sync()
    node.process.store.writer.take()
    node.process.store.writer.write()
    node.stalled = True

    cluster.tick(100)
    read = node.read()
    cluster.tick(5)
    before = (node.value(b"k00001"), deleted.done, read.done, watching.revisions)
    node.stalled = False
    cluster.until(lambda: deleted.done and read.done)

    assert before == (b"", False, False, [])
    assert isinstance(deleted.answer, Answer)
    assert read.answer is None
    assert node.value(b"k00001") is None


@pytest.mark.usefixtures("short_segments")
def test_mass_of_deleted_records_is_purged_before_the_next_scan(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(purge, "PURGE_RECORDS", 1_000)
    monkeypatch.setattr(purge, "BLOCKING_RECORDS", 1_000)
    cluster = filled(keys=1_500)
    node = cluster.elect()
    wire, order = Wire(node, Random(1)), []
    monkeypatch.setattr(node.engine, "compact", lambda lo, hi: order.append(lo[2:3]))

    deleted = delete_all(node)
    cluster.settle()
    wire.ask(
        "Range", rpc.RangeRequest(**EVERY).SerializeToString(), lambda *_: order.append("read")
    )
    cluster.settle()
    answered_early = deleted.done
    cluster.until(lambda: wire.flush() or "read" in order)
    node.compact(node.machine.revision)
    cluster.until(lambda: REVISION in order)

    assert not answered_early
    assert isinstance(deleted.answer, Answer)
    assert order == [CURRENT, LEASE_KEY, "read", REVISION]


@pytest.mark.parametrize("segment_records", [7, 4_096], ids=["long", "short"])
def test_records_of_many_small_deletions_are_purged_too(
    monkeypatch: pytest.MonkeyPatch, segment_records: int
) -> None:
    monkeypatch.setattr(long_effects, "SEGMENT_RECORDS", segment_records)
    monkeypatch.setattr(purge, "PURGE_RECORDS", 500)
    cluster = filled(keys=300)
    node = cluster.elect()
    purged: list[tuple[bytes, bytes]] = []
    monkeypatch.setattr(node.engine, "compact", lambda lo, hi: purged.append((lo[2:], hi[2:])))

    for tens in range(30):
        request = rpc.DeleteRangeRequest(key=b"k%04d" % tens, range_end=b"k%04d" % (tens + 1))
        node.propose(RequestKind.DELETE_RANGE, request.SerializeToString())
        cluster.settle()
    cluster.until(lambda: bool(purged) and not node.parts.purge.busy, seconds=2)

    assert [lo[:1] for lo, _ in purged] == [CURRENT, LEASE_KEY]
    assert purged[0][0] < CURRENT + b"k00010" < CURRENT + b"k00240" < purged[0][1]


@pytest.mark.usefixtures("short_segments")
def test_purge_that_does_not_end_holds_up_clients_for_a_limited_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(purge, "BLOCKING_RECORDS", 100)
    cluster = filled(keys=100)
    node = cluster.elect()
    node.process.store.rewriter.busy = True

    calls = [delete_all(node), node.put(b"a", b"1")]
    cluster.until(lambda: all(call.done for call in calls), seconds=1)

    assert all(isinstance(call.answer, Answer) for call in calls)
    assert node.parts.purge.busy


@pytest.mark.usefixtures("short_segments")
def test_renewal_gets_through_while_a_long_deletion_is_written() -> None:
    cluster = filled(keys=100)
    node = cluster.elect()
    node.grant(8, 2)
    delete_all(node)
    while not node.parts.disk.installing:
        assert node.turn() or node.sync()
    node.stalled = True

    renewal = node.keep_alive(8)
    cluster.settle()

    assert renewal.answer == 2
    assert node.parts.disk.installing


def test_new_leader_loads_leases_in_slices_and_misses_no_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(expiry, "LOADED_LEASES", 2)
    cluster = MemberCluster(1)
    node = cluster.elect()
    for lease in range(1, 41):
        node.grant(lease, 600)
    cluster.converge()
    node.kill()
    node.start()
    while not node.parts.leases.loading:
        if not (node.turn() or node.sync()):
            cluster.elapse()

    node.propose(RequestKind.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=40).SerializeToString())
    while len(node.machine.leases()) == 40:
        node.turn() | node.sync()
    loading = node.parts.leases.loading
    renewals = [node.keep_alive(lease) for lease in (39, 40)]
    cluster.until(lambda: all(call.done for call in renewals))

    assert loading
    assert [call.answer for call in renewals] == [600, 0]


def test_txn_with_a_large_response_and_no_effect_repeats_no_event() -> None:
    cluster = filled(keys=0)
    node = cluster.elect()
    watching: Watching = node.watch()
    put = rpc.PutRequest(key=b"k", value=bytes(1_000_000)).SerializeToString()
    reads = rpc.TxnRequest(success=[rpc.RequestOp(request_range=rpc.RangeRequest(key=b"k"))] * 20)
    txn = rpc.TxnRequest(success=[rpc.RequestOp(request_txn=reads)])

    node.propose(RequestKind.PUT, put)
    done = node.propose(RequestKind.TXN, txn.SerializeToString())
    node.propose(RequestKind.PUT, put)
    cluster.converge()

    assert len(done.answer.whole()) > long_effects.LONG_BYTES
    assert watching.revisions == [2, 3]
