"""Draws the cases of the repair test from their seeds."""

from __future__ import annotations

import random
from dataclasses import dataclass

CLUSTERS = ("conclave", "etcd", "connected")
ROWS = {
    "crash": ("kill", "terminate", "abort", "kill-majority"),
    "store": ("lose", "damage", "alter"),
    "space": ("history", "history-nearly", "free-pages"),
    "leader": ("slow-disk", "stop-cycles", "cpu-limit"),
}
"""The problems that are repaired, each with the methods that cause it."""
BEYOND = ("lose-majority", "live-keys")
"""Problems that must be left to a person."""
OF_MEMBERS = frozenset({*ROWS["crash"], *ROWS["store"], "lose-majority"})
OF_SPACE = frozenset({*ROWS["space"], "live-keys"})


@dataclass(frozen=True)
class Case:
    seed: int
    cluster: str
    members: int
    methods: tuple[str, ...]
    """Two hit different members, at the same time."""
    kills_supervisor: bool = False
    """It is killed soon after the first step has begun, and started again as systemd would."""
    kills_leader: bool = False
    """It is killed as soon as a replacement has removed its member."""

    @property
    def kind(self) -> str:
        if self.methods[1:]:
            return "two faults"
        if self.kills_leader:
            return "crash in a replace"
        return "killed supervisor" if self.kills_supervisor else self.methods[0]

    @property
    def needs_person(self) -> bool:
        return self.methods[0] in BEYOND


def draw(seed: int, *, beyond: bool = False) -> Case:
    chance = random.Random(f"repairs {seed} {beyond}")
    cluster, members = CLUSTERS[seed % len(CLUSTERS)], chance.choice((3, 3, 3, 5))
    if beyond:
        return Case(seed, cluster, members, (chance.choice(BEYOND),))
    first = chance.choice(ROWS[row := chance.choice([*ROWS])])
    twist = chance.random()
    if twist < 0.2 and first != "kill-majority":
        # A majority keeps its stores, and a full database or a slow leader exists only once.
        rows = ["crash", *(each for each in ("store", "space", "leader") if each != row)]
        second = chance.choice([e for e in ROWS[chance.choice(rows)] if e != "kill-majority"])
        return Case(seed, cluster, members, (first, second))
    if twist < 0.45 and row == "store":
        return Case(seed, cluster, members, (first,), kills_leader=True)
    # A new supervisor starts new nodes, which have none of the leader's faults.
    return Case(seed, cluster, members, (first,), twist > 0.8 and row != "leader")
