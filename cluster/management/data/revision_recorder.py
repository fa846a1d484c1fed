"""Records the cluster's revision once a second, for `kv restore --at`. It sends no request, because
the status pages have the revision."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.cluster.host import boot_clock
from conclave.cluster.model.document import Event
from conclave.cluster.model.moment import parse_moment
from conclave.cluster.model.restored_keys import RevisionAt
from conclave.cluster.operations.keys import timeline_file
from conclave.cluster.operations.keys.moment import revision_at
from conclave.cluster.operations.keys.timeline import Position
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor

FRESH_NS: Final = 3_000_000_000
"""An older page is that of a member that is paused, or does not respond."""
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
        self._timeline = timeline_file.load(paths.data / timeline_file.NAME)
        self._boot_id = _boot_id()
        self._replaced_ns = 0
        """Earlier pages show the data before the last restore."""
        self._saved_s = 0.0
        supervisor.events.follow(self._on_event)

    def record(self) -> None:
        """Add the most advanced position among the members that have a leader."""
        supervisor, timeline, now_ns = self._supervisor, self._timeline, time.monotonic_ns()
        since_ns = max(now_ns - FRESH_NS, self._replaced_ns)
        pages = [
            page
            for node in supervisor.nodes
            if (page := node.page.status()) and page.updated_at_ns > since_ns
            if page.leader and page.revision
        ]
        if supervisor.stores_in_use or not pages:
            return
        if timeline.cluster_id != self._cluster_id():
            timeline.clear()
            timeline.cluster_id = self._cluster_id()
        # A follower may lag, so the leader's report says best until when a revision was the newest.
        best = max(pages, key=lambda p: (p.revision, p.leader == p.member_id, p.updated_at_ns))
        term, applied = max(page.term for page in pages), max(page.applied for page in pages)
        before, now_s = timeline.position.revision, self._now_s()
        reported_s = now_s - (time.monotonic_ns() - best.updated_at_ns) / 1e9
        timeline.add(Position(best.revision, term, applied), reported_s, now_s)
        if timeline.position.revision != before or now_s - self._saved_s > IDLE_SAVE_S:
            self._save()

    def revision_at(self, text: str) -> RevisionAt:
        """Raises like `moment.parse_moment` and `moment.revision_at`."""
        return revision_at(self._timeline, parse_moment(text), self._now_s())

    def _on_event(self, event: Event) -> None:
        if event["type"] == "cluster.restored":
            self._replaced_ns = time.monotonic_ns()
            self._timeline.clear()
            self._save()
        elif event["type"] == "cluster.stopping" and not self._supervisor.stores_in_use:
            self.record()
            self._save()

    def _now_s(self) -> float:
        return self._timeline.clock.now_s(self._boot_id, boot_clock.now_s(), time.time())

    def _save(self) -> None:
        self._saved_s = self._now_s()
        if not self._supervisor.config.ephemeral and self._paths.config.exists():
            with suppress(OSError):  # such as a full disk; the record in memory goes on
                timeline_file.save(self._paths.data / timeline_file.NAME, self._timeline)


def _boot_id() -> bytes:
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_bytes()[:36]
    except OSError:  # each run then counts as another boot
        return str(time.time_ns()).encode()
