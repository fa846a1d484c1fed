"""Disks whose syncs take longer than an election timeout, and two invariants under them.

    17   while every quorum needs a slow disk, writes succeed and no term begins
    18   a leader whose disk alone has stalled is replaced, even if the other disks are slow

Other faults may cause elections, so the liveness phase checks both, in some of the runs.
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from conclave.node.raft.quorum import majority
from conclave.node.raft.ready import Role
from tests.simulator.disks import disk_of, hurry_up, resume_disk
from tests.simulator.observer import fail
from tests.support.member_cluster import Node

if TYPE_CHECKING:
    from tests.simulator.world import World

FRACTION = 0.25
"""Fraction of all runs."""
SLOW_TIMEOUTS = 20
REPLACED_TIMEOUTS = 150
"""The leader waits ten times as long as its followers, which may need two syncs for an entry."""


def has_slow_disks(seed: int) -> bool:
    """Whether a seed is such a run."""
    return Random(f"slow disks/{seed}").random() < FRACTION


def check_leadership(world: World, leader: Node) -> None:
    """Check both invariants on members without faults."""
    voters = leader.parts.conf.voters
    followers = [n for n in world.nodes if n.runs and n.id in voters and n is not leader]
    world.rng.shuffle(followers)
    fast = world.rng.randrange(majority(len(voters)))
    seconds = leader.loop.timers.election_seconds * world.rng.uniform(1.2, 3)
    world.trace.say(0, "slows the disks", ms=round(seconds * 1_000), fast=fast)
    for node in (leader, *followers[fast:]):
        disk_of(node).latency = (0.7 * seconds, seconds)
    _check_leader_stays(world, leader, [leader, *followers])
    if len(followers) >= majority(len(voters)):
        _check_leader_is_replaced(world, leader, followers)
    for node in world.nodes:
        hurry_up(disk_of(node))


def _check_leader_stays(world: World, leader: Node, members: list[Node]) -> None:
    term, applied, timeout = leader.loop.term, leader.applied, world.plan.ticks.election
    leader.put(b"calm", b"slow")
    for _ in range(SLOW_TIMEOUTS * timeout):
        if world.rng.random() < 1 / timeout:
            world.rng.choice(members).put(b"calm", b"slow")
        world.let_pass()
        if leader.role is not Role.LEADER or any(node.loop.term != term for node in members):
            fail("slow disks cause an election", leader=leader.id, term=term)
    if leader.applied == applied:
        fail("slow disks commit nothing", leader=leader.id)


def _check_leader_is_replaced(world: World, leader: Node, followers: list[Node]) -> None:
    world.trace.say(leader.id, "stalls its disk")
    disk_of(leader).stalled = True
    leader.put(b"calm", b"stalled")
    for _ in range(REPLACED_TIMEOUTS * world.plan.ticks.election):
        world.let_pass()
        if any(node.role is Role.LEADER for node in followers):
            resume_disk(disk_of(leader))
            return
    fail("a leader with a stalled disk is not replaced", leader=leader.id)
