"""The running digest: its inputs, its checkpoints, and how it continues after a restart."""

import pytest

from conclave.node.corruption.running_digest import (
    CHECKPOINT_ENTRIES,
    CHECKPOINTS_MAX,
    JOINED_BYTES_MAX,
    Digest,
    RunningDigest,
)
from conclave.node.machine import long_effects, record
from conclave.node.machine.answer import Answer, Operation
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import KeyNotFound, Refusal
from conclave.node.proto import rpc
from tests.support.member_cluster import Call, MemberCluster

EFFECTS: list[Operation] = [(b"ra", b"1"), (b"ca", b"1")]


def absorbed(
    index: int = 7,
    term: int = 3,
    data: bytes = b"put",
    outcome: Answer | Refusal | None = Answer(2, b""),  # noqa: B008
    effects: list[Operation] = EFFECTS,
) -> Digest:
    running_digest = RunningDigest(b"", 6)
    running_digest.absorb(index, term, data, outcome, effects)
    return running_digest.current


def filled(entries: int) -> RunningDigest:
    running_digest = RunningDigest(b"", 0)
    for index in range(1, entries + 1):
        running_digest.absorb(index, 1, b"data")
    return running_digest


@pytest.mark.parametrize(
    "other",
    [
        absorbed(index=8),
        absorbed(term=4),
        absorbed(data=b"pux"),
        absorbed(outcome=Answer(3, b"")),
        absorbed(outcome=Answer(2, b"x")),
        absorbed(outcome=KeyNotFound()),
        absorbed(outcome=None),
        absorbed(effects=[(b"ra", b"1"), (b"ca", b"2")]),
        absorbed(effects=[(b"ra", b"1"), (b"ca", None)]),
        absorbed(effects=[(b"ra", b"1"), (b"ca", b"")]),
        absorbed(effects=[(b"ra", b"1")]),
    ],
)
def test_every_part_of_an_entry_and_its_consequence_counts(other: Digest) -> None:
    assert absorbed() == absorbed()
    assert other != absorbed()


@pytest.mark.parametrize("size", [0, 1, JOINED_BYTES_MAX - 1, JOINED_BYTES_MAX, 10_000])
def test_same_record_below_two_keys_counts_as_equal_ones(size: int) -> None:
    """The digest does not depend on whether both effects share one object in memory."""
    data, value = b"d" * size, b"v" * (size + 1)
    copy = bytes(bytearray(value))
    once = absorbed(data=data, effects=[(b"ra", value), (b"ca", value)])

    assert value is not copy or len(value) == 1  # Python may keep one object for each byte
    assert absorbed(data=data, effects=[(b"ra", value), (b"ca", copy)]) == once
    assert absorbed(data=data, effects=[(b"ra", value), (b"ca", b"v" * size)]) != once


@pytest.mark.parametrize("size", [1, JOINED_BYTES_MAX - 1, JOINED_BYTES_MAX, 10_000])
@pytest.mark.parametrize("part", ["data", "key", "value", "other key"])
def test_every_bit_of_a_put_counts(size: int, part: str) -> None:
    def put(changed: str, at: int, bit: int) -> Digest:
        content = bytearray(b"d" * size)
        parts = {"data": bytes(content), "value": bytes(content), "key": b"ra", "other key": b"ca"}
        if changed:
            flipped = bytearray(parts[changed])
            flipped[at % len(flipped)] ^= 1 << bit
            parts[changed] = bytes(flipped)
        value = parts["value"]
        effects: list[Operation] = [(parts["key"], value), (parts["other key"], value)]
        return absorbed(data=parts["data"], effects=effects)

    places = {0, 1, size // 2, size - 1}
    links = {put(part, at, bit) for at in places for bit in range(8)}

    assert put("", 0, 0) not in links


def test_difference_is_never_forgotten() -> None:
    one, other = RunningDigest(b"", 0), RunningDigest(b"", 0)
    one.absorb(1, 1, b"a")
    other.absorb(1, 1, b"b")
    for index in range(2, 1000):
        one.absorb(index, 1, b"same")
        other.absorb(index, 1, b"same")

    assert one.current != other.current


def test_restart_goes_on_where_it_was_stored() -> None:
    running_digest, whole = filled(100), filled(300)
    again = RunningDigest(running_digest.encoded(), 100)
    for index in range(101, 301):
        again.absorb(index, 1, b"data")

    assert again.current == whole.current
    assert again.at(CHECKPOINT_ENTRIES) == whole.at(CHECKPOINT_ENTRIES) is not None


@pytest.mark.parametrize("digest", [b"", b"of another release"])
def test_member_without_a_usable_digest_begins_at_its_own_position(digest: bytes) -> None:
    assert RunningDigest(digest, 41).current == Digest(41, 0)


def test_checkpoints_are_few_and_the_newest_ones() -> None:
    running_digest = filled(CHECKPOINT_ENTRIES * (CHECKPOINTS_MAX + 3) + 5)

    assert running_digest.newest == CHECKPOINT_ENTRIES * (CHECKPOINTS_MAX + 3)
    assert running_digest.at(CHECKPOINT_ENTRIES * 3) is None
    assert running_digest.at(CHECKPOINT_ENTRIES * 4) is not None
    assert running_digest.at(running_digest.newest + 5) is None


def test_check_remembers_the_old_chain_and_begins_a_new_one() -> None:
    """Entries before the check can still be compared. Members whose digests began at different
    indexes can be compared after it."""
    old, joined = filled(10), RunningDigest(b"", 9)
    joined.absorb(10, 1, b"data")
    before = old.current
    old.begin(10)
    joined.begin(10)

    assert old.at(10) == before
    assert old.current == joined.current == Digest(10, 0)


def test_installed_snapshot_brings_its_digest_and_no_checkpoints() -> None:
    running_digest, sender = filled(CHECKPOINT_ENTRIES), filled(700)
    running_digest.resume(sender.encoded(), 700)

    assert running_digest.current == sender.current
    assert running_digest.newest == 0


def digest_after_writes() -> tuple[Digest, int]:
    """The digest of a member after each kind of write, and its number of summaries."""
    cluster = MemberCluster(1)
    node = cluster.elect()

    def put(key: bytes, size: int) -> rpc.RequestOp:
        return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=key[:1] * size))

    delete = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"a"))
    nested = rpc.RequestOp(request_txn=rpc.TxnRequest(success=[put(b"n", 900)]))
    for size in (768, 769, 3_000, 4_096, 4_097):
        cluster.put(2, size)
        many = [put(b"%d/%d" % (size, number), size) for number in range(100)]
        for operations in ([put(b"a", size)], [delete], [put(b"a", size), nested], many, many):
            done = Call()
            request = rpc.TxnRequest(success=operations).SerializeToString()
            node.member.propose(RequestKind.TXN, request, done)
            cluster.until(lambda done=done: done.done)
            assert isinstance(done.answer, Answer)
    current = node.process.store.view.scan(b"c", b"d")
    return node.parts.running_digest.current, sum(record.has_summary(each) for _, each in current)


@pytest.mark.parametrize("segment_records", [4_096, 5], ids=["short changes", "long changes"])
def test_members_of_earlier_versions_have_the_same_digest(segment_records, monkeypatch) -> None:
    monkeypatch.setattr(long_effects, "SEGMENT_RECORDS", segment_records)
    digest, summaries = digest_after_writes()

    monkeypatch.setattr(record, "INLINE_BYTES_MAX", record.FORMER_INLINE_BYTES_MAX)

    assert summaries > 300
    assert digest_after_writes() == (digest, 0)
