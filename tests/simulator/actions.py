"""Faults of processes, networks and clocks, and transfers of leadership.

An action that is impossible for the member at that moment does nothing. Faults end by themselves
(`World.later`), so no action depends on another one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import permutations
from typing import TYPE_CHECKING

from conclave.node.machine.errors import Refusal
from tests.simulator.churn import CHURN_ACTIONS, CHURN_WEIGHTS
from tests.simulator.network import CALM
from tests.simulator.plan import Weather
from tests.support.member_cluster import Call, Node

if TYPE_CHECKING:
    from tests.simulator.world import World

Action = Callable[["World", Node], None]

WEIGHTS = {
    "turn": 25.0,
    "sync": 15.0,
    "tick": 25.0,
    "kill": 0.5,
    "kill_leader": 0.2,
    "kill_all": 0.05,
    "pause": 0.4,
    "freeze": 0.4,
    "stall": 0.3,
    "jump": 0.2,
    "skew": 0.1,
    "weather": 0.6,
    "clog": 0.4,
    "clog_member": 0.2,
    "split": 0.25,
    "isolate": 0.25,
    "isolate_leader": 0.2,
    "one_way": 0.25,
    "ring": 0.1,
    "bridge": 0.1,
    "flap": 0.1,
    "reset": 0.2,
    "transfer": 0.3,
    **CHURN_WEIGHTS,
}

# Processes.


def kill(world: World, node: Node) -> None:
    """Kill the process. It restarts later."""
    world.crash(node, why="kill")


def kill_leader(world: World, node: Node) -> None:
    """Kill the leader's process."""
    leader = world.cluster.leader
    if leader is not None:
        world.crash(leader, why="kill")


def kill_all(world: World, node: Node) -> None:
    """Kill all processes at once."""
    for each in world.nodes:
        world.crash(each, why="kill")


def pause(world: World, node: Node) -> None:
    """Pause the process (SIGSTOP) for a while."""
    if node.runs:
        life = node.life
        node.paused = True

        def resume() -> None:
            if node.life is life:
                node.paused = False
                world.trace.say(node.id, "resumes")

        for_a_while(world, node, "pauses", resume)


def freeze(world: World, node: Node) -> None:
    """Pause the loop but not the writer thread."""
    if node.runs and not node.frozen:
        life = node.life
        node.frozen = True

        def thaw() -> None:
            if node.life is life:
                node.frozen = False

        for_a_while(world, node, "freezes", thaw)


def stall(world: World, node: Node) -> None:
    """Pause the writer thread but not the loop."""
    if node.runs and not node.stalled:
        life = node.life
        node.stalled = True

        def flow() -> None:
            if node.life is life:
                node.stalled = False

        for_a_while(world, node, "stalls", flow)


def for_a_while(world: World, node: Node, verb: str, end: Callable[[], None]) -> None:
    lo, hi = world.plan.pause_ms
    milliseconds = world.rng.uniform(lo, hi)
    world.trace.say(node.id, verb, ms=round(milliseconds))
    world.later(milliseconds / 1_000, end)


def transfer(world: World, node: Node) -> None:
    """Transfer leadership to a random member, which may be down or have no vote."""
    leader = world.cluster.leader
    if leader is not None and leader.runs:
        to = world.rng.choice(world.nodes).id
        world.trace.say(leader.id, "transfers", to=to)
        done: Call[Refusal | None] = Call()
        leader.member.transfer_leader(to, done)


# Clocks.


def jump(world: World, node: Node) -> None:
    """Stop the whole host for a while."""
    seconds = world.rng.choice((0.05, 0.5, 2.0)) * world.plan.timeout_ms / 500
    world.trace.say(0, "stands still", seconds=seconds)
    world.cluster.now += seconds


def skew(world: World, node: Node) -> None:
    """Change the speed of a member's clock, also after restarts."""
    if node.life is not None:
        rate = world.rng.choice((0.5, 0.8, 1.0, 1.0, 1.25, 2.0))
        world.trace.say(node.id, "ticks", rate=rate)
        node.tick_rate = rate
        node.loop.timers.tick_seconds = world.cluster.tick_seconds / rate


# The network.


def weather(world: World, node: Node) -> None:
    """Lose, delay and repeat frames for a while, within the limits of the plan."""
    worst, share = world.plan.weather, world.rng.choice((0.2, 0.5, 1.0))
    now = Weather(
        loss=worst.loss * share,
        duplicates=worst.duplicates * share,
        copies_max=worst.copies_max,
        repeat_ms=worst.repeat_ms,
        reorder_steps=round(worst.reorder_steps * share),
        delay_ms=round(worst.delay_ms * share),
        slow_ms=round(worst.slow_ms * share),
        slow_channel=worst.slow_channel,
    )
    if now == Weather(copies_max=worst.copies_max, repeat_ms=worst.repeat_ms):
        now = CALM
    world.network.weather = now
    world.trace.say(0, "weather", **_describe(now))

    def clear() -> None:
        if world.network.weather is now:
            world.network.weather = CALM

    world.later(_duration(world, 0.5, 20.0), clear)


def _describe(now: Weather) -> dict[str, object]:
    return {name: value for name, value in vars(now).items() if value}


def clog(world: World, node: Node) -> None:
    """Delay everything on one link for a while."""
    to = world.rng.choice(world.nodes).id
    if to != node.id:
        milliseconds = world.rng.uniform(0, 5_000)
        world.trace.say(node.id, "clogs", to=to, ms=round(milliseconds))
        world.network.clog(node.id, to, milliseconds)


def clog_member(world: World, node: Node) -> None:
    """Delay everything on all links of a member. They recover one after the other."""
    world.trace.say(node.id, "clogs wholly")
    for other in world.nodes:
        if other is not node:
            for way in ((node.id, other.id), (other.id, node.id)):
                world.network.clog(*way, world.rng.uniform(100, 5_000))


Ways = list[tuple[int, int]]


def split(world: World, node: Node) -> None:
    """Partition the members into two groups."""
    side = {each.id for each in world.nodes if world.rng.random() < 0.5}
    _cut(world, "split", [way for way in _ways(world) if (way[0] in side) != (way[1] in side)])


def isolate(world: World, node: Node) -> None:
    """Partition one member from the others."""
    _cut(world, "isolate", [way for way in _ways(world) if node.id in way])


def isolate_leader(world: World, node: Node) -> None:
    """Partition the leader from the others."""
    leader = world.cluster.leader
    if leader is not None:
        isolate(world, leader)


def one_way(world: World, node: Node) -> None:
    """Cut one direction of a member's links to some or all of the others."""
    end = world.rng.randrange(2)
    share = world.rng.choice((0.5, 1.0))
    ways = [w for w in _ways(world) if w[end] == node.id and world.rng.random() < share]
    _cut(world, "one way", ways)


def ring(world: World, node: Node) -> None:
    """Arrange the members in a ring, so that each hears a majority, but a different one."""
    order = [each.id for each in world.nodes]
    world.rng.shuffle(order)
    reach = len(order) // 4 + 1 if len(order) > 3 else 1
    place = {member: at for at, member in enumerate(order)}

    def far(way: tuple[int, int]) -> bool:
        apart = abs(place[way[0]] - place[way[1]])
        return min(apart, len(order) - apart) > reach

    _cut(world, "ring", [way for way in _ways(world) if far(way)])


def bridge(world: World, node: Node) -> None:
    """Partition the members into two groups with one member that reaches both."""
    others = [each.id for each in world.nodes if each is not node]
    world.rng.shuffle(others)
    left = set(others[: len(others) // 2])
    ways = [w for w in _ways(world) if node.id not in w and (w[0] in left) != (w[1] in left)]
    _cut(world, "bridge", ways)


def flap(world: World, node: Node) -> None:
    """Cut and restore one link repeatedly."""
    to = world.rng.choice(world.nodes).id
    if to == node.id:
        return
    ways = [(node.id, to), (to, node.id)]
    period = _duration(world, 0.1, 4.0)
    turns = world.rng.randrange(2, 10)
    world.trace.say(node.id, "flaps", to=to, seconds=period, turns=turns)

    def turn(left: int) -> None:
        if left % 2:
            world.network.cut_more(ways)
        else:
            world.network.join_ways(ways)
        if left:
            world.later(period, lambda: turn(left - 1))

    turn(turns * 2 + 1)


def reset(world: World, node: Node) -> None:
    """Report the connection to the leader as lost, although the leader may be alive."""
    if node.runs:
        leader = node.loop.leader
        world.trace.say(node.id, "loses its connection", to=leader)
        node.parts.core.report_connection_lost(leader)


def _ways(world: World) -> Ways:
    return list(permutations([each.id for each in world.nodes], 2))


def _cut(world: World, kind: str, ways: Iterable[tuple[int, int]]) -> None:
    """Cut exactly these links for a while, unless other cuts replace them first."""
    cut = list(ways)
    world.trace.say(0, "cuts", kind=kind, ways=cut)
    world.network.cut_all(cut)
    era = world.network.era

    def heal() -> None:
        if world.network.era == era:
            world.trace.say(0, "heals")
            world.network.heal()

    world.later(_duration(world, 0.2, 20.0), heal)


def _duration(world: World, lo: float, hi: float) -> float:
    """Draw a duration in seconds, log-uniform between `lo` and `hi` election timeouts."""
    timeout = world.plan.timeout_ms / 1_000
    return float(timeout * lo * (hi / lo) ** world.rng.random())


ACTIONS: dict[str, Action] = {
    **{
        each.__name__: each
        for each in (
            kill,
            kill_leader,
            kill_all,
            pause,
            freeze,
            stall,
            jump,
            skew,
            weather,
            clog,
            clog_member,
            split,
            isolate,
            isolate_leader,
            one_way,
            ring,
            bridge,
            flap,
            reset,
            transfer,
        )
    },
    **CHURN_ACTIONS,
}
