"""Defragmentation: what it waits for, and when requests are answered."""

from __future__ import annotations

import pytest

from conclave.node.api.errors import error_of
from conclave.node.config import Limits
from conclave.node.machine.errors import Refusal, TooManyRequests
from conclave.node.storage import defragmentation
from conclave.node.storage.defragmentation import WAITING_MAX
from conclave.store.rewrite import Shortage
from conclave.store.room import NoRoom
from tests.support.member_cluster import Call, MemberCluster, Node

Done = Call[Refusal | None]


class Rewrites:
    """A rewriter that records the disk's state at its start, and ends when the test says so."""

    def __init__(self, node: Node) -> None:
        self.busy = False
        self.lasting = False
        self.shortage: Shortage = []
        self.revisions: list[int] = []
        """Records of revisions on disk at the beginning of each rewrite."""
        self._node = node
        node.parts.defragmentation._rewriter = self

    def begin(self, clean, thorough) -> Shortage:
        self.clean, self.thorough = clean, thorough
        self.busy = self.lasting
        prefix = b"s" + bytes((self._node.parts.disk._state.generation,)) + b"r"
        found = self._node.engine.scan(prefix, prefix[:-1] + b"s")
        self.revisions.append(len(list(found)))
        return self.shortage


def ask(node: Node) -> Done:
    done: Done = Call()
    node.member.defragment(done)
    return done


def test_defragment_is_answered_after_the_rewrite() -> None:
    cluster = MemberCluster(1)
    leader = cluster.elect()
    rewrites = Rewrites(leader)
    rewrites.lasting = True

    asked = ask(leader)
    cluster.tick(100)
    during = list(asked.answers)
    rewrites.busy = False
    cluster.until(lambda: asked.done)

    assert (during, asked.answers, len(rewrites.revisions)) == ([], [None], 1)


def test_defragment_on_a_low_disk_names_the_space_that_it_needs() -> None:
    cluster = MemberCluster(1)
    leader = cluster.elect()
    Rewrites(leader).shortage.append(NoRoom(20 << 20, (119 << 20) + 1))

    asked = ask(leader)
    cluster.until(lambda: asked.done)

    assert asked.answer is not None
    assert error_of(asked.answer).text.endswith(
        "no space left on device: 20 MiB are free, but 120 MiB are needed"
    )


def test_defragment_skips_only_records_that_were_never_deleted() -> None:
    cluster = MemberCluster(1)
    leader = cluster.elect()
    rewrites, written = Rewrites(leader), []
    leader.engine.after_write = written.extend
    for number in range(20):
        leader.put(b"k", b"%d" % number)
    cluster.settle()
    leader.compact(10)
    cluster.settle()

    asked = ask(leader)
    cluster.until(lambda: asked.done)

    skipped = [value for key, value in written for lo, hi in rewrites.clean if lo <= key < hi]
    assert None not in skipped
    assert len(list(leader.engine.scan(*rewrites.clean[1]))) == 11  # revisions 11 to 21


def test_defragment_waits_for_what_was_compacted() -> None:
    """The compaction is answered long before its records are gone, and again before that is on
    disk."""
    cluster = MemberCluster(1)
    leader = cluster.elect()
    rewrites = Rewrites(leader)
    for number in range(2_000):
        leader.put(b"k", b"%d" % number)
    cluster.settle()

    leader.compact(leader.machine.revision)
    cluster[1].stalled = True
    asked = ask(leader)
    cluster.tick(50)
    while_stalled = list(rewrites.revisions)
    cluster[1].stalled = False
    cluster.until(lambda: asked.done)

    assert while_stalled == []
    assert rewrites.revisions == [1]


def test_defragment_that_comes_during_one_has_another() -> None:
    cluster = MemberCluster(1)
    leader = cluster.elect()
    rewrites = Rewrites(leader)
    rewrites.lasting = True

    first = ask(leader)
    cluster.until(lambda: rewrites.busy)
    second, third = ask(leader), ask(leader)
    rewrites.busy = False
    cluster.until(lambda: first.done)
    answered = [second.done, third.done]
    rewrites.busy = False
    cluster.until(lambda: second.done and third.done)

    assert answered == [False, False]
    assert len(rewrites.revisions) == 2


def test_defragment_of_too_many_is_refused() -> None:
    cluster = MemberCluster(1)
    leader = cluster.elect()

    asked = [ask(leader) for _ in range(WAITING_MAX + 1)]
    cluster.until(lambda: all(each.done for each in asked))

    assert [each.answer for each in asked] == [None] * WAITING_MAX + [TooManyRequests()]


def test_defragment_is_each_members_own() -> None:
    cluster = MemberCluster()
    cluster.elect()
    rewrites = {node.id: Rewrites(node) for node in cluster}

    asked = ask(cluster[2])
    cluster.until(lambda: asked.done)

    assert [len(rewrites[member].revisions) for member in (1, 2, 3)] == [0, 1, 0]


@pytest.mark.parametrize(
    ("small_bytes", "quota_bytes", "thorough"),
    [(1 << 20, 0, True), (0, 0, False), (0, -1, False), (0, 150_000, True)],
    ids=["small", "large", "no quota", "near the quota"],
)
def test_defragment_frees_every_byte_where_that_counts(
    small_bytes, quota_bytes, thorough, monkeypatch
) -> None:
    monkeypatch.setattr(defragmentation, "SMALL_STATE_BYTES", small_bytes)
    cluster = MemberCluster(1, limits=Limits(quota_backend_bytes=quota_bytes))
    cluster.put(10, 10_000)
    rewrites = Rewrites(leader := cluster.elect())

    asked = ask(leader)
    cluster.until(lambda: asked.done)

    assert rewrites.thorough is thorough
