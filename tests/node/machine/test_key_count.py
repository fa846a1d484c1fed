"""Cached key counts equal a full scan."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

import pytest

from conclave.node.machine import key_count
from conclave.node.machine import range as range_module
from conclave.node.machine.answer import Answer
from conclave.node.machine.moment import Reading
from conclave.node.proto import rpc
from tests.support.machine import Replica, answered, read_whole

KEYS = [b"%02d" % number for number in range(60)]
EVERYTHING = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
ACTS = ("put", "put", "put", "fill", "delete", "clear", "begin", "begin", "last", "step", "step")


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_count, "SEGMENT_KEYS", 3)
    monkeypatch.setattr(key_count, "SEGMENT_GROWTH_MAX", 2)
    monkeypatch.setattr(key_count, "SCANS_MAX", 4)
    monkeypatch.setattr(key_count, "CHANGES_MAX", 5)
    monkeypatch.setattr(range_module, "COUNT_KEYS", 4)


def fill(replica: Replica, names: list[bytes]) -> None:
    """Put many keys in one txn."""
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=name)) for name in names]
    replica.txn(rpc.TxnRequest(success=puts))


def asked(lo: bytes, hi: bytes, limit: int, *, last: bool) -> rpc.RangeRequest:
    """A range whose count exceeds its limit."""
    request = rpc.RangeRequest(key=lo, range_end=hi, limit=limit, count_only=not limit)
    if last:
        request.sort_order = rpc.RangeRequest.DESCEND
    return request


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_count_is_what_a_walk_finds(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Puts, deletes and other counts may happen in between."""
    replica, rng = Replica(), Random(seed)
    readings: list[tuple[Reading, Answer]] = []
    for _ in range(300):
        lo, hi = sorted(rng.choices(KEYS, k=2))
        match act := rng.choice(ACTS):
            case "put":
                replica.put(lo)
            case "fill":
                fill(replica, [name for name in KEYS if lo <= name < hi])
            case "delete":
                replica.delete(lo)
            case "clear":
                replica.delete(lo, hi)
            case "step":
                monkeypatch.setattr(range_module, "COUNT_KEYS", rng.randrange(1, 9))
                rest = [each for each in readings if not each[0].step()]
                for reading, expected in readings:
                    assert (reading, expected) in rest or reading.outcome() == expected
                readings = rest
            case _:
                request = asked(lo, hi, rng.randrange(5), last=act == "last")
                request.revision = rng.choice([0, replica.machine.revision - rng.randrange(9)])
                expected = answered(replica.machine.range(request))
                readings.append((begun(replica, request), expected))
        judge(replica.machine._keyspace.key_counts, replica)


def judge(known: key_count.KeyCountCache, replica: Replica) -> None:
    """Check the cached counts, and that there are not more segments than keys."""
    starts, counts = known._starts, known._counts
    assert starts == sorted(set(starts))
    assert len(known._changes) < key_count.CHANGES_MAX
    assert len(starts) == len(counts) <= 2 * replica.range(b"\0", b"\0").count + 3
    for at, count in enumerate(counts):
        end = starts[at + 1] if at + 1 < len(starts) else b"d"
        if count == key_count.UNKNOWN:
            assert not at or counts[at - 1] != key_count.UNKNOWN
        else:
            assert len(list(replica.view.scan(max(starts[at], b"c"), end))) == count


def begun(replica: Replica, request: rpc.RangeRequest) -> Reading:
    """Do the first step, and keep what it saw."""
    reading = replica.machine.begin_range(request)
    assert isinstance(reading, Reading)
    reading.step()
    reading.keep()
    return reading


def test_count_teaches_though_others_count_besides_and_one_was_given_up() -> None:
    replica = Replica()
    fill(replica, KEYS)
    given_up = begun(replica, EVERYTHING)
    count = replica.machine._keyspace.key_counts._current
    assert count is not None
    assert count() is not None
    del given_up
    assert count() is None, "it would hold files open"

    reading = begun(replica, EVERYTHING)
    while not reading.step():
        begun(replica, asked(b"1", b"2", 1, last=False))

    assert key_count.UNKNOWN not in replica.machine._keyspace.key_counts._counts[1:-1]


def test_second_count_walks_only_the_ends() -> None:
    replica = Replica()
    fill(replica, KEYS)
    walked: list[bytes] = []
    scan = replica.view.scan

    def watched(lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        for name, record in scan(lo, hi, reverse=reverse):
            walked.append(name)
            yield name, record

    replica.view.scan = watched  # type: ignore[method-assign]
    for _ in range(2):
        walked.clear()
        answer = answered(read_whole(replica.machine.begin_range(EVERYTHING)))
        assert rpc.RangeResponse.FromString(answer.body).count == len(KEYS)

    assert len(walked) < key_count.SEGMENT_KEYS * key_count.SEGMENT_GROWTH_MAX


def test_page_at_a_recent_revision_does_not_walk_the_other_keys() -> None:
    replica = Replica()
    fill(replica, KEYS)
    read_whole(replica.machine.begin_range(EVERYTHING))
    replica.delete(KEYS[30], KEYS[33])
    fill(replica, [KEYS[0], KEYS[31], b"new"])
    scan, walked = replica.view.scan, []
    replica.view.scan = lambda *bounds, reverse=False: (
        walked.append(each) or each for each in scan(*bounds, reverse=reverse)
    )

    request = rpc.RangeRequest(key=b"\0", range_end=b"\0", limit=2, revision=2)
    body = answered(read_whole(replica.machine.begin_range(request))).body

    found = rpc.RangeResponse.FromString(body)
    assert (found.count, found.more, len(found.kvs)) == (len(KEYS), True, 2)
    assert len(walked) < len(KEYS) // 2
