"""Draws the steps of a drill from a seed. Pure: equal arguments give equal steps.

Each round injects a fault, waits, ends the fault and waits until all members have caught up. So
every round begins with a healthy cluster, and its cost does not depend on the round before. Most
rounds leave a majority of the nodes alone.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import Final

from conclave.cluster.model.quorum import quorum_of
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.step import (
    Kill,
    Link,
    Partition,
    Pause,
    Replace,
    Restart,
    Sleep,
    Slow,
    Start,
    Step,
    Transfer,
    Wait,
)

MAJORITY_LOST: Final = 0.15
"""Share of rounds that may take the majority away."""
BY_ROLE: Final = 0.4
"""Share of rounds with one victim that select it by role instead of by name."""
HOLD_MS: Final = (500, 4_000)
RECOVERY_MS: Final = 30_000.0
TICK_MS: Final = 10
"""Durations are rounded to this, so that a plan is easy to read."""


@dataclass(frozen=True, slots=True)
class Round:
    """The random choices of a round that all kinds of faults share."""

    random: Random
    names: tuple[str, ...]
    hold_ms: int
    victims: tuple[str, ...]
    """Selectors without duplicates."""
    keeps_majority: bool
    """Whether the other nodes form a majority."""


def draw(
    seed: int,
    kinds: Sequence[str],
    every_ms: tuple[float, float],
    for_ms: float,
    names: Sequence[str],
) -> tuple[Step, ...]:
    """Draw rounds until their pauses and faults add up to `for_ms`.

    Args:
        kinds: keys of `KINDS`.
        every_ms: shortest and longest pause before a round.
    """
    random = Random(seed)  # noqa: S311  no secrets
    steps: list[Step] = []
    passed_ms = 0.0
    while passed_ms < for_ms:
        lull_ms = _duration(random, *every_ms)
        drawn = _round(random, tuple(names))
        faults = KINDS[random.choice(list(kinds))](drawn)
        steps += [Sleep(for_ms=lull_ms), *faults, Sleep(for_ms=drawn.hold_ms), Start()]
        steps += [Wait(until=until, timeout_ms=RECOVERY_MS) for until in ("ready", "converged")]
        passed_ms += lull_ms + drawn.hold_ms
    return tuple(steps)


def chaos_drill(
    seed: int,
    kinds: Sequence[str],
    every_ms: tuple[float, float],
    for_ms: float,
    names: Sequence[str],
) -> Drill:
    """Draw a drill for a cluster with nodes of these names."""
    return Drill(
        name="chaos" if len(kinds) > 1 else kinds[0],
        title=f"Random faults from seed {seed}: {', '.join(kinds)}",
        seed=seed,
        steps=draw(seed, kinds, every_ms, for_ms, names),
    )


def windows(
    seed: int,
    kinds: Sequence[str],
    every_ms: tuple[float, float],
    for_ms: float,
    window_ms: float,
    names: Sequence[str],
) -> list[Drill]:
    """Split a long time into drills that are judged one by one, each with its own seed."""
    count = max(1, round(for_ms / window_ms))
    each_ms = for_ms / count
    return [chaos_drill(seed + n, kinds, every_ms, each_ms, names) for n in range(count)]


def _round(random: Random, names: tuple[str, ...]) -> Round:
    spare = len(names) - quorum_of(len(names))
    keeps_majority = random.random() >= MAJORITY_LOST and spare > 0
    count = random.randint(1, spare) if keeps_majority else random.randint(spare + 1, len(names))
    victims = tuple(sorted(random.sample(names, count)))
    if count == 1 < len(names) and random.random() < BY_ROLE:
        victims = (random.choice(("leader", "any-follower")),)
    return Round(random, names, _duration(random, *HOLD_MS), victims, keeps_majority)


def _duration(random: Random, lo: float, hi: float) -> int:
    return round(random.uniform(lo, hi) / TICK_MS) * TICK_MS


# Kinds of rounds.

Steps = tuple[Step, ...]


def _kill(drawn: Round) -> Steps:
    return (Kill(nodes=drawn.victims),)


def _power_loss(drawn: Round) -> Steps:
    return (Kill(nodes=drawn.victims, power_loss=True),)


def _pause(drawn: Round) -> Steps:
    return (Pause(nodes=drawn.victims, for_ms=drawn.hold_ms),)


def _restart(drawn: Round) -> Steps:
    return (Restart(nodes=drawn.victims),)


def _transfer(_: Round) -> Steps:
    return (Transfer(),)


def _replace(drawn: Round) -> Steps:
    return (Replace(nodes=("any-follower",)),) if len(drawn.names) > 2 else _restart(drawn)


def _partition(drawn: Round) -> Steps:
    """Isolate the victims, in one or both directions, or form a ring or bridge."""
    hold_ms = drawn.hold_ms
    if len(drawn.names) == 1:  # it has no links
        return _pause(drawn)
    if drawn.keeps_majority and len(drawn.names) > 2 and drawn.random.random() < 0.3:
        return (Partition(shape=drawn.random.choice(("ring", "bridge")), for_ms=hold_ms),)
    if drawn.keeps_majority:
        one_way = drawn.random.random() < 0.3
        return (Partition(groups=(drawn.victims,), one_way=one_way, for_ms=hold_ms),)
    each = tuple((name,) for name in drawn.names)
    return (Partition(groups=each, majority_lost=True, for_ms=hold_ms),)


def _delay(drawn: Round) -> Steps:
    delay_ms = _duration(drawn.random, 10, 100)
    return (Link(ways=("all",), delay_ms=delay_ms, jitter_ms=delay_ms / 2, for_ms=drawn.hold_ms),)


def _loss(drawn: Round) -> Steps:
    share = drawn.random.choice((0.01, 0.05, 0.2))
    return (Link(ways=("all",), loss=share, duplicate=share, reorder=share, for_ms=drawn.hold_ms),)


def _cpu(drawn: Round) -> Steps:
    return (Slow(nodes=drawn.victims, cpu=0.2, for_ms=drawn.hold_ms),)


def _disk(drawn: Round) -> Steps:
    fsync_ms = _duration(drawn.random, 10, 200)
    return (Slow(nodes=drawn.victims, fsync_ms=fsync_ms, for_ms=drawn.hold_ms),)


def _clock(drawn: Round) -> Steps:
    clock_ms = _duration(drawn.random, -60_000, 60_000) or TICK_MS
    rate = drawn.random.choice((0.9, 1.0, 1.1))
    return (Slow(nodes=drawn.victims, clock_ms=clock_ms, clock_rate=rate, for_ms=drawn.hold_ms),)


KINDS: Final[Mapping[str, Callable[[Round], Steps]]] = {
    "kill": _kill,
    "power-loss": _power_loss,
    "pause": _pause,
    "restart": _restart,
    "transfer": _transfer,
    "replace": _replace,
    "partition": _partition,
    "delay": _delay,
    "loss": _loss,
    "cpu": _cpu,
    "disk": _disk,
    "clock": _clock,
}
"""The kinds that `conclave drill chaos --faults` accepts."""
ETCD_KINDS: Final = tuple(it for it in KINDS if it not in ("power-loss", "loss", "disk", "clock"))
"""Those that the etcd engine supports."""
