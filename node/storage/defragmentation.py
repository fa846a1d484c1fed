"""Defragmentation: rewrites this member's database to reclaim the space of deleted records.

    ask ──► waiting ──compacted records are deleted on disk──► rewriting ──► answered

A compaction is answered before its records are deleted, so a rewrite waits for that. A request
during a rewrite gets another one, because the first may have passed records that were deleted
since. Unlike etcd, the member serves clients meanwhile. If the disk has too little space, the
request is refused, and the member continues.

Parts with little to free are skipped (`store.garbage`), unless every byte counts or is cheap: near
the quota, on a low disk, and in a small state.

Source: etcd server/etcdserver/api/v3rpc/maintenance.go, server/storage/backend (Defrag).
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.node.machine.errors import CannotDefragment, Refusal, TooManyRequests
from conclave.node.machine.machine import Machine
from conclave.node.machine.record import REVISION, position
from conclave.node.storage.disk import Disk
from conclave.store import record
from conclave.store.engine import Ranges
from conclave.store.overlay import StateView
from conclave.store.rewrite import Rewriter, Shortage

OnDone = Callable[[Refusal | None], None]

WAITING_MAX = 256
"""Waiting requests; more are refused."""
SMALL_STATE_BYTES = 32 << 20


class Defragmentation:
    """Queues requests and runs the rewrite for them."""

    def __init__(
        self,
        disk: Disk,
        view: StateView,
        rewriter: Rewriter,
        machine: Callable[[], Machine],
        quota_bytes: int,
    ) -> None:
        """`machine` returns the current state machine. `quota_bytes` negative = no limit."""
        self._quota_bytes = quota_bytes
        self._disk = disk
        self._view = view
        self._rewriter = rewriter
        self._machine = machine
        self._waiting: list[OnDone] = []
        self._served: list[OnDone] = []
        """Requests that the running rewrite will answer."""
        self._shortage: Shortage = []
        self._write: int | None = None
        """Number of the write that must be on disk before the rewrite; None = not determined."""

    @property
    def busy(self) -> bool:
        """Whether the database is being rewritten."""
        return bool(self._served) and self._rewriter.busy

    @property
    def pending(self) -> bool:
        """Whether a request waits for `advance`."""
        return bool(self._waiting or self._served)

    def ask(self, done: OnDone) -> None:
        """Rewrite the database after the rewrite in progress, if any."""
        if len(self._waiting) >= WAITING_MAX:
            done(TooManyRequests())
        else:
            self._waiting.append(done)

    def advance(self) -> None:
        """Continue with the next step if possible."""
        if self._rewriter.busy:
            return
        served, self._served = self._served, []
        for done in served:
            done(CannotDefragment(str(self._shortage[0])) if self._shortage else None)
        if self._waiting and self._deletions_durable():
            self._served, self._waiting = self._waiting, []
            self._write = None
            self._shortage = self._rewriter.begin(
                clean=self._clean_ranges(), thorough=self._must_free_all()
            )

    def _must_free_all(self) -> bool:
        size = self._disk.state_size()
        return size < SMALL_STATE_BYTES or 0 <= self._quota_bytes < 2 * size

    def _clean_ranges(self) -> Ranges:
        """The log and the history that are not compacted. Records are appended there, so a rewrite
        would only copy them."""
        history = record.state_prefix(self._view.generation) + REVISION
        compacted = max(0, self._machine().compact_revision)
        return [
            (record.entry_key(self._disk.first_index()), record.after_prefix(record.ENTRY)),
            (history + position(compacted + 1, 0), record.after_prefix(history)),
        ]

    def _deletions_durable(self) -> bool:
        """Whether the deletions of the last compaction are on disk."""
        if self._write is None:
            machine = self._machine()
            if not machine.physically_compacted(machine.compact_revision):
                return False
            self._write = self._disk.newest_write()
        return self._disk.durable_write >= self._write
