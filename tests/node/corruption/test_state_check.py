"""Members whose states differ are found, and only the corrupt one is quarantined."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

import pytest

from conclave.chunks import chunks
from conclave.node.config import Limits, Ticks
from conclave.node.corruption import running_digest, state_check
from conclave.node.machine.answer import Answer, Applied
from conclave.node.machine.envelope import Credential, RequestKind
from conclave.node.machine.errors import Corrupt, Refusal
from conclave.node.machine.machine import Machine
from conclave.node.machine.record import CURRENT, REVISION
from conclave.node.member import background
from conclave.node.metrics.status import Alarm
from conclave.node.proto import rpc
from conclave.node.raft.ready import Role
from conclave.store import record
from conclave.store.engine import Operation
from conclave.store.installer import Installer
from conclave.transport.mesh.frame import Channel
from tests.support.member_cluster import MemberCluster, Node
from tests.support.memory import engine as memory
from tests.support.memory.mesh import Packet

RARELY = Limits(corrupt_check_time_ms=3_600_000)
OFTEN = Limits(corrupt_check_time_ms=1_000)


def corrupt(*members: int) -> list[Alarm]:
    return [Alarm(member, state_check.CORRUPT) for member in members]


def alarms(cluster: MemberCluster) -> list[list[Alarm]]:
    return [node.machine.alarms() for node in cluster if node.up]


def quarantined(cluster: MemberCluster, *members: int) -> Callable[[], bool]:
    """Whether all members know that exactly these are corrupt."""
    return lambda: all(known == corrupt(*members) for known in alarms(cluster))


def damage(node: Node, table: bytes = CURRENT) -> None:
    """Change one record of a stopped member, and keep the engine's checksums valid."""
    generation = record.decode_generation(node.engine.get(record.GENERATION) or b"")
    prefix = record.state_prefix(generation) + table
    key, value = next(node.engine.scan(prefix, record.after_prefix(prefix)))
    node.engine.write([(key, value[:-1] + bytes((value[-1] ^ 1,)))])


def restart_damaged(cluster: MemberCluster, node: Node, table: bytes = CURRENT) -> None:
    node.kill()
    damage(node, table)
    node.start()


def stop_with_data(cluster: MemberCluster) -> None:
    cluster.put(5)
    cluster.converge()
    for node in cluster:
        node.kill()


def misapply(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make this member apply puts of the key `odd` wrongly from now on."""
    machine = node.machine
    put = machine._put

    def odd(encoded: bytes, by: Credential | None) -> Applied:
        if rpc.PutRequest.FromString(encoded).key == b"odd":
            encoded = rpc.PutRequest(key=b"odd", value=b"of its own").SerializeToString()
        return put(encoded, by)

    monkeypatch.setitem(machine._apply, RequestKind.PUT, odd)
    monkeypatch.setattr(Machine, "apply_run", lambda *_: None)  # which would pass it by


def disarm(cluster: MemberCluster, member: int) -> None:
    request = rpc.AlarmRequest(
        action=rpc.AlarmRequest.DEACTIVATE, memberID=member, alarm=state_check.CORRUPT
    )
    call = cluster.elect().propose(RequestKind.ALARM, request.SerializeToString())
    cluster.until(lambda: call.done)


def publish(cluster: MemberCluster, member: int) -> None:
    message = rpc.Member(ID=member, name=f"n{member}", clientURLs=["http://c:1"])
    call = cluster.elect().propose(RequestKind.MEMBER_PUBLISH, message.SerializeToString())
    cluster.until(lambda: call.done)


def change(cluster: MemberCluster, kind: RequestKind, member: int) -> None:
    done: list[Answer | Refusal] = []
    message = rpc.Member(ID=member, peerURLs=[f"unix://n{member}"])
    cluster.elect().member.change_members(kind, message, done.append)
    cluster.until(lambda: done)
    assert isinstance(done[0], Answer), done


def hand_over(cluster: MemberCluster, old: Node, new: Node) -> None:
    done: list[Refusal | None] = []
    old.member.transfer_leader(new.id, done.append)
    cluster.until(lambda: done)
    assert cluster.elect() is new


def checked(cluster: MemberCluster) -> bool:
    return all(not node.parts.state_checker._wants_check for node in cluster if node.up)


# A log that is applied differently.


@pytest.mark.parametrize("leads", [False, True])
def test_entry_that_is_applied_differently_is_found_by_the_next_checkpoint(
    leads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(running_digest, "CHECKPOINT_ENTRIES", 8)
    cluster = MemberCluster(3, limits=RARELY)
    leader = cluster.elect()
    odd = leader if leads else cluster.followers()[0]
    misapply(odd, monkeypatch)
    call = leader.put(b"odd", b"value")
    cluster.until(lambda: call.done)
    cluster.put(8)

    cluster.until(quarantined(cluster, odd.id), seconds=3)
    cluster.tick(50)
    assert [node.id for node in cluster if node.journal.count("node.corrupt")] == [odd.id]


def test_different_answer_without_a_different_record_is_found_as_well(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(running_digest, "CHECKPOINT_ENTRIES", 8)
    cluster = MemberCluster(3, limits=RARELY)
    odd = cluster.elect()
    monkeypatch.setitem(
        odd.machine._apply, RequestKind.COMPACT, lambda *_: Applied(Answer(1, b"odd"))
    )
    cluster[1].compact(999)
    cluster.put(8)

    cluster.until(quarantined(cluster, odd.id), seconds=3)


def test_returning_leader_is_not_compared_with_old_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Answers about an older checkpoint must not count for the checkpoint of a later leader, or a
    majority accuses the returning leader."""
    monkeypatch.setattr(running_digest, "CHECKPOINT_ENTRIES", 8)
    cluster = MemberCluster(5, limits=RARELY)
    first = cluster.elect()
    absent, between = cluster.followers()[:2]
    absent.kill()  # so that the question stays open
    cluster.put(8)
    cluster.until(lambda: len(first.parts.state_checker._log_comparison.values) == 4)

    hand_over(cluster, first, between)
    cluster.put(8)
    cluster.until(lambda: first.parts.state_checker._log_comparison.index > 8)
    between.member.transfer_leader(first.id, lambda refusal: None)
    while not first.parts.core.leads:  # before it has any answers
        for node in cluster:
            node.turn()
            node.sync()
    first.parts.state_checker.tick()
    cluster.tick(50)

    assert first.parts.state_checker.figures.mismatches == 0
    assert alarms(cluster) == [[]] * 4


def test_lagging_follower_is_not_quarantined(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(running_digest, "CHECKPOINT_ENTRIES", 2)
    monkeypatch.setattr(running_digest, "CHECKPOINTS_MAX", 4)
    cluster = MemberCluster(3, limits=OFTEN)
    cluster.elect()
    behind = cluster.followers()[0]
    behind.stalled = True
    cluster.put(40)
    cluster.tick(300)
    behind.stalled = False
    cluster.converge()
    cluster.tick(300)

    assert alarms(cluster) == [[], [], []]
    assert behind.parts.state_checker.figures.checks


def test_member_that_starts_has_its_verdict_within_a_tenth_of_a_second() -> None:
    """Answer and verdict must not wait for the next heartbeat."""
    cluster = MemberCluster(3, limits=RARELY)
    cluster.elect()
    cluster.put(5)
    cluster.converge()
    node = cluster.followers()[0]
    node.kill()
    node.start()

    cluster.until(node.parts.state_checker.may_serve, seconds=0.1)


def test_restart_with_a_large_state_takes_one_check(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A member that has not applied the check's entry yet must not request another check."""
    monkeypatch.setattr(memory, "chunks", partial(chunks, records_max=1))
    monkeypatch.setattr(state_check, "WAIT_BYTES_MAX", 0)
    monkeypatch.setattr(background, "STEPS_MAX", 1)
    monkeypatch.setattr(background, "URGENT_STEPS_MAX", 1)
    cluster = MemberCluster(3, limits=RARELY)
    leader = cluster.elect()
    cluster.put(200)  # two records each: four seconds
    cluster.converge()
    node = cluster.followers()[0]
    node.kill()
    node.start()
    cluster.tick(150)
    beats: list[Packet] = []

    def seen(letter: Packet) -> tuple[int, ...]:
        if (letter.to, letter.channel) == (node.id, Channel.CONTROL):
            beats.append(letter)
        return (0,)

    cluster.network.fate = seen
    cluster.tick(100)
    cluster.network.fate = None
    cluster.until(lambda: not node.parts.state_checker._wants_check)
    cluster.tick(100)

    assert leader.parts.state_checker.figures.checks == 1
    assert len(beats) < 80, "not at every tick any more"


def test_lagging_member_is_checked_after_it_has_caught_up() -> None:
    """Each check costs all members a pass over their state, and adds an entry to the log."""
    cluster = MemberCluster(3, limits=RARELY)
    leader = cluster.elect()
    cluster.put(5)
    cluster.converge()
    behind = cluster.followers()[0]
    behind.kill()
    cluster.put(20)
    cluster.network.fate = lambda letter: (
        () if (letter.to, letter.channel) == (behind.id, Channel.APPEND) else (0,)
    )
    behind.start()
    checks = leader.parts.state_checker.figures.checks
    cluster.tick(1_000)
    cluster.network.fate = None
    cluster.until(lambda: not behind.parts.state_checker._wants_check)

    assert leader.parts.state_checker.figures.checks - checks <= 2


# A record that changed below its member.


@pytest.mark.parametrize("table", [CURRENT, REVISION])
def test_changed_record_is_found_at_the_start_before_clients_are_served(table: bytes) -> None:
    cluster = MemberCluster(3, limits=RARELY)
    cluster.put(5)
    cluster.converge()
    node = cluster.followers()[0]
    restart_damaged(cluster, node, table)

    served: list[bool] = []

    def known() -> bool:
        served.append(node.parts.state_checker.may_serve() and not node.machine.corrupt)
        return node.machine.corrupt

    cluster.until(known, seconds=state_check.WAIT_SECONDS_MAX)
    assert not any(served)
    assert node.parts.state_checker.may_serve(), "it can say now that it is corrupt"
    cluster.until(quarantined(cluster, node.id), seconds=0.1)
    assert node.machine.range(rpc.RangeRequest(key=b"k0001")) == Corrupt()
    put = cluster.elect().put(b"after", b"1")
    cluster.converge()
    assert put.revision == cluster.elect().machine.revision
    assert all(each.value(b"after") == b"1" for each in cluster if each is not node)


def test_changed_record_of_a_member_that_runs_is_found_within_a_period() -> None:
    cluster = MemberCluster(3, limits=OFTEN)
    cluster.put(5)
    cluster.converge()
    node = cluster.followers()[1]
    damage(node)

    cluster.until(quarantined(cluster, node.id), seconds=3)


def test_changed_record_is_found_after_a_compaction(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = MemberCluster(3, limits=RARELY)
    cluster.put(20)
    cluster.converge()
    node = cluster.followers()[1]
    damage(node)
    cluster.elect().compact(10)

    cluster.until(quarantined(cluster, node.id), seconds=state_check.COMPACTED_SECONDS + 1)


def test_changed_record_in_a_snapshot_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = MemberCluster(3, limits=Limits(snapshot_count=10, log_entries_kept=5))
    cluster.put(5)
    cluster.converge()
    node = cluster.followers()[0]
    node.kill()
    cluster.put(40)
    cluster.tick(100)
    add = Installer.add

    def changing(self: Installer, records: Sequence[Operation]) -> int:
        return add(
            self,
            [(k, (v or b"")[:-1] + b"?" if k == CURRENT + b"k0003" else v) for k, v in records],
        )

    monkeypatch.setattr(Installer, "add", changing)
    node.start()
    cluster.until(lambda: node.journal.count("raft.snapshot_installed"))

    cluster.until(quarantined(cluster, node.id), seconds=3)


def test_corrupt_leader_hands_leadership_over_and_streams_no_snapshots() -> None:
    cluster = MemberCluster(3, limits=OFTEN)
    cluster.put(5)
    cluster.converge()
    leader = cluster.elect()
    damage(leader)

    cluster.until(quarantined(cluster, leader.id), seconds=3)
    cluster.until(lambda: cluster.elect() is not leader, seconds=3)
    assert leader.role is Role.FOLLOWER
    assert cluster.elect().put(b"after", b"1")
    cluster.converge()


# Different states without a majority.


def test_two_members_with_different_states_both_stop() -> None:
    """The alarm applies to the whole cluster, as in etcd when hashes differ without a majority."""
    cluster = MemberCluster(2, limits=RARELY)
    cluster.put(5)
    cluster.converge()
    restart_damaged(cluster, cluster.followers()[0])

    cluster.until(quarantined(cluster, 0), seconds=state_check.WAIT_SECONDS_MAX)
    for node in cluster:
        assert node.machine.range(rpc.RangeRequest(key=b"k0001")) == Corrupt()
        assert node.parts.state_checker.may_serve()
    put = cluster.elect().put(b"x", b"1")
    cluster.until(lambda: put.done)
    assert put.answer == Corrupt()


def test_third_member_decides_which_state_is_right() -> None:
    cluster = MemberCluster(3, limits=RARELY)
    cluster.put(5)
    cluster.converge()
    wrong, third = cluster.followers()
    third.kill()
    restart_damaged(cluster, wrong)
    cluster.until(quarantined(cluster, 0), seconds=state_check.WAIT_SECONDS_MAX)

    third.start()

    cluster.until(quarantined(cluster, wrong.id), seconds=state_check.WAIT_SECONDS_MAX)
    put = cluster.elect().put(b"x", b"1")
    cluster.until(lambda: put.done)
    assert isinstance(put.answer, Answer)


# What the alarm ends with.


def test_disarmed_alarm_comes_back_as_long_as_the_state_differs() -> None:
    cluster = MemberCluster(3, limits=OFTEN)
    cluster.put(5)
    cluster.converge()
    node = cluster.followers()[0]
    damage(node)
    cluster.until(quarantined(cluster, node.id), seconds=3)

    cluster.tick(200)
    disarm(cluster, node.id)

    cluster.tick(50)  # less than RAISE_SECONDS
    assert not node.parts.state_checker.corrupt
    assert node.journal.count("node.cleared") == 1
    assert node.journal.count("node.corrupt") == 1
    cluster.until(lambda: node.journal.count("node.corrupt") == 2, seconds=3)


def test_removal_of_a_member_clears_its_alarm() -> None:
    cluster = MemberCluster(3, limits=OFTEN, spares=1)
    cluster.put(5)
    for member in (1, 2, 3):
        publish(cluster, member)
    cluster.tick(100)
    node = cluster.followers()[0]
    restart_damaged(cluster, node)
    cluster.until(quarantined(cluster, node.id), seconds=3)
    node.kill()
    change(cluster, RequestKind.MEMBER_REMOVE, node.id)
    change(cluster, RequestKind.MEMBER_ADD, 4)
    cluster[4].start()
    cluster.until(lambda: cluster[4].value(b"k0001") == b"v" * 10)

    cluster.until(lambda: checked(cluster))
    assert alarms(cluster) == [[], [], []]


# No false alarm.


def test_members_of_an_older_format_are_compared_from_the_next_check_on() -> None:
    """Without a stored digest each begins at its own position, which says nothing about states."""
    cluster = MemberCluster(3, limits=RARELY)
    cluster.put(5)
    for node in cluster:
        node.kill()
        position, _ = record.decode_applied(node.engine.get(record.APPLIED) or b"")
        node.engine.write([(record.APPLIED, record.encode_applied(position, b""))])
    for node in cluster:
        node.start()
    cluster.until(lambda: checked(cluster))
    cluster.put(5)
    cluster.converge()

    assert len({node.parts.running_digest.current for node in cluster}) == 1
    assert alarms(cluster) == [[], [], []]


def test_restarted_cluster_is_checked_before_it_serves() -> None:
    cluster = MemberCluster(3, limits=RARELY)
    stop_with_data(cluster)
    for node in cluster:
        node.start()
        assert not node.parts.state_checker.may_serve()

    cluster.until(lambda: checked(cluster), seconds=3)
    assert all(node.parts.state_checker.may_serve() for node in cluster)
    assert alarms(cluster) == [[], [], []]


def test_restarted_cluster_has_its_verdict_a_few_ticks_after_the_election() -> None:
    cluster = MemberCluster(3, limits=RARELY, ticks=Ticks())
    stop_with_data(cluster)
    for node in cluster:
        node.start()
    cluster.elect()

    cluster.until(lambda: checked(cluster), seconds=0.06)


def test_member_with_a_large_state_serves_while_it_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(state_check, "WAIT_BYTES_MAX", 0)
    cluster = MemberCluster(3, limits=RARELY)
    cluster.put(5)
    cluster.converge()
    node = cluster.followers()[0]
    restart_damaged(cluster, node)

    assert node.parts.state_checker.may_serve()
    cluster.until(quarantined(cluster, node.id))


def test_new_cluster_and_single_member_never_wait() -> None:
    cluster = MemberCluster(1, limits=OFTEN)
    assert cluster[1].parts.state_checker.may_serve()
    cluster.put(3)
    cluster[1].kill()
    cluster[1].start()
    cluster.until(cluster[1].parts.state_checker.may_serve, seconds=2)

    cluster.tick(500)
    assert not cluster[1].parts.state_checker._wants_check
    assert not cluster[1].parts.state_checker.figures.checks


@pytest.mark.parametrize(
    ("others_up", "timeout"),
    [(0, state_check.WAIT_ALONE_SECONDS), (1, state_check.WAIT_SECONDS_MAX)],
)
def test_member_without_a_quorum_serves_in_the_end(others_up: int, timeout: float) -> None:
    """Its clients can only make serializable reads, so waiting longer has no use."""
    cluster = MemberCluster(5, limits=RARELY)
    cluster.put(5)
    cluster.converge()
    for node in cluster:
        node.kill()
    for node in list(cluster)[: 1 + others_up]:
        node.start()
    held = cluster[1].parts.state_checker

    cluster.tick(round(timeout * 100) - 10)
    assert not held.may_serve()
    cluster.tick(20)
    assert held.may_serve()


def test_check_for_a_waiting_member_is_hurried_by_an_idle_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(background, "STEPS_MAX", 0)  # no other would ever end
    cluster = MemberCluster(3, limits=RARELY)
    cluster.put(20)
    cluster.converge()
    node = cluster.followers()[0]
    node.kill()
    node.start()

    cluster.until(lambda: checked(cluster))


def test_big_state_is_read_in_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background, "URGENT_STEPS_MAX", 2)
    cluster = MemberCluster(3, limits=RARELY)
    leader = cluster.elect()
    puts = [leader.put(b"k%05d" % number, b"v") for number in range(3_000)]
    cluster.until(lambda: all(put.done for put in puts))
    cluster.converge()
    node = cluster.followers()[0]
    node.kill()
    node.start()
    slices = 0
    while node.parts.state_checker._wants_check:
        cluster.tick()
        slices += node.parts.state_checker._state_hash is not None
        assert slices < 1_000

    assert slices >= 2
    assert node.parts.state_checker.figures.records == 6_000


def test_quiet_cluster_is_checked_once_per_period_and_not_more_often() -> None:
    cluster = MemberCluster(3, limits=OFTEN)
    cluster.put(3)
    cluster.converge()
    before = cluster[1].applied
    cluster.tick(600)

    assert [node.parts.state_checker.figures.checks for node in cluster] == [5, 5, 5]
    assert cluster[1].applied - before == 5
