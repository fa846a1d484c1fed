"""Rare combinations of events, in runs with few other faults.

    leave_behind   a follower crashes with unacknowledged entries on its disk and returns after
                   their compaction: the snapshot that it receives contains nothing new
    lose_receipt   a follower installs a snapshot, crashes before it can acknowledge it, and gets it
                   again
    overtake       a follower gets its clients' requests back inside a snapshot, and the leader
                   changes while they still wait
    outsleep       a candidate is paused during its election and the next leader's term
    appoint        a learner is asked to lead before it has applied its promotion
    usurp          a member returns to a cluster whose leader it has never heard of
    rot            a record is damaged while the process runs

Each action prepares its situation at once: only the members involved get turns, and no client can
interfere. The run then continues normally. Its limits suit these actions, and other faults are
rare.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import permutations
from random import Random
from typing import TYPE_CHECKING

from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.proto import rpc
from conclave.node.raft.progress import ProgressState
from conclave.node.raft.ready import Role
from conclave.node.raft.replication import DEFERRAL_TICKS
from conclave.node.storage import snapshots
from conclave.store.config import StoreConfig
from tests.simulator.churn import ask
from tests.simulator.clients import CLIENT_ACTIONS
from tests.simulator.coup import hand_over, hurry, successors_of
from tests.simulator.disks import disk_of, may_damage
from tests.simulator.network import CALM
from tests.simulator.plan import PACE, REQUESTS, Plan
from tests.simulator.situations import cut_for, cut_off, fill, once, rush
from tests.support.member_cluster import Node, Outcome

if TYPE_CHECKING:
    from tests.simulator.world import World

Action = Callable[["World", Node], None]
LOOK_SECONDS = 0.1
LOOKS = 100
"""How often an action checks whether its condition is reached."""
ROUNDS = 6
"""Rounds of turns and writes, enough to commit an entry and apply it on all members involved."""


def leave_behind(world: World, node: Node) -> None:
    """See the module's docstring."""
    hurry(world, world.nodes, ROUNDS)
    leader, limits = world.cluster.leader, world.plan.limits
    followers = _followers(world, leader)
    if leader is None or len(followers) < 2 or not _all_open(world):
        return
    for _ in range(limits.snapshot_count + limits.log_entries_held_max + 1):
        fill(leader, 1)
    world.turn(leader)
    sent = leader.parts.core.status().progress  # an append may be deferred
    followers = [each for each in followers if each.id in sent]  # another one was just removed
    if len(followers) < 2:
        return
    node = max(followers, key=lambda each: sent[each.id].next)
    others = [each for each in world.nodes if each.runs and each not in (leader, node)]
    world.trace.say(node.id, "is left behind")
    world.turn(node)
    world.sync(node)
    world.crash(node, why="before its word is out", returns=False)
    leader.parts.core.tick(DEFERRAL_TICKS)  # sends deferred appends
    hurry(world, [leader, *others], ROUNDS)
    absence = 0.4 * world.plan.timeout_ms / 1_000
    for each in others:  # nothing more is committed before it is back
        _freeze(world, each, absence * 1.5)
    world.later(absence, lambda: world.start(node))


def lose_receipt(world: World, node: Node) -> None:
    """See the module's docstring."""
    leader, limits = world.cluster.leader, world.plan.limits
    followers = _followers(world, leader)
    if leader is None or not followers:
        return
    node = world.rng.choice(followers)
    world.trace.say(node.id, "is to lose a receipt")
    cut_off(world, node.id, 3.0)
    rush(world, leader, limits.snapshot_count + limits.log_entries_held_max)
    once(node.process.parts.snapshots, "_begin", lambda: _lose_receipt(world, node))


def _lose_receipt(world: World, node: Node) -> None:
    """Let a member install a snapshot without a way to acknowledge it."""
    if world.quiet:
        return
    life, before = node.life, node.applied
    ways = [(node.id, each.id) for each in world.nodes if each is not node]
    world.network.cut_more(ways)

    def look(left: int) -> None:
        if left and node.life is life and node.applied <= before:
            world.later(LOOK_SECONDS, lambda: look(left - 1))
            return
        if node.life is life:
            world.crash(node, why="before its receipt is out", returns=False)
            world.start(node)
        world.later(snapshots.RETRY_SECONDS * 1.2, lambda: world.network.join_ways(ways))

    look(LOOKS)


def overtake(world: World, node: Node) -> None:
    """See the module's docstring."""
    hurry(world, world.nodes, ROUNDS)
    leader, limits = world.cluster.leader, world.plan.limits
    followers = _followers(world, leader)
    if leader is None or len(followers) < 2 or not _all_open(world):
        return
    node, successor = world.rng.sample(followers, 2)
    world.trace.say(node.id, "is overtaken")
    cut_for(world, [(leader.id, node.id)], 0.8)
    for _ in range(3):
        CLIENT_ACTIONS["put"](world, node)
    hurry(world, world.nodes, ROUNDS)
    for _ in range(limits.snapshot_count + limits.log_entries_held_max + 1):
        fill(leader, 1)
    hurry(world, world.nodes, ROUNDS)

    def change_leader() -> None:
        if world.cluster.leader is leader:
            hand_over(leader, successor.id)

    world.later(2.5 * world.plan.timeout_ms / 1_000, change_leader)


def outsleep(world: World, node: Node) -> None:
    """See the module's docstring."""
    hurry(world, world.nodes, ROUNDS)
    leader = world.cluster.leader
    successors = successors_of(leader) if leader is not None else []
    if leader is None or not successors or len(leader.parts.conf.voters) < 3:
        return
    successor = world.cluster[world.rng.choice(successors)]
    hand_over(leader, successor.id)
    world.turn(leader)
    # Then its own vote is on disk, and the requests are sent.
    for act in (world.turn, world.sync, world.turn):
        act(successor)
    if not successor.runs or successor.parts.core.status().role is not Role.CANDIDATE:
        return
    seconds = world.rng.uniform(3.0, 6.0) * world.plan.timeout_ms / 1_000
    world.trace.say(successor.id, "outsleeps its votes", seconds=seconds)
    life, successor.paused = successor.life, True

    def wake() -> None:
        if successor.life is life:
            successor.paused = False

    world.later(seconds, wake)
    hurry(world, [each for each in world.nodes if each is not successor], ROUNDS)


def appoint(world: World, node: Node) -> None:
    """See the module's docstring."""
    leader = world.cluster.leader
    learners = [each for each in _followers(world, leader) if each.parts.is_learner]
    if leader is None or not learners:
        return
    learner = world.rng.choice(learners)

    def promoted(outcome: Outcome) -> None:
        if isinstance(outcome, Answer) and leader.runs:
            leader.parts.core.transfer_leader(learner.id)

    world.trace.say(leader.id, "appoints", to=learner.id)
    request = rpc.Member(ID=learner.id)
    leader.member.change_members(RequestKind.MEMBER_PROMOTE, request, promoted)
    world.turn(leader)
    hurry(world, [learner], ROUNDS)  # it has the promotion and has acknowledged it
    learner.frozen = learner.runs
    others = [each for each in world.nodes if each not in (leader, learner)]
    hurry(world, [leader, *others], ROUNDS)
    learner.frozen = False


def usurp(world: World, node: Node) -> None:
    """See the module's docstring."""
    leader = world.cluster.leader
    fresh = [each for each in world.nodes if not each.up and each.id not in world.joined]
    if leader is None or node is leader or not fresh or not node.runs:
        return
    if node.id not in leader.parts.conf.voters or len(leader.parts.conf.voters) < 3:
        return
    usurper = world.rng.choice(fresh)
    world.trace.say(usurper.id, "is to usurp", behind=node.id)
    ways = [way for each in world.nodes for way in ((node.id, each.id), (each.id, node.id))]
    world.network.cut_more(ways)

    def added(outcome: Outcome) -> None:
        if isinstance(outcome, Answer):
            world.start(usurper)

    def look(left: int) -> None:
        now = world.cluster.leader
        if now is usurper or not left:
            world.later(LOOK_SECONDS, lambda: world.network.join_ways(ways))
            return
        if now is not None and now is not node:
            conf = now.parts.conf
            if usurper.id in conf.voters:
                hand_over(now, usurper.id)
            elif usurper.id in conf.learners:
                ask(world, now, RequestKind.MEMBER_PROMOTE, usurper.id)
        world.later(LOOK_SECONDS * 3, lambda: look(left - 1))

    ask(world, leader, RequestKind.MEMBER_ADD, usurper.id, learner=True, done=added)
    world.later(LOOK_SECONDS, lambda: look(LOOKS // 2))


def rot(world: World, node: Node) -> None:
    """See the module's docstring."""
    if node.runs and may_damage(world, node):
        world.trace.say(node.id, "rots", what=disk_of(node).damage(served=True))


def _followers(world: World, leader: Node | None) -> list[Node]:
    """The leader's followers that run normally."""
    if leader is None or not leader.runs:
        return []
    peers = leader.parts.core.status().progress
    return [
        each
        for each in world.nodes
        if each is not leader
        and each.runs
        and not (each.frozen or each.stalled)
        and each.id in peers
        and peers[each.id].state == ProgressState.REPLICATE.value
    ]


def _all_open(world: World) -> bool:
    """Whether there is no fault on any link."""
    ids = [each.id for each in world.nodes]
    calm = world.network.weather is CALM
    return calm and all(world.network.open(*way) for way in permutations(ids, 2))


def _freeze(world: World, node: Node, seconds: float) -> None:
    life = node.life
    node.frozen = node.runs

    def thaw() -> None:
        if node.life is life:
            node.frozen = False

    world.later(seconds, thaw)


COINCIDENCES: dict[str, Action] = {
    each.__name__: each
    for each in (leave_behind, lose_receipt, overtake, outsleep, appoint, usurp, rot)
}
WEIGHTS = {
    "leave_behind": 0.5,
    "lose_receipt": 0.4,
    "overtake": 0.3,
    "outsleep": 0.4,
    "appoint": 0.6,
    "usurp": 0.8,
    "rot": 0.1,
    "add": 0.4,
    "remove": 0.1,
    "hash": 0.3,
    "compact": 0.3,
}
COINCIDENCE = "coincidence"
"""The name of this family for `--family`."""
SHARE = 0.08
"""Share of all runs except revolts."""
OTHER_FAULTS = 0.1
"""Factor for the weights of other faults."""
LIMITS = {
    "snapshot_count": 20,
    "log_entries_kept": 5,
    "log_entries_held_max": 10,
    "append_bytes_max": 200_000,
    "inflight_bytes_max": 200_000,
    "inflight_messages_max": 8,
    "uncommitted_bytes_max": 1_000_000,
    "apply_bytes_max": 10_000,
    "pending_proposals_max": 1_000,
    "apply_lag_entries_max": 1_000,
    "snapshot_chunk_bytes": 100_000,
}


def is_coincidence(seed: int) -> bool:
    """Whether a seed is such a run. Other runs do not use these actions."""
    return Random(f"coincidence/{seed}").random() < SHARE


def coincide(plan: Plan) -> Plan:
    """Return the plan with coincidences as its main fault."""
    members, spares = max(3, plan.members), max(3, plan.spares)
    calmed = {
        name: weight * (1.0 if name in (*PACE, *REQUESTS) else OTHER_FAULTS)
        for name, weight in plan.weights.items()
    }
    for name in ("turn", "sync"):  # drawn for the members that the plan had
        calmed[name] *= (members + spares) / plan.members
    return replace(
        plan,
        members=members,
        spares=spares,
        limits=replace(plan.limits, **LIMITS),
        store_config=StoreConfig(sweep_records=plan.store_config.sweep_records),
        constants={"SILENCE_SECONDS_MAX": plan.constants.get("SILENCE_SECONDS_MAX", 5.0)},
        weights={**calmed, **WEIGHTS},
        down_ms=(0, 1_000),
    )
