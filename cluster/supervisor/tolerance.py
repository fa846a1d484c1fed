"""Counts how many members may fail while some links between followers are cut. Pure.

While the leader lives, the followers need only their links to it. After its failure, a candidate
needs the votes of a quorum, and gets none from a member with a longer log. Any member may have the
longest log by then. So an election is certain only within a group in which each member is connected
to enough others of the group for a quorum: the one with the longest log wins.
"""

from __future__ import annotations

from functools import lru_cache
from itertools import combinations
from typing import TypeAlias

Pair: TypeAlias = tuple[str, str]
"""The names of two members, in the order of the member list."""


@lru_cache(maxsize=32)
def failures_tolerated(
    healthy: frozenset[str], leader: str | None, cut: frozenset[Pair], needed: int
) -> int:
    """The greatest number of failures, of any members, that is certain to leave a quorum.

    Args:
        healthy: the voters that count. All are connected to the leader.
        needed: the size of a quorum.
    """
    spare = max(0, len(healthy) - needed)
    if not cut:
        return spare
    followers = healthy - {leader}
    peers = {name: set(followers - {name}) for name in followers}
    for a, b in cut:
        if a in peers and b in peers:
            peers[a].discard(b)
            peers[b].discard(a)
    for count in range(1, spare + 1):
        # The worst failures include the leader's.
        for failed in combinations(followers, count - 1):
            if not _can_elect(followers.difference(failed), peers, needed):
                return count - 1
    return spare


def _can_elect(members: frozenset[str], peers: dict[str, set[str]], needed: int) -> bool:
    while weak := {name for name in members if 1 + len(peers[name] & members) < needed}:
        members -= weak
    return bool(members)
