"""The interface by which probes check the replicas of a service.

A service without replicas counts as one replica.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Protocol

from conclave.cluster.model.service_settings.settings import Check
from conclave.cluster.probes.check import CheckFailed
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.tasks import Tasks


class Replicas(Protocol):
    """`cluster.services.group.Group` implements it."""

    @property
    def names(self) -> Sequence[str]:
        """All replicas."""

    @property
    def running(self) -> Sequence[str]:
        """The replicas that are neither down nor paused."""

    @property
    def leaders(self) -> Sequence[str]:
        """The running replicas that think they lead."""

    async def ask(
        self, replica: str, check: Check, pauses: OwnPauses | None, places: Mapping[str, int] = ...
    ) -> bytes:
        """Run a check once, as `cluster.probes.check.ask` does."""


async def ask_all(
    names: Sequence[str], ask: Callable[[str], Awaitable[object]], tasks: Tasks
) -> None:
    """Ask all replicas at once; returns with the first good answer. The others go on in `tasks`.

    Raises:
        CheckFailed: no replica has answered well.
    """
    if len(names) == 1:
        await ask(names[0])
        return

    async def error_of(name: str) -> str:
        try:
            await ask(name)
        except CheckFailed as failure:
            return f"{name}: {failure}"
        return ""

    asking = [tasks.spawn(error_of(name)) for name in names]
    for result in asyncio.as_completed(asking):
        if not await result:
            return
    raise CheckFailed("; ".join(task.result() for task in asking) or "the service has no replicas")
