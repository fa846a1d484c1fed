"""Draws the case of a seed. Consecutive seeds rotate through the causes, engines and sizes."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random

from msgspec import Struct

GROUPS = {"single": 80, "healthy": 20, "pairs": 10, "past": 10}
"""Each group with its number of cases."""
ENGINES = ("conclave", "etcd")
METHODS: dict[str, dict[str, tuple[float, float]]] = {
    # The delay of a sync in ms.
    "disk": {"strace": (40, 400), "slow-fsync": (40, 400)},
    # The percentage of the time that the member is stopped, or of its needed CPU time that it gets.
    "cpu": {"stop-cycles": (50, 92), "cgroup": (20, 70), "slow-cpu": (20, 70)},
    # The percentage of lost packets, or the delay in ms.
    "network": {
        "peer-loss": (5, 35),
        "host-loss": (5, 35),
        "cut": (100, 100),
        "link-delay": (20, 250),
        "link-loss": (10, 50),
        "one-link-delay": (20, 250),
        "partition": (100, 100),
    },
    # The number of clients, or of watchers.
    "load": {"puts": (100, 1000), "ranges": (8, 64), "txns": (30, 300), "watches": (1000, 8000)},
    # The percentage of the quota. Above 100, clients write until the alarm is raised.
    "space": {"live-keys": (85, 105), "history": (85, 105)},
    "down": {"kill": (0, 0), "terminate": (0, 0), "stop": (0, 0)},
}
"""The methods of each cause, with the range of their strength."""
PAST = {
    "disk": {"strace": (1200, 2500), "slow-fsync": (1200, 2500)},
    "cpu": {"stop-cycles": (85, 95)},
    "network": {"cut": (100, 100), "partition": (100, 100), "link-loss": (70, 90)},
    "down": {"kill": (0, 0), "stop": (0, 0)},
}
"""The methods and strengths that can cause an election or a degraded period."""
ON_HOSTS = {"peer-loss", "host-loss", "cut"}
INJECTED = {"slow-fsync", "slow-cpu", "link-delay", "link-loss", "one-link-delay", "partition"}
"""These need a local cluster."""
UNSUPPORTED = {"conclave": ON_HOSTS, "etcd": {"slow-fsync"}}
"""conclave's nodes all run on one host, and etcd uses the disk directly."""
CPU_LIMITS = {"cgroup", "slow-cpu"}
REMOVES_MEMBER = {"cut", "partition", *METHODS["down"]}


class Fault(Struct, frozen=True):
    cause: str
    method: str
    place: int
    """0 = the leader, 1 and more = a follower."""
    strength: float = 0
    period_s: float = 0.5
    """Of `stop-cycles`."""

    def __str__(self) -> str:
        strength = f" {self.strength:g}" if self.strength else ""
        period = f"/{self.period_s:g}s" if self.method == "stop-cycles" else ""
        role = "follower" if self.place else "leader"
        return f"{self.cause} by {self.method}{strength}{period} at {role}"


class Case(Struct, frozen=True):
    group: str
    seed: int
    engine: str
    members: int
    faults: tuple[Fault, ...] = ()
    rate: int = 0
    """Ordinary requests a second."""
    has_kubernetes: bool = False
    is_connected: bool = False
    """A past incident is read from the supervisor of `conclave connect`."""

    @property
    def methods(self) -> set[str]:
        return {fault.method for fault in self.faults}

    def __str__(self) -> str:
        parts = [*map(str, self.faults)]
        parts += [f"{self.rate} requests/s"] * bool(self.rate)
        parts += ["Kubernetes"] * self.has_kubernetes + ["connected"] * self.is_connected
        return f"{self.engine} x{self.members}, {', '.join(parts) or 'idle'}"


def draw(group: str, seed: int) -> Case:
    random = Random(f"{group} {seed}")
    return {"single": _single, "healthy": _healthy, "pairs": _pair, "past": _past}[group](
        seed, random
    )


def _single(seed: int, random: Random) -> Case:
    turn, cause = divmod(seed, len(METHODS))
    engine, members = ENGINES[turn % 2], (3, 5)[turn // 2 % 2]
    place = random.choice((0, random.randrange(1, members)))
    faults = (_fault([*METHODS][cause], place, engine, random),)
    return Case("single", seed, engine, members, faults, _rate(faults, random))


def _healthy(seed: int, random: Random) -> Case:
    engine, members = ENGINES[(seed + seed // 10) % 2], (3, 5)[seed // 2 % 2]
    if seed % 10 == 9:
        return Case("healthy", seed, engine, members, has_kubernetes=True)
    rate = 0 if seed % 5 == 0 else random.randint(20, 300)
    return Case("healthy", seed, engine, members, rate=rate)


def _pair(seed: int, random: Random) -> Case:
    engine, members = ENGINES[seed % 2], (3, 5)[seed // 2 % 2]
    while True:
        causes, places = random.sample([*METHODS], 2), random.sample(range(members), 2)
        faults = [_fault(*each, engine, random) for each in zip(causes, places, strict=True)]
        if _fit_together(faults, members):
            # These two first write their keys, which needs a sound cluster.
            faults.sort(key=lambda fault: fault.cause not in ("space", "load"))
            rate = _rate(tuple(faults), random)
            return Case("pairs", seed, engine, members, tuple(faults), rate)


def _fit_together(faults: list[Fault], members: int) -> bool:
    """Whether one cluster can have both faults, and still commit writes."""
    methods = {fault.method for fault in faults}
    return not (
        (methods & ON_HOSTS and methods & INJECTED)
        or (methods <= REMOVES_MEMBER and members == 3)
        or "one-link-delay" in methods  # its other end could be the other fault's node
        or {fault.cause for fault in faults} == {"space", "load"}
        or any(fault.cause == "space" and fault.strength > 90 for fault in faults)
    )


def _past(seed: int, random: Random) -> Case:
    engine, cause = ENGINES[seed % 2], [*PAST][seed // 2 % len(PAST)]
    method = _method(PAST[cause], engine, random)
    members = random.choice((3, 5))
    place = random.choice((0, 0, random.randrange(1, members)))
    fault = Fault(cause, method, place, round(random.uniform(*PAST[cause][method])), period_s=2.5)
    is_connected = method in ON_HOSTS or seed % 3 == 0
    return Case("past", seed, engine, members, (fault,), is_connected=is_connected)


def _method(methods: Iterable[str], engine: str, random: Random) -> str:
    return random.choice([each for each in methods if each not in UNSUPPORTED[engine]])


def _fault(cause: str, place: int, engine: str, random: Random) -> Fault:
    method = _method(METHODS[cause], engine, random)
    low, high = METHODS[cause][method]
    strength = round(low * (high / low) ** random.random()) if low else 0
    if method == "one-link-delay":  # the link between this follower and the leader
        place = place or 1
    return Fault(cause, method, place, strength, random.choice((0.1, 0.2, 0.3, 0.5, 1.0)))


def _rate(faults: tuple[Fault, ...], random: Random) -> int:
    if any(fault.method in CPU_LIMITS for fault in faults):
        return random.randint(150, 300)  # an idle member needs less than the lowest limit
    return random.choice((0, 0, 50, 100))
