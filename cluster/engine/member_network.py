"""Cuts the network of members of a target (an etcd that others run), and restores it.

An *attendant* is the helper that pauses and resumes a process by shell commands, and undoes the
pause if conclave dies (`cluster.process.attendant`). A member's network gets an attendant of its
own, for which "pause" is the command `cut`, and "resume" the command `restore`.
"""

from __future__ import annotations

import asyncio
import signal
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping

import msgspec

from conclave.cluster.engine.own import Fork
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.process.attendant import OutsideOrder
from conclave.cluster.process.outside_child import OutsideChild


class MemberNetworks:
    """The networks of all members.

    Args:
        order: returns what the attendant of a member's network needs; None = it cannot be cut.
    """

    def __init__(self, order: Callable[[str], OutsideOrder | None]) -> None:
        self._order = order
        self._attendants: dict[str, OutsideChild] = {}
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._changes: list[asyncio.Task[None]] = []
        self.fork: Fork | None = None
        """Forks an attendant. Set when `TargetEngine.work` begins."""
        self.cut: frozenset[str] = frozenset()
        """The members that are cut off, or are just being cut off."""

    def change(self, cut: frozenset[str]) -> None:
        """Cut these members off, and restore all others."""
        for name in sorted(cut ^ self.cut):
            self._changes.append(asyncio.create_task(self._change(name, cut=name in cut)))
        self.cut = cut

    async def settled(self) -> None:
        """Wait for all changes.

        Raises:
            ClusterError: a command failed.
        """
        changes, self._changes = self._changes, []
        await asyncio.gather(*changes)

    async def leave(self) -> None:
        """Restore all networks."""
        await asyncio.gather(*(attendant.leave() for attendant in self._attendants.values()))

    async def _change(self, name: str, *, cut: bool) -> None:
        async with self._turns[name]:
            if not cut and name not in self._attendants:  # the cut was refused
                return
            attendant = self._attendants.get(name) or await self._attend(name)
            attendant.forward(signal.SIGSTOP if cut else signal.SIGCONT)
            await attendant.obeyed()

    async def _attend(self, name: str) -> OutsideChild:
        order = self._order(name)
        if order is None or self.fork is None:
            raise BadRequest(
                f"cannot partition member {name}: its target has no 'cut' and 'restore' commands"
            )
        forked = await self.fork(order.name, msgspec.msgpack.encode(order))
        attendant = self._attendants[name] = OutsideChild(forked, lambda: None)
        attendant.begin()
        await attendant.obeyed()
        return attendant


def isolated(members: Mapping[str, int], links: Collection[tuple[int, int]]) -> frozenset[str]:
    """The members that reach no other, in either direction. Pure.

    Args:
        members: name → ID.
        links: the cut ones, as pairs of IDs.
    """
    return frozenset(
        name
        for name, member in members.items()
        if links
        and all(
            (member, other) in links and (other, member) in links
            for other in members.values()
            if other != member
        )
    )
