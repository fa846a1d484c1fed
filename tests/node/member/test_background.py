"""The order of a member's background work."""

from __future__ import annotations

import pytest

from conclave.node.machine import key_count
from conclave.node.machine.envelope import RequestKind
from conclave.node.member import background
from tests.support.member_cluster import Call, MemberCluster


@pytest.mark.parametrize("check", [False, True], ids=["compaction's checksum", "state check"])
def test_defragmentation_begins_when_no_checksum_reads_old_records(monkeypatch, check) -> None:
    monkeypatch.setattr(background, "STEPS_MAX", 0)
    monkeypatch.setattr(background, "URGENT_STEPS_MAX", 1)
    monkeypatch.setattr("conclave.node.machine.digest.FIRST_STEPS", 0)
    cluster = MemberCluster(1)
    cluster.put(20)
    node, done, reading = cluster.elect(), Call(), []

    def is_reading():
        return node.parts.state_checker.hashing or node.machine.compaction_hashes.computing

    node.engine.rewrite = lambda *_, thorough: reading.append(is_reading())
    if check:
        node.propose(RequestKind.STATE_CHECK, b"")
    else:
        node.compact(node.machine.revision)
    cluster.tick(20)
    assert is_reading()

    node.member.defragment(done)
    cluster.until(lambda: done.done)

    assert reading == [False]
    monkeypatch.undo()
    cluster.until(lambda: node.parts.state_checker.figures.checks)


def test_idle_member_counts_its_keys_before_a_client_asks(monkeypatch) -> None:
    monkeypatch.setattr(key_count, "SEGMENT_KEYS", 5)
    cluster = MemberCluster(1)
    node = cluster.elect()
    for prefix in (b"a", b"b"):
        cluster.put(203, prefix=prefix)
        cluster.tick(50)

        count = node.machine.key_count()
        assert count.count(10)
    assert count.total == 406
    assert not node.machine.key_counts.incomplete
