"""Operations with an unknown outcome: a check explains them, or says that it cannot decide."""

from __future__ import annotations

from msgspec.structs import replace

from conclave.tools.check import Bounds, History, Operation, Result, check_history, result_of
from conclave.tools.check.history import (
    Compare,
    Event,
    KeyValue,
    Put,
    PutResponse,
    Range,
    RangeResponse,
    Txn,
    WatchCreated,
    WatchResponse,
)
from conclave.tools.check.linearizability import check_linearizability
from conclave.tools.check.revision import check_revisions
from tests.tools.check.generator import Generator


def _operation(
    id_: int,
    start_ns: int,
    request: Put | Range | Txn,
    response: PutResponse | RangeResponse | None,
) -> Operation:
    outcome = "unknown" if response is None else "ok"
    end_ns = start_ns + 10
    fields = (id_, "c1", "n1", start_ns, start_ns, end_ns)
    return Operation(*fields, outcome, request, response)  # type: ignore[arg-type]


def _get(id_: int, start_ns: int, revision: int, kv: KeyValue | None) -> Operation:
    kvs = () if kv is None else (kv,)
    response = RangeResponse(revision, kvs, count=len(kvs))
    return _operation(id_, start_ns, Range(b"k"), response)


def test_linearizability_at_its_limit_is_undecided() -> None:
    history = Generator(1).run()

    assert check_linearizability(history, configurations_max=3).result == Result.UNKNOWN


def test_order_of_writes_at_its_limit_is_undecided() -> None:
    kv = KeyValue(b"k", b"never", 9, 9, 1)
    writes = [_operation(n, n, Put(b"other%d" % n, b"v"), None) for n in range(8)]
    told = _operation(20, 100, Put(b"k", b"v"), PutResponse(9))
    history = History((*writes, told, _get(21, 200, 9, kv)))

    assert check_revisions(history, steps_max=1).verdict.result == Result.UNKNOWN


def test_writes_that_are_tried_in_vain_count_for_the_limit() -> None:
    """Else clients that time out by the thousand keep a drill busy for hours."""
    writes = [_operation(n, n, Put(b"other%d" % n, b"v"), None) for n in range(100)]
    seen = _get(200, 300, 2, KeyValue(b"k", b"never", 2, 2, 1))

    assert check_revisions(History((*writes, seen)), steps_max=50).verdict.result == Result.UNKNOWN


def test_search_at_its_limit_accuses_no_watch() -> None:
    """The watch is right. An order that ignores it is found at once, and is only a guess."""
    writes = [_operation(n, n, Put(b"k", b"%d" % n), None) for n in range(100)]
    shown = Event("put", KeyValue(b"k", b"99", 2, 2, 1))
    watch = (
        WatchCreated("s", 0, 0, 0, "w", "n1", 1, b"k"),
        WatchResponse("s", 1, 0, 300, 2, (shown,)),
    )
    history = History(tuple(writes), watch)

    assert result_of(check_history(history)) == Result.OK
    assert result_of(check_history(history, Bounds(steps_max=50))) == Result.UNKNOWN


def test_undecided_check_does_not_pass() -> None:
    history = Generator(1).run()

    assert result_of(check_history(history, Bounds(configurations_max=3))) == Result.UNKNOWN


def test_write_with_unknown_outcome_may_happen_late() -> None:
    written = KeyValue(b"k", b"v", 2, 2, 1)
    put = _operation(1, 0, Put(b"k", b"v"), None)
    history = History((put, _get(2, 100, 1, None), _get(3, 200, 2, written)))

    assert result_of(check_history(history)) == Result.OK


def test_write_with_unknown_outcome_cannot_be_undone() -> None:
    written = KeyValue(b"k", b"v", 2, 2, 1)
    put = _operation(1, 0, Put(b"k", b"v"), None)
    history = History((put, _get(2, 100, 2, written), _get(3, 200, 1, None)))

    verdicts = {each.check: each for each in check_history(history)}
    assert verdicts["revision"].result == Result.VIOLATED
    assert verdicts["linearizability"].result == Result.VIOLATED
    assert verdicts["linearizability"].findings[0].operations == (3,)


def test_write_with_unknown_outcome_happens_once() -> None:
    first, second = KeyValue(b"k", b"v", 2, 2, 1), KeyValue(b"k", b"v", 2, 3, 2)
    put = _operation(1, 0, Put(b"k", b"v"), None)
    history = History((put, _get(2, 100, 2, first), _get(3, 200, 3, second)))

    verdicts = {each.check: each for each in check_history(history)}
    assert verdicts["revision"].findings[0].rule == "explained revision"
    assert verdicts["linearizability"].result == Result.VIOLATED


def test_concurrent_reads_need_no_search() -> None:
    """Twelve reads have half a billion orders with the same result."""
    written = KeyValue(b"k", b"v", 2, 2, 1)
    put = _operation(1, 0, Put(b"k", b"v"), PutResponse(2))
    before = [_get(10 + n, 0, 1, None) for n in range(6)]
    after = [_get(20 + n, 0, 2, written) for n in range(6)]
    history = History((put, *after, *before))

    assert check_linearizability(history, configurations_max=20).result == Result.OK


def test_concurrent_writes_are_tried_by_revision() -> None:
    puts = [_operation(n, n, Put(b"k", b"%d" % n), PutResponse(22 - n)) for n in range(10)]
    last = _get(50, 100, 22, KeyValue(b"k", b"0", 13, 22, 10))
    history = History((*puts, last))

    assert check_linearizability(history, configurations_max=20).result == Result.OK


def test_linearizability_does_not_trust_revisions() -> None:
    """The revisions fit, but the value was read before it was written."""
    first = _operation(1, 50, Put(b"k", b"first"), PutResponse(2))
    second = _operation(2, 0, Put(b"k", b"second"), PutResponse(3))
    early = _get(3, 20, 2, KeyValue(b"k", b"first", 2, 2, 1))
    history = History((first, second, early))

    assert check_linearizability(history).result == Result.VIOLATED


# Outcomes that are known from the members' logs.


def _taken(operation: Operation, at_ns: int, revision: int) -> Operation:
    return replace(operation, taken_ns=at_ns, taken_revision=revision)


def test_resolved_write_must_be_seen_later() -> None:
    put = _operation(1, 0, Put(b"k", b"1"), None)
    read = _get(2, 100, 1, None)

    assert result_of(check_history(History((put, read)))) == Result.OK
    settled = History((_taken(put, 50, 2), read))
    assert check_linearizability(settled).result == Result.VIOLATED


def test_resolved_write_need_not_be_seen_before() -> None:
    put = _taken(_operation(1, 0, Put(b"k", b"1"), None), 150, 2)
    before = _get(2, 10, 1, None)
    kv = KeyValue(b"k", b"1", 2, 2, 1)
    after = _get(3, 200, 2, kv)

    assert result_of(check_history(History((put, before, after)))) == Result.OK


def test_resolved_revision_is_unique() -> None:
    put = _taken(_operation(1, 0, Put(b"k", b"1"), None), 50, 2)
    other = _operation(2, 0, Put(b"l", b"2"), PutResponse(2))

    report = check_revisions(History((put, other)))

    assert "unique revision" in {each.rule for each in report.verdict.findings}


def test_resolved_write_must_match_its_revision() -> None:
    put = _taken(_operation(1, 0, Put(b"k", b"1"), None), 50, 2)
    kv = KeyValue(b"k", b"other", 2, 2, 1)
    read = _get(2, 100, 2, kv)

    report = check_revisions(History((put, read)))

    assert "explained revision" in {each.rule for each in report.verdict.findings}


def test_resolved_transaction_may_not_write_a_key() -> None:
    swap = Txn((Compare(b"k", "mod", "=", 9),), (Put(b"k", b"1"),), ())
    taken = _taken(_operation(1, 0, swap, None), 50, 0)
    read = _get(2, 100, 1, None)

    assert result_of(check_history(History((taken, read)))) == Result.OK


def test_resolved_branch_is_the_only_one() -> None:
    """The compare is about another key, so this key alone allows both branches."""
    compare = Compare(b"other", "version", ">", 0)
    swap = Txn((compare,), (Put(b"k", b"yes"),), (Put(b"k", b"no"),))
    taken = _taken(_operation(1, 0, swap, None), 50, 2)
    kv = KeyValue(b"k", b"no", 2, 2, 1)
    read = _get(2, 100, 2, kv)

    verdicts = [
        check_linearizability(History((replace(taken, taken_branch=branch), read)))
        for branch in (None, False, True)
    ]

    assert [each.result for each in verdicts] == [Result.OK, Result.OK, Result.VIOLATED]


def test_resolved_writes_need_no_search() -> None:
    """Six writes have 720 orders. The final read only shows that the first one came last."""
    puts = [_operation(number, 0, Put(b"k", b"%d" % number), None) for number in range(6)]
    kv = KeyValue(b"k", b"0", 2, 7, 6)
    read = _get(9, 100, 7, kv)
    taken = [_taken(put, 90, 7 - number) for number, put in enumerate(puts)]

    blind = check_revisions(History((*puts, read)), steps_max=20)
    settled = check_revisions(History((*taken, read)), steps_max=0)

    assert blind.verdict.result == Result.UNKNOWN
    assert settled.verdict.result == Result.OK
