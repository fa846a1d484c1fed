"""One run: a cluster of whole members with the faults of its plan.

    World(plan).run()     the safety phase: each step is one small action, drawn by its weight
               .calm()    the liveness phase: faults end, and all members must agree

All randomness and time come from the seed. The observers check the invariants, after every step and
now and then.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random

from conclave.node.raft.message import ConfState
from conclave.node.raft.quorum import majority
from conclave.node.storage.disk import decode_conf
from conclave.store.errors import DiskFailed, Quarantined
from tests.simulator.calm import Calm
from tests.simulator.churn import confs_of, update_members
from tests.simulator.clients import Clients
from tests.simulator.disks import MachineDied, disk_of, make_disk, open_store
from tests.simulator.equipment import ALL_ACTIONS, observe
from tests.simulator.network import SimulatedNetwork
from tests.simulator.observer import Observer, SimulationFailed, fail
from tests.simulator.plan import PACE, Plan
from tests.simulator.trace import Trace
from tests.support.member_cluster import MemberCluster, Node
from tests.support.memory.store import MemoryStore

__all__ = ["Observer", "SimulationFailed", "World", "fail"]

LOOK_STEPS = 200
"""Steps between two expensive checks."""
BLOCK = 500
"""Steps that are drawn at once."""
EPOCH = 1_000.0
"""The clock's value at the start of a run."""
CHORE_TICKS = 5
SETTLE_ROUNDS = 5_000


class World:
    """A cluster with its faults and observers."""

    def __init__(
        self,
        plan: Plan,
        *,
        show: Callable[[str], object] | None = None,
        observed: bool = True,
    ) -> None:
        """`show` gets the lines of the trace. `observed` adds all checks and clients."""
        self.plan = plan
        self.rng = Random(f"world/{plan.seed}")
        self.trace = Trace(show)
        self.step = 0
        self.quiet = False
        self.gone: dict[int, str] = {}
        """Members that never return, and the reason: removal or a damaged disk."""
        self._confs: dict[int, list[ConfState]] = {}
        """The configurations that each member knew at the last look."""
        self.joined = set(range(1, plan.members + 1))
        """Founding members, and members that were started once."""
        self.void = False
        """The run proves nothing: it lost too many members to continue, or a check could not decide
        within its limits."""
        self.removed: dict[int, None] = {}
        """Members that are known to be removed."""
        self.observers: list[Observer] = []
        self.marks = Counter[str]()
        """The situations that the run has reached, with their number."""
        self.clients: Clients | None = None
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        self._timed = 0
        self._ticks = 0
        self.publishing: set[int] = set()
        """Members that are publishing their names."""
        self._watching: list[Callable[[Node | None], None]] = []
        self.steps_per_tick = max(1, round(sum(plan.weights.values()) / plan.weights["tick"]))
        self.cluster = MemberCluster(
            plan.members,
            seed=plan.seed,
            limits=plan.limits,
            store_config=plan.store_config,
            spares=plan.spares,
            start=False,
            ticks=plan.ticks,
            network=self._make_network,
            make_engine=lambda member: make_disk(self, member),
        )
        self.nodes = list(self.cluster)
        self.cluster.open_store = self._open_store
        self.cluster.started = self._started
        self.cluster.ended = self._ended
        for node, rate in zip(self.nodes, plan.tick_rates, strict=False):
            node.tick_rate = rate
        if observed:
            observe(self)
        self._schedule = self.draw()

    # Time.

    @property
    def now(self) -> float:
        """Monotonic seconds, the same for all members."""
        return self.cluster.now

    @property
    def now_ns(self) -> int:
        """`now` in nanoseconds."""
        return round(self.cluster.now * 1e9)

    def later(self, seconds: float, call: Callable[[], None]) -> None:
        """Call a function after this time. The liveness phase cancels all of them."""
        self._timed += 1
        heapq.heappush(self._timers, (self.now + seconds, self._timed, call))

    def tick(self) -> None:
        """Advance the clock by one tick, without running any member."""
        cluster = self.cluster
        cluster.now += cluster.tick_seconds
        self.trace.now_ms = round((cluster.now - EPOCH) * 1_000)
        self._ticks += 1
        while self._timers and self._timers[0][0] <= cluster.now:
            heapq.heappop(self._timers)[2]()
        for node in self.nodes:
            node.elapse()
        if self.plan.spares and self._ticks % CHORE_TICKS == 0:
            update_members(self)

    def let_pass(self, ticks: int = 1) -> None:
        """Advance time, and run everything that follows from it."""
        for _ in range(ticks):
            self.network.advance(self.steps_per_tick)
            self.tick()
            self.settle()

    def settle(self) -> None:
        """Run all members until nothing is left to do at this time."""
        for _ in range(SETTLE_ROUNDS):
            busy = False
            for node in self.nodes:
                busy |= self.turn(node)
                busy |= self.sync(node)
            if not busy:
                return
        fail("the members do not come to rest")

    # The two phases.

    def run(self, steps: int | None = None) -> None:
        """Run the safety phase, by default with the plan's steps.

        Raises: SimulationFailed: an invariant is violated, or a member has raised an exception.
        """
        with self._explained():
            if not self.step:
                for node in self.nodes[: self.plan.members]:
                    self.start(node)
            for _ in range(self.plan.steps if steps is None else steps):
                self._make_step(*next(self._schedule))
            self.look()

    def calm(self) -> None:
        """Run the liveness phase.

        Raises: SimulationFailed: the members do not agree in time, or a check fails.
        """
        with self._explained():
            self.quiet = True
            self._timers.clear()
            Calm(self).run()

    def hit(self, mark: str) -> None:
        """Count a situation that the run has reached."""
        self.marks[mark] += 1

    def look(self) -> None:
        """Run the expensive checks."""
        for observer in self.observers:
            observer.looked()

    def _make_step(self, name: str, node: Node) -> None:
        self.step += 1
        self.trace.step = self.step
        self.network.advance()
        if name == "turn":
            self.turn(node)
        elif name == "tick":
            self.tick()
        elif name == "sync":
            rng = self.rng
            self.sync(node, rng.choice((1, 2, None)), tidy=rng.random() < 0.2)
        elif name not in self.plan.skipped and self.step not in self.plan.skipped_steps:
            self.rng.seed(self.plan.seed << 32 | self.step)
            self._act(ALL_ACTIONS[name], node)
        if self.step % LOOK_STEPS == 0:
            self.look()

    def _act(self, action: Callable[[World, Node], None], node: Node) -> None:
        try:
            action(self, node)
        except MachineDied as death:
            self.crash(node, why=str(death))
        self.touch(node)

    def draw(self) -> Iterator[tuple[str, Node]]:
        """The action and the member of each step."""
        rng = Random(f"schedule/{self.plan.seed}")
        names = [name for name in self.plan.weights if name in ALL_ACTIONS or name in PACE]
        weights = [self.plan.weights[name] for name in names]
        while True:
            drawn = rng.choices(names, weights, k=BLOCK)
            yield from zip(drawn, rng.choices(self.nodes, k=BLOCK), strict=True)

    @contextmanager
    def _explained(self) -> Iterator[None]:
        """Apply the plan's constants, and add the members' state to any failure."""
        self._watching = [each.stepped for each in self.observers if overrides(each, "stepped")]
        with self.plan.in_force():
            try:
                yield
            except SimulationFailed as failure:
                failure.add_note(self.describe())
                raise
            except Exception as error:
                failed = SimulationFailed(f"{type(error).__name__}: {error}")
                failed.add_note(self.describe())
                raise failed from error

    # The members.

    def touch(self, node: Node | None) -> None:
        """Notify the observers of a step that involved this member, or any member."""
        for stepped in self._watching:
            stepped(node)

    def turn(self, node: Node) -> bool:
        """Run a member's loop. Returns False if there was nothing to do."""
        try:
            busy = node.turn()
        except MachineDied as death:
            self.crash(node, why=str(death))
            return True
        if busy:
            self.touch(node)
        return busy

    def sync(self, node: Node, batches_max: int | None = None, *, tidy: bool = False) -> bool:
        """Complete writes of a member. Returns False if there were none."""
        try:
            busy = node.sync(batches_max)
            if tidy and node.runs and not node.stalled:
                node.process.store.writer.tidy()
        except MachineDied as death:
            self.crash(node, why=str(death))
            return True
        if busy:
            self.touch(node)
        return busy

    def start(self, node: Node) -> None:
        """Start a member, unless it is running or lost."""
        if node.up or node.id in self.gone:
            return
        try:
            node.start()
        except Quarantined as refusal:
            self.lose(node, str(refusal))
        except (DiskFailed, MachineDied) as death:
            self.trace.say(node.id, "dies at start", why=str(death))
            self._start_later(node)
        else:
            self.touch(node)

    def crash(self, node: Node, *, why: str = "", returns: bool = True) -> None:
        """Kill a member's process. With `returns`, it restarts after the plan's delay."""
        if not node.up:
            return
        self.trace.say(node.id, "crashes", why=why)
        node.kill()
        node.stalled = False
        if returns:
            self._start_later(node)

    def _start_later(self, node: Node) -> None:
        lo, hi = self.plan.down_ms
        self.later(self.rng.uniform(lo, hi) / 1_000, lambda: self.start(node))

    def lose(self, node: Node, why: str) -> None:
        """Stop a member forever."""
        if node.up:
            self.crash(node, why=why, returns=False)
        self.trace.say(node.id, "is gone", why=why)
        self.gone[node.id] = why

    def can_lose(self, node: Node) -> bool:
        """Whether the other members have a majority in every configuration that may be in force."""
        changing = any(each.up and each.parts.member_changes._asked for each in self.nodes)
        return not changing and self.have_majority(
            {each.id for each in self.nodes if not self._is_doomed(each)} - {node.id}
        )

    def hopeless(self) -> bool:
        """Whether a configuration in force has lost its majority.

        This happens after some sequences of damage and removals. It also happens if one of two
        voters is removed and stops before the other one has learned of the commit (see the
        documentation of etcd's Raft library, "remove a member from a two-member cluster").
        """
        return not self.have_majority({each.id for each in self.nodes} - set(self.gone))

    def have_majority(self, members: set[int]) -> bool:
        """Whether these members have a majority in every configuration that may be in force."""
        confs = self.confs() or [ConfState(voters=tuple(range(1, self.plan.members + 1)))]
        return all(len(members & set(conf.voters)) >= majority(len(conf.voters)) for conf in confs)

    def _is_doomed(self, node: Node) -> bool:
        """Whether a member is lost, or its disk is damaged."""
        disk = disk_of(node)
        return node.id in self.gone or bool(disk.damaged or disk.must_refuse)

    def confs(self) -> list[ConfState]:
        """All configurations that members have applied, or that the changes in their logs may
        bring."""
        found: dict[ConfState, None] = {}
        for node in self.nodes:
            if node.up:
                self._confs[node.id] = list(confs_of(node))
            if node.id not in self.gone:
                found.update(dict.fromkeys(self._confs.get(node.id, ())))
        return list(found)

    def describe(self) -> str:
        """The state of the run as a few lines of text."""
        gone = "".join(f"\n{member} is gone: {why}" for member, why in self.gone.items())
        return f"step {self.step}, {self.trace.now_ms} ms\n{self.cluster.describe()}{gone}"

    def _started(self, node: Node) -> None:
        self.trace.say(node.id, "starts")
        self.publishing.discard(node.id)
        self.joined.add(node.id)
        for observer in self.observers:
            observer.started(node)

    def _ended(self, node: Node) -> None:
        if self.plan.spares:
            self._confs[node.id] = list(confs_of(node))
        for observer in self.observers:
            observer.ended(node)

    def _open_store(self, node: Node) -> MemoryStore:
        store = open_store(self, node)
        conf = decode_conf(store.image.conf)
        if conf.voters and node.id not in {*conf.voters, *conf.learners}:
            raise Quarantined("removed")  # as the product does at start
        return store

    def _make_network(self, notify: Callable[[int], None]) -> SimulatedNetwork:
        rng = Random(f"network/{self.plan.seed}")
        self.network = SimulatedNetwork(notify, rng, self.trace)
        self.network.steps_per_ms = self.steps_per_tick / self.plan.ticks.tick_ms
        return self.network


def overrides(observer: Observer, name: str) -> bool:
    """Whether an observer overrides this method."""
    return getattr(type(observer), name) is not getattr(Observer, name)
