"""The check `writes`: writes ids through a service, and at the end lists which of them it has.

An acknowledged id that is missing was lost. Each id is sent once, to one replica, so an id that is
listed twice was duplicated by the service.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from itertools import count
from typing import Final

from conclave.cluster.model.document import WriteResult
from conclave.cluster.model.service_settings.settings import ID, Check, Writes
from conclave.cluster.probes.check import CheckFailed
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.replicas import Replicas

IDS: Final = 2_000_000_000
"""Ids start below this number, so that they fit into a column of 32-bit integers."""
WRITES_MAX: Final = 1_000_000
"""Writes beyond this number are sent, but not checked."""
LIST_TRIES: Final = 3
"""A list that fails or lacks ids is asked for again: a replica may be a moment behind."""
LIST_PAUSE_S: Final = 1.0


class WritesProbe:
    """The writes of one drill."""

    def __init__(self, writes: Writes, replicas: Replicas, now_ms: Callable[[], float]) -> None:
        self._now_ms = now_ms
        self._list = Check(command=writes.list, timeout_ms=15_000.0)
        self._replicas = replicas
        # There is at most one write in 10 ms, so the ids of earlier drills are lower.
        self._ids = count(int(time.time() * 100) % IDS)
        self._turns = count()
        self._acknowledged: dict[int, bool] = {}
        self.times: dict[int, tuple[float, float]] = {}
        """When each acknowledged id was sent and acknowledged."""

    async def put(self, check: Check, pauses: OwnPauses) -> None:
        """Write the next id.

        Raises:
            CheckFailed: the write was not acknowledged.
        """
        number, kept = next(self._ids), len(self._acknowledged) < WRITES_MAX
        if kept:
            self._acknowledged[number] = False
        sent_ms = self._now_ms()
        await self._replicas.ask(self._next_replica(), check, pauses, {ID: number})
        if kept:
            self._acknowledged[number] = True
            self.times[number] = sent_ms, self._now_ms()

    async def results(self) -> list[WriteResult]:
        """Look for all ids.

        Raises:
            CheckFailed: the service did not list them.
        """
        found: list[WriteResult] | None = None
        for tries in range(1, LIST_TRIES + 1):
            try:
                output = await self._replicas.ask(self._next_replica(), self._list, None)
            except CheckFailed:
                if found is None and tries == LIST_TRIES:
                    raise
            else:
                listed = Counter(output.split())
                found = [(n, ok, listed[b"%d" % n]) for n, ok in self._acknowledged.items()]
                if all(times or not ok for _, ok, times in found):
                    break
            await asyncio.sleep(LIST_PAUSE_S if tries < LIST_TRIES else 0)
        assert found is not None
        return found

    def _next_replica(self) -> str:
        """The replica that leads. If several or none do, each in turn."""
        names = self._replicas.leaders or self._replicas.names
        if not names:
            raise CheckFailed("the service has no replicas")
        return names[next(self._turns) % len(names)]
