"""Records the cluster's revision by time, for `--at`. It sends no request, because the status pages
have the revision."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from conclave.cluster.model.document import Event
from conclave.cluster.model.errors import NotExact
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.cluster.times import record_file
from conclave.cluster.times.clock import Clock, boot_id
from conclave.cluster.times.lookup import (
    Unknown,
    moment_of,
    revision_at,
    revision_document,
)
from conclave.cluster.times.witness import Position, Report, Witness
from conclave.node.metrics.status_page import ReportedStatus

EVERY_S: Final = 0.1
IDLE_EVERY_S: Final = 0.25
FRESH_NS: Final = 3_000_000_000
"""An older page is that of a member that is paused, or does not respond."""
METRICS_AGE_S: Final = 1.5
"""An etcd that refuses its status to the supervisor shows its revision only in its metrics."""
IDLE_SAVE_S: Final = 60.0
"""Time between two writes of the file while the revision stays the same."""


class RevisionRecorder:
    """The record of one cluster."""

    def __init__(
        self, supervisor: Supervisor, paths: ClusterPaths, cluster_id: Callable[[], int]
    ) -> None:
        self._supervisor = supervisor
        self._paths = paths
        self._cluster_id = cluster_id
        self._record = record_file.load(paths.data / record_file.NAME)
        self._witness = Witness()
        self._boot_id = boot_id()
        self._replaced_ns = 0
        """Earlier pages show the data before the last restore."""
        self._saved_s = self._changed_s = 0.0
        supervisor.events.follow(self._on_event)

    @property
    def clock(self) -> Clock:
        """The steady clock of the record."""
        self._now_s()
        return self._record.clock

    async def run(self) -> None:
        """Record until the task is cancelled."""
        while True:
            is_busy = self._now_s() < self._changed_s + IDLE_SAVE_S
            await asyncio.sleep(EVERY_S if is_busy else IDLE_EVERY_S)
            self._add_reading()

    def save_now(self) -> None:
        """Bring the file up to date, for the recorder of changes or the next supervisor."""
        if not self._supervisor.stores_in_use:
            self._add_reading()
            self._save()

    def revision_at(self, text: str) -> RevisionAt:
        """Look up a time.

        Raises:
            BadRequest: it is invalid, or in the future.
            NotExact: the record does not have it.
        """
        self._add_reading()
        record, moment = self._record, moment_of(text, time.time())
        found = revision_at(() if record.behind_since_s else record.entries, moment)
        if isinstance(found, Unknown):
            candidates = [each.candidate() for each in found.nearby]
            raise NotExact.among(f"the revision at {moment} is unknown", found.reason, candidates)
        return revision_document(moment, found)

    def _add_reading(self) -> None:
        supervisor, record = self._supervisor, self._record
        since_ns = max(time.monotonic_ns() - FRESH_NS, self._replaced_ns)
        pages = [(node, page) for node in supervisor.nodes if (page := node.page.status())]
        now_s, now_ns = self._now_s(), time.monotonic_ns()
        reports = [
            _report_of(node, page, now_s - (now_ns - page.updated_at_ns + page.request_ns) / 1e9)
            for node, page in pages
            if page.updated_at_ns > since_ns and page.revision and not page.corrupt
        ]
        if supervisor.stores_in_use or not reports:
            return
        if record.cluster_id != self._cluster_id():
            record.clear()
            record.cluster_id = self._cluster_id()
        before = record.position.revision
        quorum = supervisor.nodes.quorum_needed
        record.add(self._witness.read(reports, quorum, record.position), now_s)
        if record.position.revision != before:
            self._changed_s = now_s
        if self._changed_s > self._saved_s or now_s > self._saved_s + IDLE_SAVE_S:
            self._save()

    def _on_event(self, event: Event) -> None:
        if event["type"] == "cluster.restored":
            self._replaced_ns, self._witness = time.monotonic_ns(), Witness()
            self._record.clear()
            self._save()
        elif event["type"] == "cluster.ready":
            self._add_reading()  # before a client writes, so the time without nodes is covered
        elif event["type"] == "cluster.stopping":
            self.save_now()

    def _now_s(self) -> float:
        return self._record.clock.now_s(self._boot_id)

    def _save(self) -> None:
        config, self._saved_s = self._supervisor.config, self._now_s()
        if (config.backup_every_ms or not config.ephemeral) and self._paths.config.exists():
            with suppress(OSError):  # such as a full disk; the record in memory goes on
                record_file.save(self._paths.data / record_file.NAME, self._record)


def _report_of(node: Node, page: ReportedStatus, time_s: float) -> Report:
    leads = page.leader == page.member_id
    position = Position(page.revision, page.term, page.applied)
    if node.refusal:  # only the leader has a revision, which does not belong to its indexes
        return Report(time_s - METRICS_AGE_S, position, 0, is_voter=False, is_current=leads)
    last_index = max(page.last_index, page.commit)
    return Report(time_s, position, last_index, not page.is_learner, leads, node.is_current)
