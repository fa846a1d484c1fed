"""Completes the unfinished operations of a supervisor.

An operation that fails after it has recorded its intent is *unfinished*. It is tried again between
the other operations, because they may remove its obstacle.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain, repeat
from typing import Final, NamedTuple, Protocol

from conclave.cluster.model.document import Operation
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.operations.turns import Turns

PAUSES_S: Final = (1.0, 1.0, 2.0, 4.0)
"""Before each attempt at an unfinished operation. The last value repeats."""


class Unfinished(NamedTuple):
    """An operation that has begun and not ended."""

    name: Operation
    text: str
    """A sentence for `health`, with the obstacle and the next command if there is one."""
    hint: Hint = command("wait", "healthy")


class Reconciler(Protocol):
    """Brings the cluster to the state that the intents of one kind describe."""

    def unfinished(self) -> list[Unfinished]: ...

    async def attempt(self) -> None:
        """Take the steps that are possible now. Called with the turn."""


class Reconciliation:
    """The attempts of one cluster."""

    def __init__(self, turns: Turns, reconcilers: Sequence[Reconciler]) -> None:
        self._turns = turns
        self._reconcilers = reconcilers

    def unfinished(self) -> list[Unfinished]:
        """The operations that `status` and `health` show."""
        return [each for reconciler in self._reconcilers for each in reconciler.unfinished()]

    async def attempt(self) -> None:
        """Try each unfinished operation once."""
        for reconciler in self._reconcilers:
            if found := reconciler.unfinished():
                with suppress(ClusterError, OSError):
                    await self._turns.run(found[0].name, reconciler.attempt)

    async def keep_trying(self) -> None:
        """Repeat `attempt` whenever an operation is left unfinished. Runs until it is cancelled."""
        while True:
            pauses = chain(PAUSES_S, repeat(PAUSES_S[-1]))
            while self.unfinished():
                await asyncio.sleep(next(pauses))
                await self.attempt()
            await self._turns.next_end()
