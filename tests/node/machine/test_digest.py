"""HashKV continues from its last result, and keeps the checksum from before a compaction."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from conclave.chunks import CHUNK_RECORDS
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.machine import Machine
from conclave.node.proto import rpc
from tests.support.machine import Replica
from tests.support.member_cluster import MemberCluster


def with_long_history() -> Replica:
    replica = Replica()
    for number in range(3 * CHUNK_RECORDS):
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
    expected = Machine(late.view).hash_kv(last)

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
    replica.compact(2 * CHUNK_RECORDS)

    replica.compact(3 * CHUNK_RECORDS)

    assert replica.machine.compaction_hashes.at(2 * CHUNK_RECORDS) is None


def test_checksum_reads_only_the_versions_since_the_last_one() -> None:
    replica = with_long_history()
    replica.machine.hash_kv(0)
    replica.put(b"new")
    scan, read = replica.view.scan, []
    replica.view.scan = lambda lo, hi: (read.append(each) or each for each in scan(lo, hi))

    replica.machine.hash_kv(0)

    assert len(read) == 1


@given(st.lists(st.tuples(st.sampled_from("ppdchhr"), st.integers(0, 3)), max_size=40))
def test_continued_checksum_equals_a_new_one(steps) -> None:
    replica = Replica()
    machine = replica.machine
    for action, number in steps:
        key, revision = b"k%d" % number, max(1, machine.revision - number)
        match action:
            case "p":
                replica.put(key, b"v")
            case "d":
                replica.delete(key)
            case "c":
                replica.compact(revision)
            case "r":
                replica.compact_some()
                machine.compaction_hashes.step()
            case "h":
                assert machine.hash_kv(revision) == Machine(replica.view).hash_kv(revision)


def test_members_finish_the_checksum_without_a_request() -> None:
    cluster = MemberCluster(3)
    leader = cluster.elect()
    cluster.put(2 * CHUNK_RECORDS)
    cluster.converge()
    revision = leader.machine.revision
    expected = leader.machine.hash_kv(revision)

    request = rpc.CompactionRequest(revision=revision).SerializeToString()
    leader.member.propose(RequestKind.COMPACT, request, lambda _: None)
    cluster.until(lambda: all(node.machine.compact_revision == revision for node in cluster))
    cluster.until(lambda: not any(node.machine.compaction_hashes.computing for node in cluster))

    found = [node.machine.compaction_hashes.at(revision) for node in cluster]
    assert [each and each.value for each in found] == [expected] * 3
