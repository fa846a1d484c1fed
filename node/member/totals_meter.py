"""Collects the totals of this member for its status page, from counters that exist anyway."""

from __future__ import annotations

from math import inf

from conclave.node.api.server import ClientPort
from conclave.node.member.parts import Parts
from conclave.node.metrics.totals import METHODS, Totals

SIZE_INTERVAL_SECONDS = 1.0
IDLE_SIZE_INTERVAL_SECONDS = 5.0
"""Measuring the size lists a directory."""


class TotalsMeter:
    def __init__(self, parts: Parts, port: ClientPort, quota_bytes: int, incarnation: int) -> None:
        self._parts = parts
        self._port = port
        self._methods = port.services.methods()
        self._quota_bytes = quota_bytes
        self._incarnation = incarnation
        self._wakeups = 0
        self._late_seconds = 0.0
        self._size, self._sized_at, self._sized_syncs = 0, -inf, 0

    def note_wakeup(self, late_seconds: float) -> None:
        """Count a timer, with its delay on the host's clock."""
        self._wakeups += 1
        self._late_seconds += max(0.0, late_seconds)

    def totals(self, now: float) -> Totals:
        parts, requests, sent, received = self._parts, dict.fromkeys(METHODS, 0), 0, 0
        for method in self._methods:
            if method.started:
                sent, received = sent + method.bytes_sent, received + method.bytes_received
                if method.name in requests:
                    requests[method.name] += method.messages_received
        syncs, in_use = parts.disk.sync_figures(), parts.state_checker.bytes_in_use()
        is_idle = syncs.count == self._sized_syncs
        interval = IDLE_SIZE_INTERVAL_SECONDS if is_idle else SIZE_INTERVAL_SECONDS
        if now - self._sized_at >= interval:
            self._size = parts.database_size()
            self._sized_at, self._sized_syncs = now, syncs.count
        in_use = self._size if in_use is None else max(0, min(self._size, in_use))
        return Totals(
            process=self._incarnation,
            wakeups=self._wakeups,
            late_ns=int(self._late_seconds * 1e9),
            syncs=syncs.count,
            sync_ns=int(syncs.sum_seconds * 1e9),
            watch_events=parts.hub.events_sent,
            sent_bytes=sent,
            received_bytes=received,
            database_bytes=self._size,
            in_use_bytes=0 if parts.state_checker.is_size_outdated else in_use,
            quota_bytes=max(0, self._quota_bytes),
            is_defragmenting=int(parts.defragmentation.busy),
            full_at_connections=self._port.full_at,
            requests=tuple(requests.values()),
        )
