"""Checkpoints of leases: when they are written, and how renewals remove them.

A checkpoint records a lease's remaining time in the log, for the next leader. The tuples are:

    checkpoints() returns   (lease ID, seconds left); 0 seconds = remove the checkpoint
    promote() takes         (lease ID, granted TTL, seconds of its checkpoint or 0)
    remaining() returns     (seconds left, granted TTL)

`renew` returns the TTL, or None while the client must wait for its answer (`unsaid` in the tests).
"""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.node.config import Limits
from conclave.node.lease.expiry import LeaseExpiry
from tests.support.member_cluster import Call, MemberCluster, Node

EVERY = 300.0
"""Seconds between two checkpoints of a lease."""
ALL = 1_000
"""A batch size that no test reaches."""


def leading(every: float = EVERY, extra: float = 0.0) -> LeaseExpiry:
    expiry = LeaseExpiry(extra, every)
    expiry.promote([], 0.0)
    return expiry


def commit(expiry: LeaseExpiry, found: list[tuple[int, int]], now: float) -> None:
    """Append the checkpoints to the log, and commit them."""
    expiry.logged(found, 1)
    expiry.committed(1, now)


@pytest.mark.parametrize(
    ("ttl", "expected"),
    [
        (10, []),
        (300, []),
        (301, [(300, 1)]),
        (1_000, [(300, 700), (600, 400), (900, 100)]),  # (time, seconds left)
    ],
)
def test_checkpoints_are_written_while_enough_time_is_left(
    ttl: int, expected: list[tuple[int, int]]
) -> None:
    expiry = leading()
    expiry.granted(1, ttl, 0.0)
    found = []

    for now in range(0, ttl, 10):
        for lease, left in expiry.checkpoints(float(now), ALL):
            found.append((now, left))
            commit(expiry, [(lease, left)], float(now))

    assert found == expected


def test_checkpoints_can_be_turned_off() -> None:
    expiry = leading(every=0.0)
    expiry.granted(1, 10_000, 0.0)

    assert [expiry.checkpoints(at * 100.0, ALL) for at in range(90)] == [[]] * 90


def test_checkpoints_are_limited_per_batch() -> None:
    expiry = leading()
    for lease in range(1, 26):
        expiry.granted(lease, 900, 0.0)

    batches = [expiry.checkpoints(EVERY, 10) for _ in range(4)]

    assert [len(batch) for batch in batches] == [10, 10, 5, 0]
    assert {left for batch in batches for _, left in batch} == {600}


def test_renewed_lease_has_no_checkpoint() -> None:
    expiry = leading()
    expiry.granted(1, 900, 0.0)

    for now in range(0, 3_000, 100):
        assert expiry.renew(1, float(now)) == 900
        assert expiry.checkpoints(float(now), ALL) == []


def test_revoked_lease_has_no_checkpoint() -> None:
    expiry = leading()
    expiry.granted(1, 900, 0.0)
    expiry.revoked(1)

    assert expiry.checkpoints(EVERY, ALL) == []


def test_lease_granted_again_starts_a_new_interval() -> None:
    expiry = leading()
    expiry.granted(1, 900, 0.0)
    expiry.revoked(1)
    expiry.granted(1, 900, 100.0)

    assert expiry.checkpoints(EVERY, ALL) == []
    assert expiry.checkpoints(EVERY + 100, ALL) == [(1, 600)]


def test_renew_waits_until_the_checkpoint_is_removed() -> None:
    expiry = leading()
    expiry.granted(1, 900, 0.0)
    commit(expiry, expiry.checkpoints(300.0, ALL), 300.0)

    unsaid = expiry.renew(1, 350.0)
    removal = expiry.checkpoints(350.0, ALL)
    still = expiry.renew(1, 350.5)
    commit(expiry, removal, 351.0)

    assert (unsaid, removal, still) == (None, [(1, 0)], None)
    assert expiry.remaining(1, 351.0) == (899, 900)
    assert expiry.renew(1, 352.0) == 900
    assert expiry.checkpoints(352.0, ALL) == []


def test_renew_waits_for_a_proposed_checkpoint_too() -> None:
    """The checkpoint may be applied after the renewal. The next leader would then give the lease
    less time than promised."""
    expiry = leading()
    expiry.granted(1, 900, 0.0)
    noted = expiry.checkpoints(300.0, ALL)

    unsaid = expiry.renew(1, 300.1)
    removal = expiry.checkpoints(300.2, ALL)
    commit(expiry, noted, 300.3)
    commit(expiry, removal, 300.4)

    assert (unsaid, removal) == (None, [(1, 0)])
    assert expiry.renew(1, 300.5) == 900


def test_removal_is_proposed_until_it_is_in_the_log() -> None:
    expiry = leading()
    expiry.granted(1, 900, 0.0)
    commit(expiry, expiry.checkpoints(300.0, ALL), 300.0)
    expiry.renew(1, 310.0)
    first = expiry.checkpoints(310.0, ALL)

    again = expiry.checkpoints(310.1, ALL)
    expiry.logged(again, 5)
    expiry.committed(4, 310.2)

    assert (first, again, expiry.checkpoints(320.0, ALL)) == ([(1, 0)], [(1, 0)], [])
    assert expiry.renew(1, 320.0) is None


def test_promote_starts_from_the_checkpoint() -> None:
    expiry = LeaseExpiry(1.5, EVERY)

    expiry.promote([(1, 900, 0), (2, 900, 20)], 100.0)

    assert expiry.remaining(1, 100.0) == (901, 900)
    assert expiry.remaining(2, 100.0) == (21, 900)
    assert expiry.due(121.5, 10) == [2]


def test_promote_knows_the_checkpoints_of_the_last_leader() -> None:
    expiry = LeaseExpiry(0.0, 0.0)  # also one that makes none itself
    expiry.promote([(1, 900, 20)], 0.0)

    unsaid = expiry.renew(1, 5.0)
    removal = expiry.checkpoints(5.0, ALL)
    commit(expiry, removal, 6.0)

    assert (unsaid, removal) == (None, [(1, 0)])
    assert expiry.remaining(1, 6.0) == (899, 900)


def test_lease_does_not_expire_while_its_renewal_waits_for_the_removal() -> None:
    expiry = leading()
    expiry.granted(1, 900, 0.0)
    commit(expiry, expiry.checkpoints(300.0, ALL), 300.0)
    expiry.renew(1, 899.9)
    removal = expiry.checkpoints(899.9, ALL)
    due = expiry.due(900.0, 10)

    commit(expiry, removal, 900.1)

    assert (removal, due) == ([(1, 0)], [])
    assert expiry.renew(1, 900.2) == 900


TTL = 20
steps = st.lists(
    st.tuples(
        st.sampled_from(["renew", "renew", "keep", "keep", "apply", "apply", "crash", "wait"]),
        st.integers(1, 3),
        st.floats(0.1, 8.0),
    ),
    max_size=120,
)


@settings(deadline=None, max_examples=500)
@given(steps)
def test_leases_never_end_before_the_promised_time(
    todo: list[tuple[str, int, float]],
) -> None:
    """Proposals in flight at a leader change are applied as a prefix, and the rest is lost."""
    now = 0.0
    promised = dict.fromkeys((1, 2, 3), float(TTL))
    state = dict.fromkeys(promised, 0)
    log: list[tuple[int, int | None]] = []  # proposals: (lease, seconds left); None = revoke
    expiry = LeaseExpiry(0.5, 3.0)
    expiry.promote([(lease, TTL, 0) for lease in state], now)

    taken = 0

    def take(count: int) -> None:
        nonlocal taken
        for lease, left in log[:count]:
            if left is None:
                assert now >= promised[lease]
                state.pop(lease, None)
                expiry.revoked(lease)
            elif lease in state:
                state[lease] = left
        taken += len(log[:count])
        del log[:count]
        expiry.committed(taken, now)

    for step, number, seconds in todo:
        match step:
            case "wait":
                now += seconds
            case "renew":
                told = expiry.renew(number, now)
                if told:
                    promised[number] = now + told
            case "keep":  # the leader's periodic work: propose revocations and checkpoints
                log += [(lease, None) for lease in expiry.due(now, 10)]
                log += (found := expiry.checkpoints(now, 2))
                expiry.logged(found, taken + len(log))
            case "apply":  # the oldest proposals are applied
                take(number)
            case _:  # "crash": some proposals are applied, then a new leader begins
                take(number - 1)
                log.clear()
                expiry.promote([(lease, TTL, left) for lease, left in state.items()], now)


# Over whole members.

NOTED = Limits(lease_checkpoint_interval_ms=2_000)
"""Limits with a checkpoint every 2 s."""


def granted(node: Node, ttl: int) -> float:
    """Lease 7, and when it was granted."""
    call = node.grant(7, ttl)
    node._cluster.until(lambda: call.done)
    return node._cluster.now


def left_at(node: Node) -> int:
    """The checkpoint of lease 7 on this member."""
    return sum(lease.remaining for lease in node.machine.leases())


def lifetime(limits: Limits, ttl: int, lead_seconds: float) -> float:
    """How long a lease lives without renewals, while leaders change."""
    cluster = MemberCluster(limits=limits)
    began = granted(cluster.elect(), ttl)
    for _ in range(20):
        leader = cluster.elect()
        cluster.tick(round(lead_seconds * 100))
        if not leader.machine.leases():
            return cluster.now - began
        leader.kill()
        cluster.elect()
        leader.start()
    raise AssertionError("it lives for ever")


def test_lease_under_many_leaders_ends_when_it_should() -> None:
    assert 20.0 <= lifetime(NOTED, 20, 5.0) <= 45.0


@pytest.mark.slow
def test_lease_without_checkpoints_never_expires() -> None:
    with pytest.raises(AssertionError, match="for ever"):
        lifetime(Limits(lease_checkpoint_interval_ms=0), 8, 5.0)


def test_keep_alive_of_a_checkpointed_lease_waits_for_the_removal_and_outlives_the_leader() -> None:
    cluster = MemberCluster(limits=NOTED)
    leader = cluster.elect()
    granted(leader, 20)
    cluster.until(lambda: all(left_at(node) for node in cluster))
    noted = [left_at(node) for node in cluster]
    follower = cluster.followers()[0]

    renewed: Call[object] = Call()
    follower.member.keep_alive(7, renewed)
    cluster.until(lambda: renewed.done)
    at = cluster.now
    left = left_at(leader)
    leader.kill()
    second = cluster.elect()
    cluster.until(lambda: not second.machine.leases(), seconds=60.0)

    assert noted == [18] * 3
    assert (renewed.answer, left) == (20, 0)
    assert cluster.now - at >= 20.0


def test_checkpoint_survives_a_restart() -> None:
    cluster = MemberCluster(limits=NOTED)
    leader = cluster.elect()
    granted(leader, 1_000)
    cluster.until(lambda: all(left_at(node) for node in cluster))
    cluster.tick(50)
    noted = leader.machine.leases()
    for node in cluster:
        node.kill()
    for node in cluster:
        node.start()

    assert [node.machine.leases() for node in cluster] == [noted] * 3
