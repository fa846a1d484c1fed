"""Reads the metrics of an external etcd. They show which of its peers a member hears.

A page costs the member milliseconds of CPU time. So it is read often only while a member or a
link is in doubt.

Source of the names: etcd server/etcdserver/metrics.go, and api/rafthttp/metrics.go there.
"""

from __future__ import annotations

import asyncio
import re
import time
from typing import Final

from conclave.cluster.engine import figures
from conclave.cluster.engine.external.evidence import NEVER, Evidence, Member, Metrics
from conclave.cluster.engine.external.links import KEEP_ALIVE_S, are_all_connected
from conclave.cluster.engine.external.pages import Pages
from conclave.cluster.engine.external.verdict import WITNESS_S
from conclave.cluster.engine.observer import Tls
from conclave.cluster.engine.totals import totals_of

USUAL_S: Final = 3 * KEEP_ALIVE_S
PAUSE_S_MAX: Final = 60.0
EARLY_S: Final = 0.05
RESTART_S: Final = 1.5
"""A start time is derived from the machine's boot time, which can move by a second."""
WANTED: Final = re.compile(
    rb"\n((?:process_|etcd_server_(?:id|is_|has_|leader_|quota_)|etcd_disk_wal_fsync"
    rb"|etcd_network_(?:active|peer_rec|peer_sent_b|peer_round\w+_(?:sum|count)\{))[^\n]*)"
)
PLAIN: Final = re.compile(rb"^(\w+) (\d[\d.e+-]*)$", re.M)
SERVER_ID: Final = re.compile(rb'^etcd_server_id\{server_id="([0-9a-f]+)"\}', re.M)
ACTIVE: Final = re.compile(rb'^etcd_network_active_peers\{.*Remote="([0-9a-f]+)"\} [1-9]', re.M)
SENT: Final = re.compile(rb'_sent_bytes_total\{To="([0-9a-f]+)"\} (\S+)')
PROBES: Final = re.compile(rb'_sum\{To="([0-9a-f]+)"\} (\S+)\n\w+_count\{To="\1"\} (\S+)')


def parse(page: bytes, endpoint: str, asked_s: float) -> tuple[int, Metrics]:
    """The ID of the member that a page is about, and its metrics.

    Raises:
        ValueError: the page is not that of an etcd member.
    """
    text = b"\n".join(WANTED.findall(page))
    if (server := SERVER_ID.search(text)) is None:
        raise ValueError("the page has no etcd_server_id")
    plain = {name.decode(): float(value) for name, value in PLAIN.findall(text)}
    return int(server[1], 16), Metrics(
        asked_s=asked_s,
        endpoint=endpoint,
        has_leader=bool(plain.get("etcd_server_has_leader")),
        is_leader=bool(plain.get("etcd_server_is_leader")),
        leader_changes=plain.get("etcd_server_leader_changes_seen_total", 0.0),
        active_peers=frozenset(int(peer, 16) for peer in ACTIVE.findall(text)),
        sent_bytes={int(peer, 16): float(size) for peer, size in SENT.findall(text)},
        received_bytes=figures.received_bytes(text),
        probes={int(peer, 16): (float(s), float(n)) for peer, s, n in PROBES.findall(text)},
        syncs=figures.buckets(text, figures.SYNCS).get("", {}),
        started_at=plain.get("process_start_time_seconds"),
        cpu_s=plain.get("process_cpu_seconds_total"),
        rss_bytes=plain.get("process_resident_memory_bytes"),
        quota_bytes=plain.get("etcd_server_quota_backend_bytes"),
        totals=totals_of(page, round(asked_s * 1e9)),
    )


def record(member: Member, now: Metrics) -> None:
    """Add a reading to the evidence, with the values that are differences of two."""
    if (
        member.metrics
        and abs((now.started_at or 0) - (member.metrics[-1].started_at or 0)) > RESTART_S
    ):
        member.metrics.clear()
        member.restarts += 1
    before = member.metrics[-1] if member.metrics else Metrics(asked_s=NEVER)
    if now.asked_s - before.asked_s < KEEP_ALIVE_S / 2:  # two endpoints lead to this member
        return
    member.metrics.append(now)
    if syncs := figures.since(before.syncs, now.syncs):
        member.sync_p99_ns = figures.percentile_ns(syncs, 0.99)
    for peer, (sum_s, count) in now.probes.items():
        sum_before_s, count_before = before.probes.get(peer, (0.0, 0.0))
        if count > count_before:
            member.probes_s[peer] = (sum_s - sum_before_s) / (count - count_before)


class Scraper:
    """Reads the metrics at one endpoint."""

    def __init__(self, endpoint: str, tls: Tls, evidence: Evidence) -> None:
        self._endpoint = endpoint
        self._pages = Pages(endpoint, tls)
        self._evidence = evidence
        self._member: Member | None = None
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
            self._pages.close()

    async def _scrape_if_due(self) -> None:
        evidence, now_s = self._evidence, time.monotonic()
        if self._member is not None:
            period_s = USUAL_S if are_all_connected(evidence, now_s) else KEEP_ALIVE_S
            if now_s - self._member.scraped_s < period_s - EARLY_S:
                return
            self._member.scraped_s = now_s
        member_id, metrics = parse((await self._pages.get("/metrics")).body, self._endpoint, now_s)
        if (member := evidence.members.get(member_id)) is None:
            raise ValueError("the metrics are those of another cluster")
        self._member, member.scraped_s = member, now_s
        record(member, metrics)
        self._readings += 1
        leader = evidence.members.get(evidence.leader)
        is_hidden = leader and not leader.responds and now_s - leader.scraped_s > WITNESS_S
        if is_hidden and self._readings % 3 == 0:
            self._pages.close()  # a load balancer may choose the leader next, which knows most
