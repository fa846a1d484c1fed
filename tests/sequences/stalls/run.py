"""Runs the load of one seed on real members, and measures the longest pass of their loops."""

from __future__ import annotations

import asyncio
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import uvloop

from tests.sequences.stalls.cluster import TimedCluster
from tests.sequences.stalls.loads import LOADS
from tests.sequences.stalls.sizes import Sizes
from tests.support.timed_member import is_too_long

DEADLINE_S = 300
"""Only ends a hang."""


@dataclass(frozen=True)
class Result:
    """What one seed has shown."""

    load: str
    """Its name and sizes."""
    longest_pass_s: float
    stalled: bool
    stacks: str


def run_seed(seed: int, scale: float, directory: Path, *, stacks: bool = False) -> Result:
    """Consecutive seeds have different loads. Raises LoadFailed if a response is wrong."""
    load, sizes = LOADS[seed % len(LOADS)], Sizes(seed, scale)

    async def drive(cluster: TimedCluster) -> None:
        async with asyncio.timeout(DEADLINE_S):
            await load(cluster, sizes)
            await cluster.disconnect()

    with closing(TimedCluster(directory, stacks=stacks)) as cluster:
        try:
            uvloop.run(drive(cluster))
        except Exception as error:
            error.add_note(f"seed {seed}: {load.__name__} {sizes.drawn}")
            raise
        longest = cluster.longest_pass()
        title = f"{load.__name__} {sizes.drawn}"
        return Result(title, longest, is_too_long(longest), cluster.stacks())
