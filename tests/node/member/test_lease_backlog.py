"""Leases keep their time while committed entries wait in the apply queue."""

from __future__ import annotations

from random import Random

import pytest

from conclave.node.config import Limits
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.proto import rpc
from conclave.store.config import StoreConfig
from tests.simulator.wire import KEEP_ALIVE, Wire
from tests.support.member_cluster import MemberCluster, Node

LEASE, TTL = 7, 2
REVOKE = rpc.LeaseRevokeRequest(ID=LEASE).SerializeToString()


def with_backlog(members: int = 3, ttl: int = TTL, **settings) -> tuple[MemberCluster, Node]:
    """A cluster with one lease, whose leader applies nothing more."""
    cluster = MemberCluster(members, **settings)
    leader = cluster.elect()
    leader.grant(LEASE, ttl)
    cluster.converge()
    leader.hold_applying()
    leader.put(b"k", b"v")
    cluster.until(lambda: leader.loop.apply_lag)
    return cluster, leader


def renew_for(cluster: MemberCluster, node: Node, seconds: int) -> list[object]:
    """Renew twice a second. Returns the responses that arrived without time passing."""
    responses = []
    for _ in range(2 * seconds):
        renewal = node.keep_alive(LEASE)
        cluster.settle()
        responses += renewal.answers
        cluster.tick(50)
    return responses


def catch_up(cluster: MemberCluster, leader: Node) -> None:
    leader.resume_applying()
    cluster.converge()


@pytest.mark.parametrize(
    ("members", "at_leader"), [(1, True), (3, True), (3, False), (5, True), (5, False)]
)
def test_renewal_does_not_wait_for_the_apply_queue(members, at_leader):
    cluster, leader = with_backlog(members)

    responses = renew_for(cluster, leader if at_leader else cluster.followers()[0], seconds=5)
    catch_up(cluster, leader)

    assert responses == [TTL] * 10
    assert leader.machine.leases()


def test_renewal_does_not_wait_for_room_among_the_readers():
    cluster, leader = with_backlog(limits=Limits(pending_reads_max=3))
    reads = [leader.read() for _ in range(3)]

    responses = renew_for(cluster, leader, seconds=1)

    assert responses == [TTL] * 2
    assert not any(read.done for read in reads)


def test_renewal_does_not_wait_for_room_in_the_disks_queue():
    cluster, leader = with_backlog(store_config=StoreConfig(queue_batches_max=1))
    leader.stalled = True
    leader.put(b"k", b"v")
    cluster.until(lambda: not leader.parts.disk.has_room())

    renewal = leader.keep_alive(LEASE)
    cluster.settle()

    assert renewal.answer == TTL


def test_lease_without_renewals_is_revoked_on_time():
    """The followers apply the revocation, although the leader still waits."""
    cluster, leader = with_backlog()
    follower, began = cluster.followers()[0], cluster.now

    cluster.until(lambda: not follower.machine.leases())

    assert TTL - 0.1 <= cluster.now - began <= TTL + 0.3
    assert leader.machine.leases()


def test_renewal_after_an_acknowledged_revocation_finds_no_lease():
    cluster, leader = with_backlog()
    revocation = cluster.followers()[0].propose(RequestKind.LEASE_REVOKE, REVOKE)
    cluster.until(lambda: revocation.done)

    renewal = leader.keep_alive(LEASE)
    cluster.tick(20)
    early = list(renewal.answers)
    catch_up(cluster, leader)
    cluster.until(lambda: renewal.done)

    assert isinstance(revocation.answer, Answer)
    assert (early, renewal.answer) == ([], 0)


def test_renewal_after_an_acknowledged_grant_finds_the_lease():
    cluster, leader = with_backlog()
    grant = cluster.followers()[0].grant(8, 30)
    cluster.until(lambda: grant.done)

    renewal = leader.keep_alive(8)
    cluster.tick(20)
    catch_up(cluster, leader)
    cluster.until(lambda: renewal.done)

    assert renewal.answer == 30


def test_expiry_does_not_revoke_the_next_lease_with_the_same_id():
    cluster, leader = with_backlog()
    follower = cluster.followers()[0]
    cluster.until(lambda: not follower.machine.leases())
    follower.grant(LEASE, 600)

    cluster.tick(700)
    catch_up(cluster, leader)

    assert [lease.ttl for lease in leader.machine.leases()] == [600]


def test_checkpoint_does_not_shorten_the_next_lease_with_the_same_id():
    cluster, leader = with_backlog(ttl=10, limits=Limits(lease_checkpoint_interval_ms=2_000))
    leader.propose(RequestKind.LEASE_REVOKE, REVOKE)
    leader.grant(LEASE, 600)

    cluster.tick(300)
    catch_up(cluster, leader)

    assert [(lease.ttl, lease.remaining) for lease in leader.machine.leases()] == [(600, 0)]


def test_renewal_of_a_checkpointed_lease_waits_only_for_the_commit_of_the_removal():
    cluster, leader = with_backlog(ttl=10, limits=Limits(lease_checkpoint_interval_ms=2_000))
    follower = cluster.followers()[0]
    cluster.until(lambda: follower.machine.leases()[0].remaining)

    renewal = leader.keep_alive(LEASE)
    cluster.until(lambda: renewal.done, seconds=1)

    assert renewal.answer == 10
    assert follower.machine.leases()[0].remaining == 0


def test_repeated_pauses_of_the_host_do_not_stop_the_clock():
    cluster = MemberCluster(1)
    leader = cluster.elect()
    leader.grant(LEASE, TTL)
    cluster.converge()

    for _ in range(TTL + 2):
        cluster.now += 1
        cluster.tick()

    assert leader.machine.leases() == []


def renewal_stream(node: Node, *leases: int) -> tuple[Wire, list[tuple[int, int]]]:
    """Send renewals on one stream. Returns the wire and its (ID, TTL) responses."""
    wire, responses = Wire(node, Random(1)), []

    def received(message: bytes | None, error: str) -> None:
        if message is not None:
            response = rpc.LeaseKeepAliveResponse.FromString(message)
            responses.append((response.ID, response.TTL))

    stream = wire.open(KEEP_ALIVE, received)
    for lease in leases:
        wire.send(stream, rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString())
    return wire, responses


def test_responses_of_a_stream_keep_the_order_of_its_requests():
    cluster = MemberCluster()
    leader = cluster.elect()
    leader.grant(LEASE, TTL)
    cluster.converge()

    wire, responses = renewal_stream(leader, LEASE, 8, LEASE)
    cluster.until(lambda: wire.flush() or len(responses) == 3)

    assert responses == [(LEASE, TTL), (8, 0), (LEASE, TTL)]


def test_unknown_lease_does_not_hold_up_the_other_renewals_of_its_stream():
    cluster, leader = with_backlog()

    wire, responses = renewal_stream(leader, 8, LEASE)
    cluster.until(lambda: wire.flush() or responses, seconds=1)

    assert responses == [(LEASE, TTL)]


def test_timeout_of_one_renewal_does_not_end_a_stream_on_which_others_succeed():
    """With users, a new stream of Go's client waits for the apply queue."""
    cluster, leader = with_backlog(ttl=60, limits=Limits(request_timeout_ms=1_000))
    wire, responses = renewal_stream(leader, 8, LEASE)

    for _ in range(20):
        cluster.tick(10)
        wire.flush()
    catch_up(cluster, leader)
    cluster.until(lambda: wire.flush() or len(responses) == 2, seconds=1)

    assert responses == [(LEASE, 60), (8, 0)]
