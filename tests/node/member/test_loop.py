"""The order of effects in whole members: what clients and other members can rely on.

All members run in one thread. The simulator combines these cases at random.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise

import pytest

from conclave.node.config import Limits, Ticks
from conclave.node.machine.answer import Answer
from conclave.node.machine.errors import Refusal, Timeout
from conclave.node.member import loop
from conclave.node.proto import rpc
from conclave.node.raft.message import Entry
from conclave.node.raft.ready import Role
from conclave.store.config import StoreConfig
from conclave.transport.mesh.frame import Channel
from tests.support.member_cluster import TICKS, Call, MemberCluster
from tests.support.memory.mesh import Packet

MIB = 1 << 20

# Writes.


@pytest.mark.parametrize("asked", ["leader", "follower"])
def test_put_is_answered_once_after_apply_on_a_quorum(asked: str) -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    node = leader if asked == "leader" else cluster.followers()[0]

    put = node.put(b"a", b"1")
    cluster.until(lambda: put.done)
    cluster.tick(200)

    assert isinstance(put.answer, Answer)
    assert node.value(b"a") == b"1"
    assert sum(other.value(b"a") == b"1" for other in cluster) >= 2


def test_put_is_not_answered_before_a_quorum_has_synced() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    for node in cluster.followers():
        node.stalled = True

    put = leader.put(b"a", b"1")
    cluster.tick(2)
    before = list(put.answers)
    cluster.followers()[0].stalled = False
    cluster.until(lambda: put.done)

    assert before == []
    assert isinstance(put.answer, Answer)


def test_put_counts_the_leaders_own_disk_only_when_it_has_synced() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    first, second = cluster.followers()
    cluster.cut_off(second.id)
    leader.stalled = True

    put = leader.put(b"a", b"1")
    cluster.tick(2)
    before = list(put.answers)
    leader.stalled = False
    cluster.until(lambda: put.done)
    cluster.tick(2)

    assert before == []
    assert isinstance(put.answer, Answer)
    assert first.value(b"a") == b"1"


@pytest.mark.parametrize("answered", [False, True])
def test_finished_write_wakes_the_loop_only_if_needed(answered: bool) -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    first, second = cluster.followers()
    leader.stalled = first.stalled = second.stalled = True
    put = leader.put(b"a", b"1")
    cluster.tick(2)
    first.stalled = not answered
    cluster.settle()

    leader.stalled = False
    leader.sync()
    brings_turn = leader.turn()
    first.stalled = False
    cluster.settle()

    assert brings_turn is answered
    assert isinstance(put.answer, Answer)


def test_slow_peers_do_not_look_like_a_stalled_disk() -> None:
    """The write is synced, but no peer has answered."""
    cluster = MemberCluster(ticks=Ticks())
    leader = cluster.elect()
    for follower in cluster.followers():
        follower.paused = True
    leader.put(b"a", b"1")
    while leader.turn():
        pass
    leader.sync()
    while leader.turn():
        pass

    cluster.now += 0.55
    leader.loop.wake()
    leader.turn()

    assert not leader.journal.count("raft.disk_stalled")


@pytest.mark.parametrize(("size", "stalled"), [(1, True), (MIB, False)])
def test_disk_gets_more_time_for_larger_writes(size: int, stalled: bool) -> None:
    """Deleting all keys is one large write, which must not cost the leader its role."""
    cluster = MemberCluster()
    leader = cluster.elect()
    leader.stalled = True

    leader.put(b"a", bytes(size))
    cluster.tick(TICKS.election + 2)
    soon = leader.journal.count("raft.disk_stalled")
    cluster.tick(TICKS.election)

    assert soon == int(stalled)
    assert leader.journal.count("raft.disk_stalled")


def test_large_write_that_has_just_finished_is_no_stalled_disk() -> None:
    """The write ends just before a tick, and the loop has not handled it yet."""
    cluster = MemberCluster()
    leader = cluster.elect()
    leader.stalled = True
    for number in range(3):
        leader.put(b"a%d" % number, bytes(MIB))
    cluster.tick(25)
    leader.stalled = False

    cluster.elapse()
    leader.sync()
    leader.turn()

    assert not leader.journal.count("raft.disk_stalled")


def test_leader_with_a_full_disk_queue_sends_heartbeats() -> None:
    cluster = MemberCluster(store_config=StoreConfig(queue_bytes_max=2 * MIB, group_bytes_max=MIB))
    leader = cluster.elect()
    leader.stalled = True

    for number in range(3):
        leader.put(b"a%d" % number, bytes(MIB))
    cluster.tick(20)

    assert not leader.parts.disk.has_room()
    assert [node.loop.leader for node in cluster] == 3 * [leader.id]


def heartbeats_to(cluster: MemberCluster, member: int) -> list[float]:
    """Return a list that gets the time of each heartbeat to this member from now on."""
    beats: list[float] = []

    def seen(letter: Packet) -> tuple[int, ...]:
        if (letter.to, letter.channel) == (member, Channel.CONTROL):
            beats.append(cluster.now)
        return (0,)

    cluster.network.fate = seen
    return beats


def test_heartbeats_of_a_quiet_cluster_are_rare_unless_the_host_is_busy() -> None:
    cluster = MemberCluster(ticks=Ticks())
    leader, follower = cluster.elect(), cluster.followers()[0]
    cluster.tick(200)
    beats = heartbeats_to(cluster, follower.id)

    cluster.tick(160)
    calm = len(beats)
    cluster.now += 0.3  # the host was busy
    cluster.tick(50)

    assert calm == 8
    assert leader.loop.timers.lateness_seconds < 0.005
    assert len(beats) - calm >= 10


@pytest.mark.parametrize("interval_ms", [100, 300, 1_000, 1_300])
def test_idle_member_sends_progress_notifications_at_their_interval(interval_ms: int) -> None:
    limits = Limits(watch_progress_notify_interval_ms=interval_ms)
    cluster = MemberCluster(ticks=Ticks(), limits=limits)
    cluster.elect()
    cluster.tick(333)
    member, times = cluster.followers()[0].member, []
    stream = member.open_watch(lambda response: times.append(cluster.now))
    create = rpc.WatchCreateRequest(key=b"a", progress_notify=True)

    member.watch_request(stream, rpc.WatchRequest(create_request=create))
    cluster.until(lambda: len(times) >= 10)

    first, _, *others = [round((b - a) * 1000) for a, b in pairwise(times)]
    assert interval_ms - 200 <= first <= interval_ms
    assert set(others) == {interval_ms}


def test_idle_members_sleep() -> None:
    cluster = MemberCluster(ticks=Ticks())
    cluster.elect()
    cluster.tick(300)
    before = [node.loop.figures.turns for node in cluster]

    cluster.tick(100)

    turns = [node.loop.figures.turns - count for node, count in zip(cluster, before, strict=True)]
    assert max(turns) < 30


@pytest.mark.parametrize("due", ["housekeeping", "lost peer"])
def test_work_that_is_due_between_two_ticks_does_not_make_the_loop_spin(due: str) -> None:
    cluster = MemberCluster(ticks=Ticks())
    leader = cluster.elect()
    cluster.tick(300)
    cluster.now += 0.004
    leader.put(b"a", b"1")
    if due == "lost peer":
        cluster.followers()[0].kill()

    for _ in range(300):
        leader.loop.wake()  # input: its turn counts each tick before the alarm rings
        cluster.settle()
        cluster.now += 0.001
        leader.elapse()
        cluster.settle()

        assert leader.alarm_at > cluster.now


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("fault", ["frozen", "cut off"])
def test_silent_leader_of_an_idle_cluster_is_replaced_after_the_election_timeout(
    fault: str, seed: int
) -> None:
    timeout = Ticks().election * Ticks().tick_ms / 1000
    cluster = MemberCluster(seed=seed, ticks=Ticks())
    former = cluster.elect()
    others = cluster.followers()
    cluster.tick(6_000 + 3 * seed)
    silent_at = cluster.now

    if fault == "frozen":
        former.paused = True
    else:
        cluster.cut_off(former.id)
    cluster.until(lambda: any(node.role is Role.LEADER for node in others))

    assert timeout / 2 < cluster.now - silent_at < 2 * timeout


def test_large_puts_are_forwarded_in_frames_that_fit() -> None:
    cluster = MemberCluster()
    cluster.elect()
    follower = cluster.followers()[0]

    puts = [follower.put(b"%d" % number, bytes(MIB)) for number in range(8)]
    cluster.until(lambda: all(put.done for put in puts))

    assert all(isinstance(put.answer, Answer) for put in puts)


def test_follower_far_behind_gets_frames_that_fit() -> None:
    cluster = MemberCluster()
    cluster.elect()
    late = cluster.followers()[0]
    cluster.cut_off(late.id)
    cluster.put(8, MIB)

    cluster.network.heal()
    cluster.converge()

    assert len(cluster.hashes()) == 1


# Reads.


@pytest.mark.parametrize("asked", ["leader", "follower"])
def test_read_sees_the_last_acknowledged_put(asked: str) -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    node = leader if asked == "leader" else cluster.followers()[0]
    other = next(each for each in cluster if each is not node)
    seen: list[bytes | None] = []
    for number in range(20):
        put = other.put(b"a", b"%d" % number)
        cluster.until(lambda put=put: put.done)  # type: ignore[misc]

        read = node.read(lambda: seen.append(node.value(b"a")))
        cluster.until(lambda read=read: read.done)  # type: ignore[misc]

    assert seen == [b"%d" % number for number in range(20)]


def test_reads_that_arrive_during_a_round_start_the_next_at_its_end() -> None:
    """Nothing else would wake the loop for them."""
    cluster = MemberCluster()
    leader = cluster.elect()
    first = leader.read()
    leader.turn()

    second = leader.read()
    leader.turn()
    cluster.settle()

    assert first.done
    assert second.done


def test_read_at_a_deposed_leader_is_refused() -> None:
    cluster = MemberCluster()
    old = cluster.elect()
    cluster.cut_off(old.id)

    read = old.read()
    cluster.until(lambda: read.done)

    assert isinstance(read.answer, Refusal)


# Leaders come and go.


@pytest.mark.parametrize("members", [3, 5])
def test_killed_leader_is_replaced_before_the_election_timeout(members: int) -> None:
    cluster = MemberCluster(members)
    former = cluster.elect()
    cluster.converge()
    killed_at = cluster.now

    former.kill()

    assert cluster.elect() is not former
    assert cluster.now - killed_at < 0.1  # an election timeout is 0.5


def test_lost_forward_ends_with_a_timeout() -> None:
    cluster = MemberCluster()
    cluster.elect()
    follower = cluster.followers()[0]

    def fate(letter: Packet) -> tuple[int, ...]:
        lost = letter.channel is Channel.APPEND and letter.sender == follower.id
        return () if lost else (0,)

    cluster.network.fate = fate
    put = follower.put(b"a", b"1")
    cluster.tick(2)
    cluster.network.fate = None
    cluster.until(lambda: put.done)

    assert put.answer == Timeout()


def test_puts_without_a_leader_wait_for_one() -> None:
    cluster = MemberCluster(start=False)
    cluster[1].start()
    put = cluster[1].put(b"a", b"1")
    cluster.tick(50)
    before = list(put.answers)

    cluster[2].start()
    cluster.until(lambda: put.done)

    assert before == []
    assert isinstance(put.answer, Answer)


def test_waiting_puts_go_to_a_new_leader_in_the_same_turn() -> None:
    """They do not wait for the next tick."""
    cluster = MemberCluster()
    leader = cluster.elect()
    leader.kill()
    left = cluster.followers()
    cluster.network.partition([1], [2], [3])
    cluster.until(lambda: all(not node.loop.leader for node in left))
    puts = [node.put(b"%d" % node.id, b"v") for node in left]
    reads = [node.read() for node in left]

    cluster.network.heal()
    cluster.elect()

    assert all(put.done for put in puts)
    assert all(read.done for read in reads)


def test_heartbeats_leave_in_the_middle_of_a_long_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loop, "ENTRIES_PER_SLICE", 1)
    monkeypatch.setattr(loop, "APPLY_SECONDS_MAX", 1.0)
    cluster = MemberCluster(ticks=Ticks())
    leader = cluster.elect()
    parts = leader.parts
    apply, send = parts.applier.apply, parts.mesh.send
    left = [cluster.now]

    def take_long(entries_max: int, has_time: Callable[[], bool]) -> Entry | None:
        cluster.now += 0.01
        return apply(entries_max, has_time)

    def note(peer: int, channel: Channel, payload: bytes) -> bool:
        left.append(cluster.now)
        return send(peer, channel, payload)

    monkeypatch.setattr(parts.applier, "apply", take_long)
    monkeypatch.setattr(parts.mesh, "send", note)
    puts = [leader.put(b"%d" % number, b"") for number in range(30)]
    cluster.until(lambda: all(put.done for put in puts))

    assert left[-1] - left[0] > 0.1
    assert max(later - earlier for earlier, later in pairwise(left)) < 0.07


def test_every_request_is_answered_once_through_a_leader_change() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    kept = cluster.followers()
    calls = [node.put(b"%d" % number, b"v") for number in range(10) for node in kept]
    reads = [node.read() for _ in range(10) for node in kept]
    lives = [node.keep_alive(7) for _ in range(10) for node in kept]
    for node in cluster:
        node.turn()

    leader.kill()
    cluster.tick(1_000)

    assert all(len(call.answers) == 1 for call in calls)
    assert all(len(call.answers) == 1 for call in reads)
    assert all(len(call.answers) == 1 for call in lives)


# Time.


def test_paused_follower_does_not_disturb_a_stable_leader() -> None:
    for seed in range(5):
        cluster = MemberCluster(seed=seed)
        leader = cluster.elect()
        term = leader.loop.term
        follower = cluster.followers()[0]

        follower.paused = True
        cluster.tick(300)
        follower.paused = False
        cluster.tick(100)

        assert leader.role is Role.LEADER
        assert {node.loop.term for node in cluster} == {term}
        assert follower.loop.leader == leader.id


def test_paused_follower_reads_its_inbox_before_it_campaigns() -> None:
    cluster = MemberCluster()
    cluster.elect()
    follower = cluster.followers()[0]
    campaigns = follower.journal.count("raft.campaign")

    follower.paused = True
    cluster.tick(300)
    follower.paused = False
    follower.turn()

    assert follower.journal.count("raft.campaign") == campaigns
    assert follower.loop.leader


def test_paused_leader_follows_its_successor_at_once() -> None:
    """Its inbox shows the new leader. The pause does not count as time without a heartbeat."""
    for seed in range(5):
        cluster = MemberCluster(seed=seed)
        old = cluster.elect()
        campaigns = old.journal.count("raft.campaign")
        old.paused = True
        cluster.until(lambda: cluster.leader is not None)  # noqa: B023 - it is the same cluster
        new = cluster.elect()
        term = new.loop.term
        cluster.tick(1_000)

        old.paused = False
        cluster.tick(1)

        assert old.journal.count("raft.campaign") == campaigns
        assert old.loop.leader == new.id
        assert new.loop.term == term


@pytest.mark.parametrize("seconds", [0.1, 0.25, 1, 3_600])
def test_paused_host_keeps_its_leader(seconds: float) -> None:
    """All members pause for the same time, as on a stopped virtual machine."""
    for seed in range(5):
        cluster = MemberCluster(seed=seed)
        leader = cluster.elect()
        term = leader.loop.term
        cluster.tick(seed)  # away from the last heartbeat

        cluster.now += seconds
        cluster.tick(100)

        assert leader.role is Role.LEADER
        assert {node.loop.term for node in cluster} == {term}


def test_paused_host_keeps_its_leases() -> None:
    """The clients that renew them were paused too."""
    cluster = MemberCluster()
    leader = cluster.elect()
    granted = leader.grant(7, ttl=2)
    cluster.until(lambda: granted.done)

    cluster.now += 60
    cluster.tick()
    renewed = leader.keep_alive(7)
    cluster.until(lambda: renewed.done)
    alive = len(leader.machine.leases())
    cluster.tick(300)

    assert (renewed.answer, alive) == (2, 1)
    assert leader.machine.leases() == []


def test_isolated_leader_steps_down_within_two_election_timeouts() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    cluster.cut_off(leader.id)

    cluster.tick(2 * TICKS.election + 1)

    assert leader.role is not Role.LEADER
    assert leader.loop.leader == 0


# What reaches the disk without a request.


def test_effects_reach_the_disk_soon_after_the_last_request() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    put = leader.put(b"a", b"1")
    cluster.until(lambda: put.done)

    cluster.tick(30)

    for node in cluster:
        assert node.parts.disk.durable_applied.index == node.applied
        assert node.parts.core.status().applied == node.applied
        node.kill()
        node.start()
        assert node.value(b"a") == b"1"


def test_idle_cluster_writes_nothing() -> None:
    cluster = MemberCluster()
    cluster.put(3)
    cluster.tick(50)
    before = [node.process.store.writer.next_seq for node in cluster]

    cluster.tick(500)

    assert [node.process.store.writer.next_seq for node in cluster] == before


# Compaction of the history.


def test_compaction_removes_history_in_slices() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    for number in range(600):
        leader.put(b"a", b"%d" % number)
    cluster.settle()
    revision = leader.machine.revision

    compact: Call[Answer | Refusal] = leader.compact(revision)
    cluster.until(lambda: compact.done)
    cluster.until(lambda: all(node.machine.physically_compacted(revision) for node in cluster))

    assert len(list(leader.machine.events(revision, revision + 1))) == 1
    assert len(cluster.hashes()) == 1
