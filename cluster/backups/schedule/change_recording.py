"""Keeps the recorder of changes running in a worker, and knows how far it is."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from conclave.cluster.backups import jobs
from conclave.cluster.backups.changes.nudge import SAVE, SAVE_TIMES
from conclave.cluster.host.boot_clock import now_s
from conclave.cluster.model.document import Event, StatusDocument
from conclave.cluster.model.errors import ClusterError, Degraded
from conclave.cluster.model.node_choice import objections
from conclave.cluster.operations.worker import Worker
from conclave.cluster.settings.backups import lag_max_ms
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.times.recorder import RevisionRecorder

if TYPE_CHECKING:
    from conclave.cluster.backups.changes.recorder import Report

RETRY_S: Final = (0.5, 2.0, 5.0, 30.0)
"""The pauses after failures in a row, such as a rejected password. The last value repeats."""
NO_QUORUM_RETRY_S: Final = 5.0
TRUST_EVERY_S: Final = 1.0


class ChangeRecording:
    """The recorder of one cluster. Call `look` several times a second."""

    def __init__(
        self,
        supervisor: Supervisor,
        data: Path,
        worker: Worker,
        await_login: Callable[[str], Awaitable[None]],
        status: Callable[[], StatusDocument],
        revisions: RevisionRecorder,
    ) -> None:
        self._revisions = revisions
        self._supervisor = supervisor
        self._data = data
        self._worker = worker
        self._await_login = await_login
        self._status = status
        self._settings: tuple[str, str, int] | None = None
        """Those of the running recorder: its location, its keys and its lag."""
        self._task: asyncio.Task[None] | None = None
        self._nudge: Callable[[bytes], None] | None = None
        self.report: Report | None = None
        """The last one of the present recording."""
        self.failure: ClusterError | None = None
        """Why the last recorder has exited, until another one saves changes."""
        self._failures = 0
        self._start_at_s = self._ended_s = self._trust_at_s = 0.0
        self._must_end = False
        supervisor.events.follow(self._on_event)

    def look(self) -> None:
        """Start or stop the recorder, as the settings and the cluster's state require."""
        supervisor, config, wanted = self._supervisor, self._supervisor.config, None
        if config.backup_every_ms and not supervisor.stores_in_use:
            lag_ms = lag_max_ms(config.backup_lag_ms, config.backup_to)
            wanted = config.backup_to.rstrip("/"), config.backup_encrypt_to, lag_ms
        if self._task is not None and self._task.done():
            task, self._task = self._task, None
            if not task.cancelled():
                task.result()
        if wanted != self._settings:
            self._settings, self.report, self.failure = wanted, None, None
            self._failures, self._start_at_s = 0, 0.0
            self._stop()
        elif self._task is not None:
            self._check_trust()
        if wanted and self._task is None and not supervisor.closing and now_s() >= self._start_at_s:
            self._ended_s = self._ended_s or now_s()
            if supervisor.readiness.ready or now_s() > self._ended_s + NO_QUORUM_RETRY_S:
                self._task = asyncio.create_task(self._record(*wanted))

    def end(self, reason: str) -> None:
        """Begin a new recording, because the present one cannot be trusted."""
        if self.report is not None:
            self._note_gap(reason)
        self._must_end = True
        self._stop()

    def retry_now(self) -> None:
        """End the pause after a failure."""
        self._start_at_s = 0.0

    def hurry(self, *, times: bool) -> None:
        """Have the changes saved now, if a recorder runs. With `times`, also if there are none."""
        if self._nudge is not None:
            self._nudge(SAVE_TIMES if times else SAVE)

    def tasks(self) -> list[asyncio.Task[None]]:
        """The one that has to be cancelled at the end."""
        return [self._task] if self._task else []

    def _stop(self) -> None:
        if self._task is not None and not self._task.cancelling():
            self._task.cancel()

    def _on_event(self, event: Event) -> None:
        if event["type"] == "cluster.restored":
            self.end("the data was replaced")

    def _check_trust(self) -> None:
        """A real etcd goes on serving data that differs from the majority's."""
        if self.report and self._supervisor.config.engine == "etcd" and now_s() > self._trust_at_s:
            self._trust_at_s, endpoint = now_s() + TRUST_EVERY_S, self.report["endpoint"]
            status = self._status()  # it may notice a damaged backup, and so end the recording
            reasons = objections(status)
            for node in status["nodes"]:
                if node["client"] == endpoint and node["name"] in reasons:
                    self.end(reasons[node["name"]])

    async def _record(self, location: str, encrypt_to: str, lag_ms: int) -> None:
        from conclave.cluster.backups.changes.bookmark import end_recording  # few need it

        try:
            if self._must_end:
                end_recording(self._data)
                self._must_end = False
            await self._await_login("backup")
            self._revisions.save_now()
            settings, began_s = (location, encrypt_to, lag_ms, self._revisions.clock), now_s()
            self._note_gap(await self._worker.follow(self._take, jobs.record_changes, *settings))
            self._start_at_s = began_s + RETRY_S[0]  # gaps may follow each other at once
        except (ClusterError, OSError) as error:
            self.failure = error if isinstance(error, ClusterError) else ClusterError(str(error))
            self._failures = 1 if isinstance(error, Degraded) else self._failures + 1
            self._start_at_s = now_s() + RETRY_S[min(self._failures, len(RETRY_S)) - 1]
        finally:
            self._nudge, self._ended_s = None, now_s()

    def _take(self, report: Report, nudge: Callable[[bytes], None]) -> None:
        if not self._must_end:
            self.report, self._nudge = report, nudge
        if report["saved_s"]:
            self.failure, self._failures = None, 0

    def _note_gap(self, reason: str) -> None:
        revision = self.report["revision"] if self.report else None
        self._supervisor.events.append("backup.gap", reason=reason, revision=revision)
        self.report = None
