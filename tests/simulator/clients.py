"""Clients, the history of their requests, and the checks on it.

Each client has at most one pending request, at its own member. The simulator also injects faults
between client and member: answers are lost or late, clients time out and switch members, and
members die with pending requests. Without an answer, the outcome is recorded as unknown, and the
client continues with a new value.

    act ──► deliver due answers ──► an idle client sends a request ──► wire ──► member
                                              recorder ◄── answered | late | lost | timed out

After the liveness phase, the clients read everything once more, watchers catch up, and leases must
expire. `tools.check` then checks the history, and `committed_log` compares it with the log.
"""

from __future__ import annotations

import math
from random import Random
from typing import TYPE_CHECKING, Final

from conclave.node.machine.errors import Refusal
from conclave.node.proto import rpc
from conclave.tools.check import Bounds, History, Result, result_of
from conclave.tools.check.convert import message_of
from conclave.tools.check.history import LeaseTimeToLive, Put, Range, RangeResponse, Request
from tests.simulator.calm import equal_timeouts
from tests.simulator.committed_log import CommittedLog, differences, mark
from tests.simulator.history import Asked, Recorder, explain, objections
from tests.simulator.observer import Observer, fail
from tests.simulator.watchers import Watcher
from tests.simulator.wire import Wire
from tests.simulator.workload import EVERY, KEYS, TTL_SECONDS, Workload
from tests.support.member_cluster import Node
from tests.support.model_store import ModelStore

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.simulator.world import World

OPERATIONS_MAX: Final = 2_000
"""Limit per run, so that the checks stay fast."""
OPERATIONS_PER_STEP: Final = 0.1
"""Requests allowed per step, so that they are spread over the run."""
CLIENTS: Final = (3, 16)
WATCHERS: Final = (1, 4)
EXPIRY_GRACE_SECONDS: Final = 1.0
BOUNDS: Final = Bounds(steps_max=20_000, configurations_max=50_000)
"""The log resolves unknown outcomes, so good runs stay far below these limits."""


class Client:
    """One client: its member, its timeout and its pending request."""

    def __init__(self, name: str, home: int, rng: Random) -> None:
        self.name = name
        self.home = home
        self.roams = rng.random() < 0.4
        """Switches to another member after an error."""
        self.timeout_s = rng.choice((1.0, 3.0, 10.0, 30.0))
        """Timeout in seconds."""
        self.polite = rng.random() < 0.6
        """Cancels a request after its timeout."""
        self.cancel: Callable[[], None] = lambda: None
        self.asked: Asked | None = None
        self.wire: Wire | None = None
        self.gives_up = 0.0
        self.fate = 0.0
        """Delay of the next answer in seconds."""
        self.reply: tuple[float, bytes | None, str] | None = None
        """An answer on its way: the time of its arrival, the response, and the error. Infinity if
        it is lost."""


class Clients(Observer):
    def __init__(self, world: World) -> None:
        self._world = world
        # The clients' properties are drawn once and their actions step by step, so that a run
        # without some steps keeps the other steps unchanged.
        rng = Random(f"clients/{world.plan.seed}")
        self._chance = world.rng
        self.recorder = Recorder(world.cluster.clock)
        self.committed_log = CommittedLog(self.recorder.clock)
        self.workload = Workload(world.rng)
        members = [node.id for node in world.nodes]
        self.clients = [
            Client(f"c{number}", rng.choice(members), rng)
            for number in range(rng.randint(*CLIENTS))
        ]
        self.watchers = [
            Watcher(f"w{number}", self.recorder, rng, world.rng)
            for number in range(rng.randint(*WATCHERS))
        ]
        self._lost = rng.choice((0.0, 0.0, 0.02, 0.1))
        self._late = rng.choice((0.0, 0.05, 0.2))
        self._wires: dict[int, Wire] = {}
        self._calming = False
        self._last: Asked | None = None
        """The last read of all keys."""
        world.observers.append(self)

    def act(self, kind: str, node: Node) -> None:
        """Let an idle client of this member send a request."""
        self._attend()
        wire = self._wire(node)
        if wire is None or self._world.quiet:
            return
        if kind == "watch":
            watcher = self._chance.choice(self.watchers)
            self._world.trace.say(node.id, "is watched", by=watcher.name)
            watcher.act(wire)
            return
        if kind == "hash":
            self._hash(wire)
            return
        budget = min(OPERATIONS_MAX, 20 + OPERATIONS_PER_STEP * self._world.step)
        for client in self.clients:
            idle = client.asked is None and (client.roams or client.home == node.id)
            if idle and len(self.recorder.asked) < budget:
                self._ask(client, wire, self.workload.draw(kind))
                if self._chance.random() < 0.5:
                    return

    # Requests.

    def _hash(self, wire: Wire) -> None:
        """Request a HashKV at a recent revision."""
        revision = max(1, self.recorder.revision - self._chance.randrange(4))
        asked = rpc.HashKVRequest(revision=revision)

        def answered(message: bytes | None, error: str) -> None:
            if message is not None:
                hashed = rpc.HashKVResponse.FromString(message)
                self.recorder.hashed(
                    wire.node.id, hashed.hash_revision, hashed.hash, hashed.compact_revision
                )

        wire.ask("HashKV", asked.SerializeToString(), answered)

    def _ask(self, client: Client, wire: Wire, request: Request) -> Asked:
        asked = self.recorder.ask(client.name, f"n{wire.node.id}", request)
        name = type(request).__name__
        trace = self._world.trace
        trace.say(wire.node.id, "is asked", by=client.name, id=asked.id, what=name)
        if trace.shown:
            trace.show(wire.node.id, "request", {"id": asked.id, "is": str(request)})
        client.asked, client.wire, client.fate = asked, wire, self._fate()
        client.gives_up = self._world.now + client.timeout_s
        asking = message_of(request)
        if isinstance(asking, rpc.CompactionRequest):
            asking.physical = self._chance.random() < 0.3  # answered after the physical compaction
        message = mark(asking.SerializeToString(), asked.id)
        client.cancel = wire.ask(
            name, message, lambda reply, error: self._answered(client, asked, reply, error)
        )
        return asked

    def _answered(self, client: Client, asked: Asked, message: bytes | None, error: str) -> None:
        if client.asked is not asked:
            return  # the client has timed out
        if self._calming or client.fate == 0:
            self._hear(client, asked, message, error)
        else:
            client.reply = self._world.now + client.fate, message, error

    def _fate(self) -> float:
        """Draw the delay of the next answer in seconds."""
        rng = self._chance.random()
        if rng < self._lost:
            return math.inf
        if rng < self._lost + self._late:
            return self._chance.choice((0.01, 0.2, 2.0))
        return 0.0

    def _hear(self, client: Client, asked: Asked, message: bytes | None, error: str) -> None:
        self.recorder.answered(asked, message, error)
        self._world.trace.say(0, "is told", id=asked.id, outcome=asked.outcome, error=error)
        if asked.response is not None:
            self.workload.learn(asked.request, asked.response)
        self._go_on(client)

    def _go_on(self, client: Client) -> None:
        if client.roams and client.asked is not None and client.asked.outcome != "ok":
            client.home = self._chance.choice(self._world.nodes).id
        client.asked = client.reply = None

    def _attend(self) -> None:
        """Deliver late answers, and let clients time out."""
        now = self._world.now
        for client in self.clients:
            asked = client.asked
            if asked is None or client.wire is None:
                continue
            if client.reply is not None and client.reply[0] <= now:
                self._hear(client, asked, *client.reply[1:])
            elif client.gives_up <= now:
                self.recorder.gave_up(asked, "context deadline exceeded")
                if client.polite:
                    client.cancel()
                self._go_on(client)
            elif not client.wire.alive and client.reply is None:
                self.recorder.gave_up(asked, "connection lost")
                self._go_on(client)
        for wire in self._wires.values():
            wire.flush()

    def _wire(self, node: Node) -> Wire | None:
        """The connection to the member's process, or None if it is down."""
        wire = self._wires.get(node.id)
        if wire is not None and wire.alive:
            return wire
        if node.life is None:
            self._wires.pop(node.id, None)
            return None
        wire = self._wires[node.id] = Wire(node, Random(self._chance.getrandbits(32)))
        return wire

    # What the world tells.

    def started(self, node: Node) -> None:
        self.committed_log.follow(node)

    def calming(self) -> None:
        """Stop losing and delaying answers."""
        self._calming = True
        self.committed_log.calming()

    def looked(self) -> None:
        """A run without a majority ends here, but all answers must still be correct."""
        if self._world.void:
            self.judge()

    def calmed(self) -> None:
        """Finish all requests, then check the history."""
        self.finish()
        self.judge()

    # The end.

    def finish(self) -> None:
        """Wait for all pending requests, watchers and leases, and read all keys once more.

        Raises: SimulationFailed: a request has no answer, or a lease does not end.
        """
        self._calming = True
        nodes = [node for node in self._world.nodes if self._takes_part(node)]
        self._until("a request is not answered", self._answered_all)
        self._outlive_leases(nodes)
        self._bring_watchers_up_to_date(nodes)
        for number, node in enumerate(nodes):
            self._read_all(Client(f"final{number}", node.id, self._chance), node)
        self._compare_members(nodes)

    def _takes_part(self, node: Node) -> bool:
        leader = self._world.cluster.leader
        return node.runs and leader is not None and node.id in leader.parts.conf.voters

    def _until(self, what: str, condition: Callable[[], bool], timeouts: int = 12) -> None:
        plan = self._world.plan
        patience_ms = plan.limits.request_timeout_ms + timeouts * plan.timeout_ms
        for _ in range(patience_ms // plan.ticks.tick_ms):
            self._attend()
            if condition():
                return
            self._world.let_pass()
        fail(what)

    def _answered_all(self) -> bool:
        """Whether the members have answered all calls, including those of clients that timed
        out."""
        live = [wire for wire in self._wires.values() if wire.alive]
        return not any(wire.waits for wire in live if self._takes_part(wire.node))

    def _outlive_leases(self, nodes: list[Node]) -> None:
        """Wait until all leases have ended. Without renewals, that takes their TTL, two election
        timeouts and a second. A member that is behind may apply their end later.

        Lost requests have timed out by then too, and their places in the queues are free.
        """
        world = self._world
        timeout = (world.plan.limits.request_timeout_ms + world.plan.timeout_ms) / 1_000
        timeout_s = max(2, *TTL_SECONDS) + 2 * world.plan.timeout_ms / 1_000 + EXPIRY_GRACE_SECONDS
        over, free = world.now + timeout_s, world.now + timeout
        while world.now < free or (world.now < over and any(map(has_leases, nodes))):
            world.let_pass()
            self._attend()  # a stream repeats a renewal for which the member had no room
        newest = max(nodes, key=lambda node: node.applied, default=None)
        if newest is not None and (left := newest.machine.leases()):
            fail("a lease outlives its time", member=newest.id, leases=left)
        timeouts = equal_timeouts(world.plan)  # the member may need a snapshot
        self._until("a member keeps a lease", lambda: not any(map(has_leases, nodes)), timeouts)

    def _read_all(self, client: Client, node: Node) -> None:
        leases: list[Request] = [LeaseTimeToLive(lease) for lease in self.workload.leases[-4:]]
        reads: list[Request] = [Range(EVERY, EVERY), Range(EVERY, EVERY, serializable=True)]
        self._last = self._ask_at_last(client, node, reads[0])
        for request in reads[1:] + leases:
            self._ask_at_last(client, node, request)

    def _ask_at_last(self, client: Client, node: Node, request: Request) -> Asked:
        wire = self._wire(node)
        assert wire is not None
        asked = self._ask(client, wire, request)
        self._until("the last request is not answered", lambda: client.asked is None)
        if asked.response is None:
            fail("the last request is refused", member=node.id, error=asked.error)
        return asked

    def _bring_watchers_up_to_date(self, nodes: list[Node]) -> None:
        for watcher in self.watchers:
            wire = self._wire(self._chance.choice(nodes))
            assert wire is not None
            if watcher.wire is not None and watcher.wire.node not in nodes:
                watcher.leave()
            watcher.settle(wire, self.recorder.revision)
        # A watcher that starts at the next revision gets a progress notification only after that
        # revision exists.
        last = Client("last", nodes[0].id, self._chance)
        self._ask_at_last(last, nodes[0], Put(KEYS[0], b"last"))
        revision = self.recorder.revision

        def up_to_date() -> bool:
            late = [each for each in self.watchers if not each.up_to_date(revision)]
            for watcher in late:
                watcher.settle(watcher.wire or self._wires[nodes[0].id], revision)
                watcher.ask_progress()
            return not late

        self._until("a watcher is not brought up to date", up_to_date)
        for watcher in self.watchers:
            watcher.leave(revision)

    def _compare_members(self, nodes: list[Node]) -> None:
        for node in nodes:
            machine = node.machine
            hashed = machine.hash_kv(0)
            assert not isinstance(hashed, Refusal), hashed
            self.recorder.hashed(node.id, machine.revision, hashed, machine.compact_revision)

    # The judgement.

    def history(self) -> History:
        """The history of all clients. After `judge`, the log resolves unknown outcomes."""
        return self.recorder.history(self.committed_log)

    def judge(self) -> None:
        """Compare the clients' answers with the log, then run all checks of `tools.check`.

        Raises: SimulationFailed: a check fails. If a check cannot decide, the run is void.
        """
        replay = self.committed_log.replay(self.recorder.asked)
        if replay.objections:
            fail("the log does not agree with what clients were told", why=replay.objections[:3])
        self._compare_last_state(replay.store)
        objected = objections(self.history(), BOUNDS)
        if result_of(objected) is Result.VIOLATED:
            fail("a judge objects", verdicts=PlainText(explain(objected)))
        self._world.void |= bool(objected)

    def _compare_last_state(self, store: ModelStore) -> None:
        """Compare the final read with the replayed log."""
        if self._last is not None and isinstance(self._last.response, RangeResponse):
            shown = self._last.response
            wrong = differences(store, {kv.key: kv for kv in shown.kvs})
            if wrong or shown.revision != store.revision:
                fail("the last state is not that of the log", keys=wrong)


class PlainText(str):
    """Text without quotes in the trace."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


def _action(kind: str) -> Callable[[World, Node], None]:
    def act(world: World, node: Node) -> None:
        clients: Clients | None = world.clients
        if clients is not None:
            clients.act(kind, node)

    return act


CLIENT_WEIGHTS: Final = {
    "put": 8.0,
    "read": 7.0,
    "txn": 3.0,
    "delete": 1.5,
    "compact": 0.6,
    "lease": 3.0,
    "watch": 3.0,
    "hash": 0.4,
}
CLIENT_ACTIONS: Final = {kind: _action(kind) for kind in CLIENT_WEIGHTS}


def has_leases(node: Node) -> bool:
    """Whether the member has any lease."""
    return bool(node.machine.leases())
