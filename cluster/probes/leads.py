"""The check `leads`: repeatedly asks each replica of a service whether it is the leader."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from conclave.cluster.model.document import LeadsAnswer
from conclave.cluster.model.service_settings.settings import Check
from conclave.cluster.probes.check import CheckFailed, CheckTimedOut
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.prober import ANSWERS_KEPT
from conclave.cluster.probes.replicas import Replicas
from conclave.cluster.probes.tasks import Tasks


class LeadsProbe:
    """The answers of all replicas. A replica that does not answer does not lead."""

    def __init__(self, check: Check, replicas: Replicas, now_ms: Callable[[], float]) -> None:
        self.answers: deque[LeadsAnswer] = deque(maxlen=ANSWERS_KEPT * len(replicas.names))
        self.timeouts: deque[tuple[str, float]] = deque(maxlen=self.answers.maxlen)
        """Replicas that ran and did not answer in time, and when they were asked."""
        self._check = check
        self._replicas = replicas
        self._now_ms = now_ms
        self._latest: dict[str, tuple[float, bool]] = {}
        """For each replica: when its newest finished check was sent, and the answer."""
        self._pauses = OwnPauses()
        self._tasks = Tasks()

    def begin(self) -> None:
        """Ask from now on. Further calls do nothing."""
        if not self._tasks:
            self._tasks.repeat(self._check.every_ms, lambda _: self.ask_all())

    def end(self) -> None:
        """Ask no more."""
        self._tasks.cancel()

    def leads(self, replica: str) -> bool:
        """Whether its last answer was yes."""
        return self._latest.get(replica, (0.0, False))[1]

    async def ask_all(self) -> None:
        """Ask each replica once."""
        await asyncio.gather(*map(self._ask, self._replicas.names))

    async def _ask(self, replica: str) -> None:
        sent_ms, leads = round(self._now_ms(), 3), True
        ran = replica in self._replicas.running
        try:
            await self._replicas.ask(replica, self._check, self._pauses)
        except CheckFailed as failure:
            leads = False
            if isinstance(failure, CheckTimedOut) and ran and replica in self._replicas.running:
                self.timeouts.append((replica, sent_ms))
        self.answers.append((replica, sent_ms, round(self._now_ms(), 3), leads))
        self._latest[replica] = max(self._latest.get(replica, (0.0, False)), (sent_ms, leads))
