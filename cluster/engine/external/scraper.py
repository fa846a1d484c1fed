"""Reads the metrics of an external etcd. They show which of its peers a member hears.

A page costs the member milliseconds of CPU time. So it is read often only while a member or a
link is in doubt.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final

from conclave.cluster.engine.external.evidence import Evidence, PolledMember
from conclave.cluster.engine.external.links import KEEP_ALIVE_S, are_all_connected
from conclave.cluster.engine.external.verdict import WITNESS_S
from conclave.cluster.observe.reader import Reader
from conclave.cluster.observe.tls import Tls

USUAL_S: Final = 3 * KEEP_ALIVE_S
PAUSE_S_MAX: Final = 60.0
EARLY_S: Final = 0.05
"""A timer may fire a little before a whole period has passed."""


class Scraper:
    """Reads the metrics at one endpoint."""

    def __init__(self, endpoint: str, tls: Tls, evidence: Evidence) -> None:
        self._reader = Reader(endpoint, tls)
        self._evidence = evidence
        self._member: PolledMember | None = None
        """The member whose metrics the endpoint has served last."""
        self._readings = 0
        self.has_tried = False
        """Whether the first attempt has ended."""

    async def run(self) -> None:
        """Read them until cancelled."""
        pause_s = KEEP_ALIVE_S
        try:
            while True:
                began_s = time.monotonic()
                try:
                    await self._scrape_if_due()
                    pause_s = KEEP_ALIVE_S
                except (OSError, ValueError):  # an endpoint without metrics may log each attempt
                    pause_s = min(2 * pause_s, USUAL_S if self._member else PAUSE_S_MAX)
                self.has_tried = True
                await asyncio.sleep(pause_s - (time.monotonic() - began_s) % KEEP_ALIVE_S)
        finally:
            self._reader.close()

    async def _scrape_if_due(self) -> None:
        evidence, now_s = self._evidence, time.monotonic()
        if self._member is not None:
            period_s = USUAL_S if are_all_connected(evidence, now_s) else KEEP_ALIVE_S
            if now_s - self._member.scraped_s < period_s - EARLY_S:
                return
            self._member.scraped_s = now_s
        metrics = await self._reader.metrics()
        if (member := evidence.members.get(metrics.member_id)) is None:
            raise ValueError("the metrics are not those of a member")
        self._member, member.scraped_s = member, now_s
        evidence.take_metrics(member, metrics, apart_s_min=KEEP_ALIVE_S / 2)
        self._readings += 1
        leader = evidence.members.get(evidence.leader)
        is_hidden = leader and not leader.responds and now_s - leader.scraped_s > WITNESS_S
        if is_hidden and self._readings % 3 == 0:
            self._reader.close()  # a load balancer may choose the leader next, which knows most
