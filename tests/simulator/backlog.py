"""A long apply queue: a fault for the safety phase, and two invariants of leases under it.

    15   the lease clock never stops: a lease without renewals is revoked after its TTL
    16   a renewal does not wait for the apply queue, unless its lease is unknown or being revoked

Other faults may delay both, so the liveness phase checks them. It grants two leases, and holds back
the apply queue of every member for longer than their TTL. Clients renew one of the leases.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import TYPE_CHECKING

from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind, unpack
from conclave.node.member.housekeeping import revocation
from conclave.node.proto import rpc
from conclave.node.requests.lease_requests import RETRY_SECONDS
from tests.simulator.actions import for_a_while
from tests.simulator.observer import fail
from tests.simulator.plan import Plan
from tests.support.member_cluster import Node

if TYPE_CHECKING:
    from tests.simulator.world import World

BACKLOG = "backlog"
"""The name of the action, and of its family for `--family`."""
SHARE = 0.15
"""Share of all runs."""
WEIGHTS = {BACKLOG: 1.0, "lease": 6.0}
RENEWED, ABANDONED = -2, -3
"""Lease IDs that no client of the safety phase uses."""
TTL_SECONDS = 3
LATE_SECONDS = 0.3
"""Some rounds of housekeeping."""


def has_backlog(seed: int) -> bool:
    """Whether a seed is such a run."""
    return Random(f"apply/{seed}").random() < SHARE


def with_backlog(plan: Plan) -> Plan:
    """Add the fault to a plan."""
    return replace(plan, weights={**plan.weights, **WEIGHTS})


def backlog(world: World, node: Node) -> None:
    """Hold back the apply queue of a member for a while, in half of the cases the leader's."""
    if world.rng.random() < 0.5:
        node = world.cluster.leader or node
    if node.runs:
        life = node.life
        node.hold_applying()

        def resume() -> None:
            if node.life is life:
                node.resume_applying()

        for_a_while(world, node, "applies nothing", resume)


def check_leases(world: World, leader: Node, members: list[Node]) -> None:
    """Check both invariants on members without faults."""
    for lease in (RENEWED, ABANDONED):
        _grant(world, leader, lease)
    world.trace.say(0, "applies nothing")
    expired = world.now + TTL_SECONDS + LATE_SECONDS
    for node in members:
        node.hold_applying()
    leader.put(b"calm", b"backlog")
    while world.now < expired:
        _renew(world, leader, world.rng.choice(members))
        world.let_pass(2)
    revoked = _revoked_in_log(leader)
    if ABANDONED not in revoked:
        fail("the lease clock stands still", leader=leader.id)
    if RENEWED in revoked:
        fail("a renewed lease expires", leader=leader.id)
    for node in members:
        node.resume_applying()
    leader.propose(RequestKind.LEASE_REVOKE, revocation(RENEWED))


def _grant(world: World, leader: Node, lease: int) -> None:
    grant = leader.grant(lease, TTL_SECONDS)
    world.settle()
    while not grant.done:  # it times out at the latest
        world.let_pass()
    if not isinstance(grant.answer, Answer):
        fail("a grant is refused", leader=leader.id, refusal=grant.answer)


def _renew(world: World, leader: Node, node: Node) -> None:
    """Only the removal of a checkpoint may take time: the member asks again for it."""
    checkpoints = world.plan.limits.lease_checkpoint_interval_ms < TTL_SECONDS * 1_000
    deadline = world.now + (2 * RETRY_SECONDS + LATE_SECONDS if checkpoints else LATE_SECONDS)
    renewal = node.keep_alive(RENEWED)
    world.settle()
    while not renewal.done and world.now < deadline:
        world.let_pass()
    if renewal.answers != [TTL_SECONDS]:
        fail("a renewal waits for the apply queue", member=node.id, leader=leader.id)


def _revoked_in_log(leader: Node) -> set[int]:
    entries = leader.parts.core.entries_after(leader.applied)
    requests = [unpack(entry.data) for entry in entries if entry.data]
    return {
        rpc.LeaseRevokeRequest.FromString(request.request).ID
        for request in requests
        if request.kind == RequestKind.LEASE_REVOKE
    }
