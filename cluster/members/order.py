"""The order of a command that acts on one node at a time."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

from conclave.cluster.members.commands import Subject
from conclave.cluster.supervisor.leadership import Leadership

S = TypeVar("S", bound=Subject)


def leader_last(
    leadership: Leadership, rank: Callable[[S], tuple[int, ...]], subjects: Sequence[S]
) -> Iterator[list[S]]:
    """Waves of one subject: the lowest rank first, and the leader last within its rank.

    Each is chosen when its turn has come, because the leader may have changed.
    """
    waiting = list(subjects)
    while waiting:
        chosen = min(waiting, key=lambda each: (rank(each), each.name == leadership.leader))
        waiting = [each for each in waiting if each is not chosen]
        yield [chosen]
