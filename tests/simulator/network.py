"""The simulated network: lost, repeated and delayed frames, and cut links.

Time is counted in steps of the run, so a frame can arrive between any two of them. The product's
mesh keeps the order and delivers at most once. Raft tolerates less, so its messages are also
reordered and repeated here. Only snapshot chunks rely on the mesh: they may be lost or delayed, but
stay in order and are never repeated.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Sequence
from random import Random

import msgspec

from conclave.node.peers.messages import Parcel
from conclave.transport.mesh.frame import Channel
from tests.simulator.plan import Weather
from tests.simulator.trace import Trace
from tests.support.memory.mesh import MemoryNetwork, Packet

CALM = Weather()
TOLD = 0.5
"""Share of lost connections that the peers notice."""

_decode = msgspec.msgpack.Decoder(Parcel).decode


class SimulatedNetwork(MemoryNetwork):
    def __init__(self, notify: Callable[[int], None], rng: Random, trace: Trace) -> None:
        super().__init__(notify=notify)
        self.weather = CALM
        self.era = 0
        """Counts replacements of all cuts, so that a fault knows whether its own cut is still
        active."""
        self.steps_per_ms = 0.1
        """Average number of steps per millisecond."""
        self._chance = rng
        self._trace = trace
        self._clogs: dict[tuple[int, int], int] = {}
        self._bulk_due: dict[tuple[int, int], int] = {}

    # What the faults do.

    def steps(self, milliseconds: float) -> int:
        """Convert milliseconds to steps."""
        return int(milliseconds * self.steps_per_ms)

    def open(self, sender: int, to: int) -> bool:
        """Whether the link has neither a cut nor a clog."""
        return (sender, to) not in self._cuts and (sender, to) not in self._clogs

    def cut_all(self, ways: Iterable[tuple[int, int]]) -> None:
        """Cut exactly these links and restore all others."""
        self._cuts = set(ways)
        self.era += 1

    def cut_more(self, ways: Iterable[tuple[int, int]]) -> None:
        """Cut these links too."""
        self._cuts.update(ways)

    def join_ways(self, ways: Iterable[tuple[int, int]]) -> None:
        """Restore these links."""
        self._cuts.difference_update(ways)

    def clog(self, sender: int, to: int, milliseconds: float) -> None:
        """Delay everything on a link for a while."""
        self._clogs[sender, to] = self._step + self.steps(milliseconds)

    def calm_down(self) -> None:
        """End all faults. Delayed frames arrive with the next step."""
        self.heal()
        self._clogs.clear()
        self.weather = CALM
        self._delayed = [(self._step, order, packet) for _, order, packet in self._delayed]
        heapq.heapify(self._delayed)

    # What becomes of a frame.

    def _reaches(self, sender: int, to: int) -> bool:
        """Whether the peer notices the end of a connection. If peers always noticed, election
        timeouts would never be tested."""
        return self.open(sender, to) and self._chance.random() < TOLD

    def post(self, packet: Packet) -> None:
        """Send, delay, lose or repeat a frame."""
        trace = self._trace
        trace.sent(packet.sender, packet.to, packet.payload)
        way = (packet.sender, packet.to)
        lost = way in self._cuts
        weather = self.weather
        if not lost and weather is CALM and not self._clogs:
            if trace.shown:
                self._trace_letter(packet, "sends")
            self._deliver(packet)
            return
        lost = lost or self._chance.random() < weather.loss
        if trace.shown:
            self._trace_letter(packet, "loses" if lost else "sends")
        if not lost:
            self._send(packet, self._clogged(way) + self._delay(weather, packet.channel))
        if weather.duplicates and self._chance.random() < weather.duplicates:
            self._repeat(packet, weather)

    def _send(self, packet: Packet, delay: int) -> None:
        due = self._step + delay
        if packet.channel is Channel.BULK:
            way = (packet.sender, packet.to)
            due = self._bulk_due[way] = max(due, self._bulk_due.get(way, 0))
        if due <= self._step:
            self._deliver(packet)
            return
        self._order += 1
        heapq.heappush(self._delayed, (due, self._order, packet))

    def _clogged(self, way: tuple[int, int]) -> int:
        until = self._clogs.get(way)
        if until is None:
            return 0
        if until <= self._step:
            del self._clogs[way]
            return 0
        return until - self._step

    def _delay(self, weather: Weather, channel: Channel) -> int:
        delay = self.steps(weather.slow_ms) if weather.slow_channel in (None, channel) else 0
        if weather.reorder_steps:
            delay += self._chance.randrange(weather.reorder_steps + 1)
        if weather.delay_ms:
            delay += self.steps(self._chance.expovariate(1 / weather.delay_ms))
        return delay

    def _repeat(self, packet: Packet, weather: Weather) -> None:
        """Send copies later, even if the link is cut by then."""
        if packet.channel is Channel.BULK:
            return
        for _ in range(self._chance.randrange(1, weather.copies_max + 1)):
            late = self._chance.random() ** 3 * weather.repeat_ms
            self._send(packet, 1 + self.steps(late))

    def _trace_letter(self, packet: Packet, verb: str) -> None:
        facts: dict[str, object] = {"to": packet.to, "channel": packet.channel.name}
        if packet.channel is not Channel.BULK:
            parcel = _decode(packet.payload)
            said: Sequence[object] = [*parcel.messages, *parcel.calls]
            facts["said"] = "; ".join(describe_message(message) for message in said)
        else:
            facts["bytes"] = len(packet.payload)
        self._trace.show(packet.sender, verb, facts)


def describe_message(message: object) -> str:
    """A message as text, with lists shortened to their length."""
    fields = msgspec.structs.asdict(message)  # type: ignore[arg-type]
    fields_text = [
        f"{name}={f'[{len(value)}]' if isinstance(value, list | bytes) else value}"
        for name, value in fields.items()
        if name not in ("sender", "to") and value not in (0, False)
    ]
    return f"{type(message).__name__}({' '.join(fields_text)})"
