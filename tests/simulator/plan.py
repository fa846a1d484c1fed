"""The settings of a run: members, limits, and the faults with their rates.

Each seed draws its own subset of faults, about half of them, and its own rates. With all faults at
once, a run rarely makes progress. Each family concentrates on one area:

    steady      faults only
    churn       membership changes
    tiny        all limits at their minimum, so that every queue gets full
    compaction  log and history are compacted every few entries
    leases      mainly leases, keep-alives and watches
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

from conclave.node.config import Limits, Ticks
from conclave.node.lease import expiry
from conclave.node.machine import history, kv, long_effects, record
from conclave.node.member import applier, loop
from conclave.node.storage import disk, log_retention, purge, snapshots
from conclave.node.watch import batch, hub
from conclave.store.config import StoreConfig
from conclave.transport.mesh.frame import Channel

FAMILIES = ("steady", "churn", "tiny", "compaction", "leases")
SIZES = (1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 7)
STEPS = 5_000
TICKS = Ticks(tick_ms=50, heartbeat=2, election=10)
"""The election timeout is the product's 500 ms, but with fewer ticks, which saves turns."""
PACE = ("turn", "sync", "tick")
"""The actions that drive the cluster. All others are faults and requests."""

CONSTANTS: dict[str, tuple[Any, float]] = {
    "FRAMES_PER_TURN": (loop, loop.FRAMES_PER_TURN),
    "ENTRIES_PER_SLICE": (loop, loop.ENTRIES_PER_SLICE),
    "SLICES_PER_TURN": (loop, loop.SLICES_PER_TURN),
    "COMPACT_RECORDS": (loop, loop.COMPACT_RECORDS),
    "CATCH_UP_REVISIONS": (loop, loop.CATCH_UP_REVISIONS),
    "PREPARED_STEPS": (applier, applier.PREPARED_STEPS),
    "STEP_KEYS": (kv, kv.STEP_KEYS),
    "SEGMENT_RECORDS": (long_effects, long_effects.SEGMENT_RECORDS),
    "LOOKED_RECORDS": (history, history.LOOKED_RECORDS),
    "INLINE_BYTES_MAX": (record, record.INLINE_BYTES_MAX),
    "LOADED_LEASES": (expiry, expiry.LOADED_LEASES),
    "STAGED_RECORDS_MAX": (disk, disk.STAGED_RECORDS_MAX),
    "PURGE_RECORDS": (purge, purge.PURGE_RECORDS),
    "BLOCKING_RECORDS": (purge, purge.BLOCKING_RECORDS),
    "KEPT_BYTES_MIN": (log_retention, log_retention.KEPT_BYTES_MIN),
    "SHARED_EVENTS_MAX": (batch, batch.SHARED_EVENTS_MAX),
    "TURN_COST": (hub, hub.TURN_COST),
    "WINDOW": (snapshots, snapshots.WINDOW),
    "RETRY_SECONDS": (snapshots, snapshots.RETRY_SECONDS),
    "SILENCE_SECONDS_MAX": (snapshots, snapshots.SILENCE_SECONDS_MAX),
}
"""Constants that a plan can change, with their module and default."""


@dataclass(frozen=True)
class Weather:
    """The worst state of the network. Shares refer to frames, times are in milliseconds."""

    loss: float = 0.0
    duplicates: float = 0.0
    copies_max: int = 1
    repeat_ms: int = 0
    """Maximum delay of a copy."""
    reorder_steps: int = 0
    delay_ms: int = 0
    """Mean of a random delay."""
    slow_ms: int = 0
    """A delay that is the same for all frames."""
    slow_channel: Channel | None = None
    """The only channel with that delay; None = all."""


@dataclass(frozen=True)
class Plan:
    """The settings of one run."""

    seed: int
    family: str = "steady"
    members: int = 3
    spares: int = 0
    """Number of members that may join."""
    steps: int = STEPS
    ticks: Ticks = TICKS
    limits: Limits = field(default_factory=Limits)
    store_config: StoreConfig = field(default_factory=StoreConfig)
    constants: Mapping[str, float] = field(default_factory=dict)
    """Values for CONSTANTS that differ from the default."""
    weights: Mapping[str, float] = field(default_factory=dict)
    """Relative rate of each action. Missing actions never happen."""
    skipped: frozenset[str] = frozenset()
    """Actions that are drawn but do nothing, so that the rest of the run stays the same."""
    skipped_steps: frozenset[int] = frozenset()
    """The same for single actions, by step."""
    weather: Weather = Weather()
    down_ms: tuple[int, int] = (0, 1_000)
    """Range of the time that a killed member stays down."""
    pause_ms: tuple[int, int] = (100, 4_000)
    tick_rates: tuple[float, ...] = ()
    """Clock rate of each member. Missing ones are 1.0."""
    stable_timeouts: int = 20
    """Number of election timeouts for which the leader must not change in the liveness phase."""

    @property
    def timeout_ms(self) -> int:
        """The election timeout T."""
        return self.ticks.election * self.ticks.tick_ms

    @contextmanager
    def in_force(self) -> Iterator[None]:
        """Apply the plan's constants to the product."""
        for name, (module, usual) in CONSTANTS.items():
            setattr(module, name, self.constants.get(name, usual))
        try:
            yield
        finally:
            for name, (module, usual) in CONSTANTS.items():
                setattr(module, name, usual)

    def without(self, *actions: str) -> Plan:
        """The plan without the effects of these actions."""
        return replace(self, skipped=self.skipped.union(actions))

    def describe(self) -> str:
        """The settings as a few lines of text."""
        faults = sorted(set(self.weights) - self.skipped)
        usual, usual_store = Limits(), StoreConfig()
        limits = {
            name: getattr(self.limits, name)
            for name in self.limits.__dataclass_fields__
            if getattr(self.limits, name) != getattr(usual, name)
        }
        store = {
            name: getattr(self.store_config, name)
            for name in self.store_config.__slots__
            if getattr(self.store_config, name) != getattr(usual_store, name)
        }
        return "\n".join(
            [
                f"seed {self.seed}: {self.family}, {self.members} members, {self.spares} spares, "
                f"{self.steps} steps, tick {self.ticks.tick_ms} ms, "
                f"heartbeat {self.ticks.heartbeat}, election {self.ticks.election}",
                f"  actions {' '.join(f'{name}:{self.weights[name]:.3g}' for name in faults)}",
                f"  {self.weather}",
                f"  down {self.down_ms} ms, pause {self.pause_ms} ms, tick rates {self.tick_rates}",
                f"  limits {limits}",
                f"  store {store}, per turn {dict(self.constants)}",
            ]
        )


def draw(seed: int, weights: Mapping[str, float], family: str | None = None) -> Plan:
    """Draw the plan of a seed. `weights` are the default weights of all actions."""
    rng = Random(f"plan/{seed}")
    drawn = rng.choice(FAMILIES)
    family = family or drawn
    members = rng.choice(SIZES)
    ticks = Ticks(tick_ms=50, heartbeat=rng.choice([1, 2, 3]), election=rng.choice([10, 10, 12]))
    limits, store_config, constants = _limits(rng, family)
    down_ms = rng.choice([(0, 100), (0, 1_000), (0, 1_000), (2_000, 20_000)])
    drawn_weights = _swarm(rng, weights, family, members)
    if rng.random() < 0.15:
        _hand_over(drawn_weights)
    if down_ms[1] > 10_000:  # long absences are rare, or most members would always be down
        for name in KILLS:
            drawn_weights[name] = drawn_weights.get(name, 0.0) / 5
    return Plan(
        seed=seed,
        family=family,
        members=members,
        spares=rng.randrange(2, 5) if family == "churn" else 0,
        ticks=ticks,
        limits=limits,
        store_config=store_config,
        constants={**constants, **_long_requests(seed)},
        weights=drawn_weights,
        weather=_slowed(_weather(rng), seed),
        down_ms=down_ms,
        pause_ms=rng.choice([(50, 500), (100, 4_000), (2_000, 20_000)]),
        tick_rates=_tick_rates(rng, members),
        stable_timeouts=_stable_timeouts(rng),
    )


def _stable_timeouts(rng: Random) -> int:
    """Usually short, because watching an idle cluster takes much of a run's time."""
    drawn = rng.random()
    return 100 if drawn < 0.04 else 15 if drawn < 0.2 else 2


KILLS = ("kill", "kill_leader", "kill_all")
CHURN = (
    "add",
    "promote",
    "remove",
    "replace",
    "race",
    "readd",
    "promote_and_transfer",
    "borrow_url",
    "expel",
    "estrange",
    "hang_behind_change",
)
FAULTS_BY_FAMILY: dict[str, tuple[str, ...]] = {
    "steady": (),
    "churn": (*CHURN, "strand"),
    "tiny": (),
    "compaction": ("compact", "kill", "outrun"),
    "leases": ("lease", "watch"),
}
"""Faults that a family always has."""
REQUESTS = ("put", "read", "txn", "delete", "compact", "lease", "watch", "hash")
"""Actions that are not reduced in harsh runs."""


def _swarm(
    rng: Random, weights: Mapping[str, float], family: str, members: int
) -> dict[str, float]:
    """Draw a subset of the actions with random rates."""
    drawn: dict[str, float] = {}
    kept = FAULTS_BY_FAMILY[family]
    # Most situations need a cluster that makes progress between faults. At 1.0, there are several
    # faults per second, and one client request in ten succeeds.
    harshness = rng.choice([0.05, 0.1, 0.3, 1.0])
    turns = rng.choice([0.8, 1.5, 3.0])  # per member between two ticks
    for name, weight in weights.items():
        on, factor = rng.random() < 0.5, rng.choice([0.3, 1.0, 1.0, 2.0])
        if name in PACE:
            drawn[name] = weight * (members * turns if name != "tick" else 1.0)
        elif name in CHURN and family != "churn":
            continue
        elif on or name in kept or name in ("put", "read"):
            drawn[name] = weight * factor * (1.0 if name in REQUESTS else harshness)
    return drawn


def _hand_over(weights: dict[str, float]) -> None:
    """Make leaders change often without killing them, so that proposals are repeated and forwards
    reach the wrong leader."""
    weights.update(transfer=3.0, isolate_leader=1.0, weather=1.5, pause=1.0)
    for name in KILLS:
        weights.pop(name, None)


def _weather(rng: Random) -> Weather:
    def maybe(value: Any, otherwise: Any) -> Any:
        return value if rng.random() < 0.5 else otherwise

    return Weather(
        loss=maybe(rng.uniform(0, 0.3), 0.0),
        duplicates=maybe(rng.uniform(0, 0.5), 0.0),
        copies_max=rng.randrange(1, 4),
        repeat_ms=rng.choice([100, 1_000, 10_000, 60_000]),
        reorder_steps=maybe(rng.randrange(51), 0),
        delay_ms=maybe(rng.randrange(1, 101), 0),
    )


def _long_requests(seed: int) -> dict[str, float]:
    """In a third of the runs, a few keys or leases take the ways that are made for millions."""
    rng = Random(f"long/{seed}")
    if rng.random() >= 1 / 3:
        return {}
    return {
        "SEGMENT_RECORDS": rng.choice([1, 5]),
        "LOOKED_RECORDS": 1,
        "INLINE_BYTES_MAX": 10,
        "LOADED_LEASES": 1,
        "SHARED_EVENTS_MAX": 1,
        "PURGE_RECORDS": rng.choice([3, 1_000]),
        "STAGED_RECORDS_MAX": rng.choice([4, 1_000]),
        "TURN_COST": rng.choice([20, 200]),
        "BLOCKING_RECORDS": rng.choice([3, 1_000]),
        "KEPT_BYTES_MIN": rng.choice([500, 1 << 20]),
    }


def _slowed(weather: Weather, seed: int) -> Weather:
    """Give a quarter of the runs slow links, up to a round trip of more than a second."""
    rng = Random(f"slow/{seed}")
    if rng.random() >= 0.25:
        return weather
    channel = rng.choice([None, None, Channel.CONTROL, Channel.APPEND])
    return replace(weather, slow_ms=rng.randrange(100, 700), slow_channel=channel)


def _tick_rates(rng: Random, members: int) -> tuple[float, ...]:
    rates = tuple(rng.choice([0.5, 0.75, 1.0, 1.5, 2.0]) for _ in range(members))
    return rates if rng.random() < 0.3 else ()


def _limits(rng: Random, family: str) -> tuple[Limits, StoreConfig, dict[str, float]]:
    """Draw limits that a run can reach, except in the steady family."""
    limits = Limits(
        snapshot_count=rng.choice([40, 200]),
        log_entries_kept=rng.choice([8, 30]),
        snapshot_chunk_bytes=rng.choice([300, 2_000, 100_000]),
        snapshot_streams_max=rng.choice([1, 2]),
        request_timeout_ms=rng.choice([1_500, 1_500, 10_000]),
        watch_progress_notify_interval_ms=1_000,
        append_bytes_max=rng.choice([300, 4_000, 200_000]),
        inflight_messages_max=rng.choice([2, 8, 64]),
        max_request_bytes=10_000,
        uncommitted_bytes_max=rng.choice([20_000, 1_000_000]),
        apply_bytes_max=rng.choice([400, 10_000]),
    )
    store_config = StoreConfig(
        queue_batches_max=rng.choice([2, 5, 1_024]),
        tail_bytes_max=rng.choice([500, 100_000]),
        sweep_records=rng.choice([8, 100]),
    )
    constants: dict[str, float] = {}
    if store_config.queue_batches_max < 10:
        constants["RETRY_SECONDS"] = (
            0.1  # a full queue refuses, and the sender retries after this time
        )
    if family == "tiny":
        limits, store_config, constants = _tiny(rng, limits)
    elif family == "compaction":
        kept = rng.randrange(1, 10)
        limits = replace(
            limits,
            snapshot_count=rng.randrange(kept + 1, 50),
            log_entries_kept=kept,
            log_entries_held_max=rng.choice([2 * kept, 100_000]),
        )
        constants["PREPARED_STEPS"] = constants["STEP_KEYS"] = (
            1  # lets a compaction happen during a deletion
        )
    elif family == "leases":
        limits = replace(limits, lease_checkpoint_interval_ms=1_000)
    if rng.random() < 0.5:
        constants["SILENCE_SECONDS_MAX"] = 1.0  # lets senders give up on live receivers
    return limits, store_config, constants


def _tiny(rng: Random, limits: Limits) -> tuple[Limits, StoreConfig, dict[str, float]]:
    limits = replace(
        limits,
        append_bytes_max=rng.choice([1, 64, 64]),
        inflight_messages_max=1,
        inflight_bytes_max=rng.choice([64, 300]),
        uncommitted_bytes_max=10_001,
        apply_bytes_max=rng.choice([1, 64]),
        pending_reads_max=rng.choice([1, 3]),
        pending_proposals_max=rng.choice([1, 4]),
        apply_lag_entries_max=rng.choice([1, 5]),
        snapshot_chunk_bytes=64,
        snapshot_streams_max=1,
        snapshot_count=10,
        log_entries_kept=2,
        log_entries_held_max=rng.choice([2, 20]),
    )
    store_config = StoreConfig(queue_batches_max=1, tail_bytes_max=64, sweep_records=1)
    constants: dict[str, float] = {
        "FRAMES_PER_TURN": rng.choice([1, 2]),
        "ENTRIES_PER_SLICE": 1,
        "SLICES_PER_TURN": rng.choice([1, 2]),
        "COMPACT_RECORDS": rng.choice([1, 3]),
        "CATCH_UP_REVISIONS": rng.choice([1, 3]),
        "PREPARED_STEPS": 1,
        "STEP_KEYS": 1,
        "WINDOW": rng.choice([1, 2, 4]),
        "RETRY_SECONDS": 0.1,
    }
    return limits, store_config, constants
