"""The liveness phase: faults end for a majority, and the cluster must recover in time.

In this order, with T = the shortest election timeout:

    10 T    a random connected majority has a leader; the other members are down or partitioned
    50 T    before any further write, each of them answers a read and a keep-alive (`rest`)
    50 T    all requests there have an answer, and these members have equal states
    20 T    (longer in some plans) the leader does not change
    20 T    under partial partitions, writes succeed while a member reaches a majority both ways
    50 T    all members are back, and their states are equal
    3 s     in some plans, leases keep their time while no member applies entries (`backlog`)
    20 T    after a change of leaders, a read succeeds without a write before it
    50 T    at rest, each member answers a read and a keep-alive, in some runs over slow links
    170 T   in some runs, slow disks cause no election, but a stalled one does (`slow_disks`)

Source: invariants 12 and 13 of the simulator follow TigerBeetle's VOPR (safety, then liveness on a
random core) and the partial partitions of Omni-Paxos (§2).
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import permutations
from typing import TYPE_CHECKING

from conclave.node.machine.answer import Answer
from conclave.node.machine.errors import Refusal
from conclave.node.raft.message import ConfState
from conclave.node.raft.quorum import majority
from conclave.node.raft.ready import Role
from tests.simulator import backlog, rest, slow_disks
from tests.simulator.observer import fail
from tests.simulator.plan import Plan
from tests.support.member_cluster import Call, Node, Put

if TYPE_CHECKING:
    from tests.simulator.world import World

LEADER_TIMEOUTS = 10
EQUAL_TIMEOUTS = 50
SLOW_EQUAL_TIMEOUTS = 400
"""Used if snapshots are sent record by record, with a disk write for each."""
PROGRESS_TIMEOUTS = 20
PARTIAL_CUTS = 2
"""Number of partial partitions per run."""


class Outvoted(Exception):
    """The checked members have lost their majority through a membership change."""


class Calm:
    """The liveness phase of one run."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._chance = world.rng
        self._timeout = world.plan.ticks.election
        self._equal_timeouts = equal_timeouts(world.plan)
        self._puts = 0
        self._core: list[Node] = []
        """The members that must make progress now."""
        world.rng.seed(world.plan.seed << 32)

    def run(self) -> None:
        """Run all checks of the phase.

        Raises: SimulationFailed: a condition is not reached in time.
        """
        world = self._world
        for observer in world.observers:
            observer.calming()
        self._end_faults()
        try:
            self._keep_core()
            self._keep_everybody()
        except Outvoted:
            if not world.hopeless():
                fail("the members are no majority of themselves")
            world.void = True
            world.look()
            return
        world.look()
        for observer in world.observers:
            observer.calmed()

    def _keep_core(self) -> None:
        """Check a majority alone. If a pending membership change takes its majority away, check all
        members."""
        try:
            self._agree(self._separate())
        except Outvoted:
            self._agree(self._gather())

    def _agree(self, core: list[Node]) -> None:
        self._core = core
        self._within(LEADER_TIMEOUTS, "no leader", lambda: self._leader(core) is not None)
        self._answer_at_rest(core)
        self._write(core)
        self._within(self._equal_timeouts, "requests are not resolved", lambda: resolved(core))
        self._within(self._equal_timeouts, "the core is not equal", lambda: self._equal(core))
        self._stay(core)
        self._world.look()

    def _keep_everybody(self) -> None:
        """Check all members together."""
        everybody = self._core = self._gather()
        self._within(self._equal_timeouts, "requests are not resolved", lambda: resolved(everybody))
        self._within(self._equal_timeouts, "not all are equal", lambda: self._equal(everybody))
        for _ in range(PARTIAL_CUTS):
            self._make_progress_under_cuts()
            self._within(self._equal_timeouts, "not all are equal", lambda: self._equal(everybody))
        if backlog.BACKLOG in self._world.plan.weights:
            self._keep_leases()
        self._read_from_successor()
        self._within(self._equal_timeouts, "not all are equal", lambda: self._equal(everybody))
        self._end_at_rest()
        self._within(self._equal_timeouts, "not all are equal", lambda: self._equal(everybody))
        if slow_disks.has_slow_disks(self._world.plan.seed):
            self._slow_down_disks()

    # Who takes part.

    def _end_faults(self) -> None:
        """End all faults and restart all members."""
        world = self._world
        world.network.calm_down()
        for node in world.nodes:
            node.paused = node.frozen = node.stalled = False
            self._keep_time(node)
            if node.up and node.holds_applying:
                node.resume_applying()
        self._start_members()

    def _start_members(self) -> None:
        for node in self._members():
            self._world.start(node)

    def _separate(self) -> list[Node]:
        """Partition or stop all members except a random majority, and return that majority."""
        world = self._world
        core = self._choose()
        outside = [node for node in world.nodes if node.up and node not in core]
        cut: list[tuple[int, int]] = []
        for node in outside:
            if self._chance.random() < 0.5:
                world.crash(node, why="is left out", returns=False)
            else:
                cut += [w for o in core for w in ((node.id, o.id), (o.id, node.id))]
        world.network.cut_all(cut)
        world.trace.say(0, "calms", core=[node.id for node in core])
        return core

    def _keep_time(self, node: Node) -> None:
        node.tick_rate = 1.0
        if node.life is not None:
            node.loop.timers.tick_seconds = self._world.cluster.tick_seconds

    def _members(self) -> list[Node]:
        """All members of any configuration that some member knows."""
        known: set[int] = set()
        world = self._world
        for node in world.nodes:
            if not world.plan.spares or node.id in world.joined:
                known.add(node.id)
        for conf in world.confs():
            known.update(conf.voters, conf.learners)
        return [node for node in world.nodes if node.id in known and node.id not in world.gone]

    def _choose(self) -> list[Node]:
        """Choose a majority of the voters, or all members if the configuration is uncertain."""
        world = self._world
        up = [node for node in world.nodes if node.up]
        confs = world.confs()
        voters = [node for node in up if len(confs) == 1 and node.id in confs[0].voters]
        if len(confs) != 1 or self._chance.random() < 0.2:
            return up
        size = self._chance.randrange(majority(len(confs[0].voters)), len(confs[0].voters) + 1)
        if len(voters) <= size:
            return up
        return sorted(self._chance.sample(voters, size), key=lambda node: node.id)

    def _gather(self) -> list[Node]:
        """Restart and reconnect all members."""
        world = self._world
        world.network.heal()
        for node in world.nodes:
            node.paused = False
        for node in self._members():
            world.start(node)
            self._keep_time(node)
        world.trace.say(0, "gathers")
        return world.nodes

    # What is promised.

    def _leader(self, among: list[Node]) -> Node | None:
        """The leader, if all running members of its configuration know it."""
        leaders = [node for node in among if node.runs and node.role is Role.LEADER]
        leader = max(leaders, key=lambda node: node.loop.term, default=None)
        if leader is None:
            return None
        known = [node for node in present(among, leader) if node.loop.leader != leader.id]
        return None if known else leader

    def _equal(self, among: list[Node]) -> bool:
        """Whether all members of the leader's configuration have the same state, also on disk."""
        leader = self._leader(among)
        if leader is None:
            return False
        last = leader.parts.core.status().last_index
        members = present(among, leader)
        for node in members:
            disk = node.parts.disk
            durable = disk.durable_applied.index
            if node.applied != last or durable != last or disk.installing:
                return False
        return len({(node.machine.hash_kv(0), node.machine.revision) for node in members}) == 1

    def _stay(self, core: list[Node]) -> None:
        leader = self._leader(core)
        assert leader is not None
        term = leader.loop.term
        for _ in range(self._world.plan.stable_timeouts * self._timeout):
            self._let_pass()
            # Do not require that all members know the leader: a new member may be starting.
            if leader.role is not Role.LEADER or leader.loop.term != term:
                now = self._leader(core)
                fail(
                    "the leader changes without a reason",
                    was=(leader.id, term),
                    now=now and (now.id, now.loop.term),
                )

    def _make_progress_under_cuts(self) -> None:
        """Cut most links, but leave one member a majority, and expect a write to succeed.

        All logs are equal before the cut, and only the leader gets writes. Otherwise progress would
        not be guaranteed: a leader with few connections could extend some logs, and the only member
        that reaches a majority could then not win an election.
        """
        world = self._world
        leader = self._leader(world.nodes)
        if leader is None or len(leader.parts.conf.voters) < 3:
            return
        conf = leader.parts.conf
        self._cut_most(conf)
        puts: list[Put] = []
        for _ in range(PROGRESS_TIMEOUTS * self._timeout):
            world.let_pass()
            able = [node for node in world.nodes if node.runs and self._can_lead(node, conf)]
            if any(put.revision for put in puts):
                break
            if not puts or all(put.done for put in puts):
                puts += [self._put(node) for node in able if node.role is Role.LEADER]
        else:
            if able:
                fail("no progress though a majority is in reach", of=[node.id for node in able])
        world.network.heal()
        world.trace.say(0, "heals")

    def _cut_most(self, conf: ConfState) -> None:
        world = self._world
        ways = permutations([node.id for node in world.nodes], 2)
        share = self._chance.choice((0.2, 0.4, 0.6))
        cut = {way for way in ways if self._chance.random() < share}
        alive = [member for member in conf.voters if world.cluster[member].runs]
        hub, *reached = self._chance.sample(alive, majority(len(conf.voters)))
        for other in reached:
            cut -= {(hub, other), (other, hub)}
        world.network.cut_all(cut)
        world.trace.say(0, "cuts", kind="partial", hub=hub, ways=sorted(cut))

    def _can_lead(self, node: Node, conf: ConfState) -> bool:
        """Whether the node reaches, both ways, a majority whose logs are not longer than its
        own."""
        cluster, network = self._world.cluster, self._world.network
        own = log_of(node)
        followers = [
            member
            for member in conf.voters
            if member == node.id
            or (
                network.open(node.id, member)
                and network.open(member, node.id)
                and cluster[member].runs
                and log_of(cluster[member]) <= own
            )
        ]
        return node.id in conf.voters and len(followers) >= majority(len(conf.voters))

    def _write(self, core: list[Node]) -> None:
        """Write a key and wait for its success."""
        put: Put | None = None

        def written() -> bool:
            nonlocal put
            leader = self._leader(core)
            if put is not None and put.done and isinstance(put.answer, Answer):
                return True
            if leader is not None and (put is None or put.done or put.lost):
                put = self._put(leader)
            return False

        self._within(self._equal_timeouts, "nothing can be written", written)

    def _keep_leases(self) -> None:
        world = self._world
        leader = self._leader(world.nodes)
        if leader is None:
            return
        backlog.check_leases(world, leader, present(world.nodes, leader))
        self._within(self._equal_timeouts, "not all are equal", lambda: self._equal(world.nodes))

    def _slow_down_disks(self) -> None:
        world = self._world
        leader = self._leader(world.nodes)
        assert leader is not None
        slow_disks.check_leadership(world, leader)
        self._within(
            self._equal_timeouts, "requests are not resolved", lambda: resolved(world.nodes)
        )
        self._within(self._equal_timeouts, "not all are equal", lambda: self._equal(world.nodes))

    def _read_from_successor(self) -> None:
        """Restart the leader of an idle cluster. The next leader must answer a read."""
        world = self._world
        leader = self._leader(world.nodes)
        if leader is None:
            return
        world.crash(leader, why="gives way", returns=False)
        world.start(leader)
        read: Call[Refusal | None] | None = None

        def answered() -> bool:
            nonlocal read
            successor = self._leader(world.nodes)
            if read is not None and read.done and read.answer is None:
                return True
            if successor is not None and (read is None or read.done or read.lost):
                read = successor.read()
            return False

        self._within(PROGRESS_TIMEOUTS, "a new leader answers no read", answered)

    def _end_at_rest(self) -> None:
        world = self._world
        leader = self._leader(world.nodes)
        prelude = self._chance.choice((rest.lose_announcement, rest.slow_links, None, None))
        if leader is not None and prelude is not None:
            prelude(world, leader)
        self._answer_at_rest(world.nodes)
        world.network.calm_down()

    def _answer_at_rest(self, among: list[Node]) -> None:
        questions = rest.Questions()

        def answered() -> bool:
            leader = self._leader(among)
            return leader is not None and questions.answered(present(among, leader))

        self._within(self._equal_timeouts, "a member at rest does not answer", answered)

    def _put(self, node: Node) -> Put:
        self._puts += 1
        return node.put(b"calm", b"%d" % self._puts)

    def _let_pass(self) -> None:
        """Advance time by one tick.

        Raises: Outvoted: the checked members are no majority any more.
        """
        world = self._world
        world.let_pass()
        if not world.plan.spares or self._have_majority():
            return
        if self._core is world.nodes:
            self._start_members()  # a new voter may not have been started yet
        if not self._have_majority():
            raise Outvoted

    def _have_majority(self) -> bool:
        return self._world.have_majority({node.id for node in self._core if node.up})

    def _within(self, timeouts: int, what: str, condition: Callable[[], bool]) -> None:
        """Advance time until `condition` holds, or fail."""
        world = self._world
        world.settle()
        for _ in range(timeouts * self._timeout):
            if condition():
                return
            self._let_pass()
        fail(f"{what} after {timeouts} election timeouts")


def equal_timeouts(plan: Plan) -> int:
    """The number of election timeouts in which a member must catch up."""
    return SLOW_EQUAL_TIMEOUTS if plan.limits.snapshot_chunk_bytes < 100 else EQUAL_TIMEOUTS


def present(among: list[Node], leader: Node) -> list[Node]:
    """The running nodes of `among` that belong to the leader's configuration."""
    conf = leader.parts.conf
    members = {*conf.voters, *conf.learners}
    return [node for node in among if node.runs and node.id in members]


def log_of(node: Node) -> tuple[int, int]:
    """The last term and index of a member's log, as voters compare them."""
    status = node.parts.core.status()
    return node.parts.disk.term(status.last_index), status.last_index


def resolved(core: list[Node]) -> bool:
    """Whether all requests on these members have an answer."""
    return all(request.done for node in core if node.up for request in node.process.requests)
