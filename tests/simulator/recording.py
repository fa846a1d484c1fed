"""Records a run for the dashboard's replay: all messages and all changes of the members.

    make sim SEED=17 REPLAY=run.json      then: conclave dashboard, Replay, open the file

Recording changes nothing about the run.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from conclave.node.peers.messages import Parcel
from conclave.node.raft.errors import LogError
from conclave.node.raft.ready import Role
from conclave.tools.drill.report.replay import Message, NodeState, Replay, Step, encode
from conclave.transport.mesh.frame import Channel
from tests.simulator.network import describe_message
from tests.simulator.observer import Observer
from tests.simulator.world import World
from tests.support.member_cluster import Node
from tests.support.memory.mesh import Packet

ENTRIES_SHOWN = 12
STEPS_MAX = 100_000
EVERYDAY = "Heartbeat"
"""Arrivals of these messages are not steps of their own."""
ROLES = {
    Role.FOLLOWER: "follower",
    Role.PRE_CANDIDATE: "candidate",
    Role.CANDIDATE: "candidate",
    Role.LEADER: "leader",
}
_decode = msgspec.msgpack.Decoder(Parcel).decode


class Recording(Observer):
    """The steps and messages of one run, up to `STEPS_MAX` each."""

    def __init__(self, world: World) -> None:
        """Start recording. Call it before the run."""
        self._world = world
        self._steps: list[Step] = []
        self._messages: list[Message] = []
        self._sent: dict[int, Message] = {}
        """Messages under way, by the ID of their packet."""
        self._packets: list[Packet] = []
        self._states: dict[int, NodeState] = {}
        self._cuts: tuple[str, ...] = ()
        network, trace = world.network, world.trace
        self._post, self._deliver, self._say = network.post, network._deliver, trace.say
        network.post = self._posted  # type: ignore[method-assign]
        network._deliver = self._delivered  # type: ignore[method-assign]
        trace.say = self._add_event  # type: ignore[method-assign]
        world.observers.append(self)

    def write(self, path: Path) -> None:
        """Write the file."""
        names = tuple(f"n{node.id}" for node in self._world.nodes)
        title = f"simulator, seed {self._world.plan.seed}"
        replay = Replay(title=title, nodes=names, steps=self._steps, messages=self._messages)
        path.write_bytes(encode(replay))

    def stepped(self, node: Node | None) -> None:
        """Record the changes of the members."""
        for each in [node] if node is not None else self._world.nodes:
            state, before = _state_of(each), self._states.get(each.id)
            if state != before:
                self._states[each.id] = state
                self._add(_change(before, state), each.id, state)

    def ended(self, node: Node) -> None:
        self._states[node.id] = NodeState(role="down")
        self._add("is down", node.id, self._states[node.id])

    def _add_event(self, node: int, verb: str, **facts: object) -> None:
        self._say(node, verb, **facts)
        text = " ".join(f"{name}={value}" for name, value in facts.items())
        self._add(f"{verb} {text}".strip()[:200], node, None)

    def _posted(self, packet: Packet) -> None:
        if packet.channel is not Channel.BULK and len(self._messages) < STEPS_MAX:
            parcel = _decode(packet.payload)
            text = "; ".join(describe_message(each) for each in [*parcel.messages, *parcel.calls])
            message = Message(
                sender=f"n{packet.sender}",
                to=f"n{packet.to}",
                text=text,
                sent=max(0, len(self._steps) - 1),
            )
            self._messages.append(message)
            self._sent[id(packet)] = message
            self._packets.append(packet)
        self._post(packet)

    def _delivered(self, packet: Packet) -> None:
        message = self._sent.pop(id(packet), None)
        if message is not None:
            message.arrived = len(self._steps)
            if not message.text.startswith(EVERYDAY):
                self._add(f"hears {message.text} of {message.sender}"[:200], packet.to, None)
        self._deliver(packet)

    def _add(self, text: str, node: int, state: NodeState | None) -> None:
        if len(self._steps) >= STEPS_MAX:
            return
        cuts = tuple(sorted(f"n{one}:n{other}" for one, other in self._world.network._cuts))
        changed = cuts if cuts != self._cuts else None
        self._cuts = cuts
        name = f"n{node}" if node else ""
        at_ms = float(self._world.trace.now_ms)
        self._steps.append(Step(at_ms=at_ms, text=text, node=name, state=state, cut=changed))


def _state_of(node: Node) -> NodeState:
    if not node.up:
        return NodeState(role="down")
    core = node.parts.core
    status, log = core.status(), core._raft.log
    first = max(log.first_index(), status.last_index - ENTRIES_SHOWN + 1)
    try:
        entries = tuple((index, log.term(index)) for index in range(first, status.last_index + 1))
    except LogError:
        entries = ()  # a snapshot is replacing the log
    role = "paused" if node.paused else ROLES[status.role]
    return NodeState(role=role, term=status.term, commit=status.commit, log=entries)


def _change(before: NodeState | None, now: NodeState) -> str:
    """Describe the change of a member."""
    if before is None or (before.role, before.term) != (now.role, now.term):
        return f"is {now.role} in term {now.term}"
    last, had = (state.log[-1] if state.log else (0, 0) for state in (now, before))
    if last != had:
        replaced = set(before.log) - set(now.log) and last[0] <= had[0]
        return f"{'replaces entries' if replaced else 'has entries'} up to {last[0]}"
    return f"knows {now.commit} as committed"
