"""Messages between the drill's process and the probe, which runs the load: JSON lines on a socket.

request           answer
StartLoad         Started, or Trouble
AskLive           Live
Stop              Recording, or Trouble
(end of input)    none: the probe stops the load, deletes its keys and ends
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from conclave.tools.scenario.plan.drill import Workload
from conclave.transport.tls import ClientFiles

REPLAY: Final = "replay"
"""The subscription that watches all changes again after the load."""
LATE_MAX_NS: Final = 500_000_000
"""The probe skips operations that are overdue by more than this."""


class StartLoad(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """Start a load."""

    workload: Workload
    endpoints: tuple[str, ...]
    history: str
    """Path of the file to write."""
    seed: int
    tls: ClientFiles | None = None
    token: str = ""
    login: tuple[str, str] | None = None
    """User and password, for members that do not know the token any more."""


class AskLive(msgspec.Struct, frozen=True, tag=True):
    """Ask for live figures."""

    halt: bool = False
    """Also end the requests of all clients."""


class Stop(msgspec.Struct, frozen=True, tag=True):
    """Stop the load, wait up to `patience_s` for the cluster to serve, and read the final state."""

    patience_s: float


class Started(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """The load runs."""

    began_ns: int
    """CLOCK_MONOTONIC, like all times here."""
    began_at_ms: float
    """The same time by the wall clock, since the epoch."""


class Live(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """Figures of the last two seconds, from operations that have ended."""

    acked_per_s: float
    """Operations of all kinds."""
    write_p99_ms: float | None
    """From when the writes were due; None = no write was acknowledged."""
    failed_per_s: float
    """Operations that were not acknowledged."""
    late_p99_ms: float
    """How late the probe sends its requests, which limits the precision of all latencies."""
    served_ms: float | None = None
    """The longest latency among the last writes of the client that fails over; None = one of them
    failed."""
    silent_ms: float = 0.0
    """Time since the last of these writes."""
    unavailable_ms: float = 0.0
    """Time since one of them was acknowledged."""


class Recording(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """The history on disk, and the time of the load in it. The final read follows `ended_ns`."""

    history: str
    """Path of the file. `tools.check.lines.read_history` reads it."""
    began_ns: int
    ended_ns: int
    began_at_ms: float
    interval_ms: float
    """Time between two writes of one client."""
    settled: bool = True
    """False if the final state is not known, because the cluster did not serve in time."""
    note: str = ""
    """What is missing in the final state, as text."""
    busiest: float = 0.0
    """Processes that ran or waited for a processor, on average over the busiest seconds."""
    endpoints: int = 0
    """How many were asked for the final state; 0 = not recorded."""

    def at_ms(self, monotonic_ns: int) -> float:
        """Convert to milliseconds since the load began."""
        return (monotonic_ns - self.began_ns) / 1e6


class Trouble(msgspec.Struct, frozen=True, tag=True):
    """The request failed."""

    reason: str


Question: TypeAlias = AskLive | Stop
Reply: TypeAlias = Started | Live | Recording | Trouble

encode: Final = msgspec.json.Encoder().encode
decode_order: Final = msgspec.json.Decoder(StartLoad).decode
decode_question: Final[msgspec.json.Decoder[Question]] = msgspec.json.Decoder(Question)
decode_reply: Final[msgspec.json.Decoder[Reply]] = msgspec.json.Decoder(Reply)
