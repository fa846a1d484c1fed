"""A cluster at rest: without faults and without writes, every member answers reads and keep-alives.

Writes hide members that stall, because each one moves the applied index on. The liveness phase
checks this before its first write, and at its end after one of these preludes:

    lose_announcement   the leader is replaced while a read waits for entries that only it has
    slow_links          a round trip takes longer than a member waits before it asks again
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from conclave.node.machine.errors import Refusal
from conclave.node.raft.early_commit import ANNOUNCED_ENTRIES_MAX
from conclave.node.raft.ready import Role
from conclave.node.requests.reads import RETRY_SECONDS
from tests.simulator.plan import Weather
from tests.support.member_cluster import Call, Node

if TYPE_CHECKING:
    from tests.simulator.world import World

UNKNOWN_LEASE = -1
"""Its renewal takes the same way as any other, and changes nothing."""
SLOW_MS = round(RETRY_SECONDS * 1_000 * 0.6)
"""Delay in each direction."""


class Questions:
    """A read and a keep-alive at each member. A refused one is asked again."""

    def __init__(self) -> None:
        self._calls: dict[tuple[int, str], Call[Refusal | None] | Call[int | Refusal]] = {}

    def answered(self, nodes: list[Node]) -> bool:
        """Ask what is open. Returns whether all of these members have answered both."""
        return all([self._ask(node, kind) for node in nodes for kind in ("read", "keep-alive")])  # noqa: C419

    def _ask(self, node: Node, kind: str) -> bool:
        call = self._calls.get((node.id, kind))
        if call is not None and call.done and not isinstance(call.answer, Refusal):
            return True
        if call is None or call.done or call.lost:
            asked = node.read() if kind == "read" else node.keep_alive(UNKNOWN_LEASE)
            self._calls[node.id, kind] = asked
        return False


def lose_announcement(world: World, leader: Node) -> None:
    """See the module's docstring."""
    others = [node for node in world.nodes if node.runs and node is not leader]
    outward = [(leader.id, node.id) for node in others]
    world.trace.say(leader.id, "loses an announcement")
    for node in others:  # only followers that wait for commits get announcements
        node.watch()
    world.let_pass(world.plan.ticks.quiet_heartbeat + 1)
    world.network.cut_all(outward)
    for number in range(ANNOUNCED_ENTRIES_MAX):
        leader.put(b"calm", b"lost %d" % number).over = True  # its client has left
        world.settle()
    world.network.heal()
    leader.read()
    world.turn(leader)
    world.network.cut_all(outward)
    for _ in range(4 * world.plan.ticks.election):
        if any(node.runs and node.role is Role.LEADER for node in others):
            break
        world.let_pass()
    world.network.heal()


def slow_links(world: World, leader: Node) -> None:
    """See the module's docstring. The delay grows slowly enough for the leader to stay."""
    world.trace.say(0, "slows down")
    for delay_ms in range(0, SLOW_MS + 1, world.plan.ticks.tick_ms):
        world.network.weather = Weather(slow_ms=delay_ms)
        world.let_pass(3)
