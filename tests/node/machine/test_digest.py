"""The checksum from before a compaction is computed in steps, while its versions are removed."""

from __future__ import annotations

from conclave.node.machine.digest import STEP_BYTES, STEP_RECORDS
from conclave.node.machine.envelope import RequestKind
from conclave.node.proto import rpc
from tests.support.machine import Replica
from tests.support.member_cluster import MemberCluster


def with_long_history() -> Replica:
    replica = Replica()
    for number in range(3 * STEP_RECORDS):
        replica.put(b"k%d" % (number % 7))
        if not number % 50:
            replica.delete(b"k0")
    return replica


def test_checksum_does_not_depend_on_the_removal_of_versions() -> None:
    prompt, late = with_long_history(), with_long_history()
    last = prompt.machine.revision
    for replica in (prompt, late):
        replica.compact(100)
    while prompt.compact_some(100):
        pass
    expected = late.machine.hash_kv(last)

    for replica in (prompt, late):
        replica.compact(last)
        while replica.compact_some(100):
            pass

        hashes = replica.machine.compaction_hashes
        checksum = hashes.at(last)
        assert hashes.computing
        assert checksum is not None
        assert (checksum.finish(), checksum.compact_revision) == (expected, 100)


def test_later_compaction_replaces_an_unfinished_checksum() -> None:
    replica = with_long_history()
    replica.compact(2 * STEP_RECORDS)

    replica.compact(3 * STEP_RECORDS)

    assert replica.machine.compaction_hashes.at(2 * STEP_RECORDS) is None


def test_step_ends_after_a_large_value() -> None:
    replica = Replica()
    for _ in range(3):
        replica.put(b"k", bytes(STEP_BYTES))

    replica.compact(4)

    assert not replica.machine.compaction_hashes.work()


def test_members_finish_the_checksum_without_a_request() -> None:
    cluster = MemberCluster(3)
    leader = cluster.elect()
    cluster.put(2 * STEP_RECORDS)
    cluster.converge()
    revision = leader.machine.revision
    expected = leader.machine.hash_kv(revision)

    request = rpc.CompactionRequest(revision=revision).SerializeToString()
    leader.member.propose(RequestKind.COMPACT, request, lambda _: None)
    cluster.until(lambda: all(node.machine.compact_revision == revision for node in cluster))
    cluster.until(lambda: not any(node.machine.compaction_hashes.computing for node in cluster))

    found = [node.machine.compaction_hashes.at(revision) for node in cluster]
    assert [each and each.value for each in found] == [expected] * 3
