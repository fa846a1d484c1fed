"""Verifies the scheduled backups once a day and on request, and knows the last result."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from conclave.cluster.backups import jobs
from conclave.cluster.host.boot_clock import now_s
from conclave.cluster.methods.data import VerifySnapshots
from conclave.cluster.model.backup import Verification
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor

EVERY_S: Final = 86_400.0
FIRST_S: Final = 600.0
"""After the start of a schedule that was never verified. A brief cluster needs no verification."""
RETRY_S: Final = 3_600.0
"""After a verification that could not be completed."""


class BackupVerifier:
    """The verifications of one cluster. They run one at a time, beside the backups."""

    def __init__(
        self,
        supervisor: Supervisor,
        paths: ClusterPaths,
        worker: Worker,
        on_problem: Callable[[], None],
    ) -> None:
        self._supervisor = supervisor
        self._paths = paths
        self._worker = worker
        self._on_problem = on_problem
        self._turns = Turns()
        self._task: asyncio.Task[None] | None = None
        self._last: Verification | None = None
        self._read: tuple[str, int] | None = None
        """The directory, and the file's time, for which `_last` was read."""
        self._due_s = 0.0

    def last(self, directory: str) -> Verification | None:
        """The last result. `conclave snapshot verify` writes it from its own process."""
        from conclave.cluster.backups.catalogue import age_ms  # few clusters need these
        from conclave.cluster.backups.record import VERIFIED, read_verification

        changed_ns = 0
        with suppress(OSError):
            changed_ns = (self._paths.data / VERIFIED).stat().st_mtime_ns
        if self._read != (directory, changed_ns):
            is_news, self._read = self._read and self._read[0] == directory, (directory, changed_ns)
            before, self._last = self._last, read_verification(self._paths.data, directory)
            age = age_ms(self._last["time"]) if self._last else None
            self._due_s = now_s() + (FIRST_S if age is None else EVERY_S - age / 1e3)
            if is_news and self._last:
                self._announce(self._last, before)
        return self._last

    def look(self) -> None:
        """Begin the daily verification if it is due. Call it while there are backups."""
        if self._task is not None and self._task.done():
            task, self._task = self._task, None
            task.result()
        if self._task is None and now_s() >= self._due_s:
            self._due_s = now_s() + RETRY_S
            self._task = asyncio.create_task(self._verify_daily())

    def tasks(self) -> list[asyncio.Task[None]]:
        """The one that has to be cancelled at the end."""
        return [self._task] if self._task else []

    async def verify(self, params: VerifySnapshots) -> Verification:
        """Raises `ClusterError` if the backups could not be checked."""
        return await self._turns.run("snapshot verify", partial(self._verify, params))

    async def _verify(self, params: VerifySnapshots) -> Verification:
        with Scratch(self._paths) as scratch:
            return await self._worker.run(jobs.verify_backups, params, scratch.path)

    async def _verify_daily(self) -> None:
        try:
            await self._verify(VerifySnapshots())
        except (ClusterError, OSError) as error:
            advice = error.advice if isinstance(error, ClusterError) else Hint()
            hint = str(advice.on(self._supervisor.config.name))
            self._supervisor.events.append("backup.unverified", reason=str(error), hint=hint)

    def _announce(self, result: Verification, before: Verification | None) -> None:
        problems = result["problems"]
        self._supervisor.events.append(
            "backup.verified",
            snapshots=result["snapshots"],
            change_files=result["change_files"],
            problems=len(problems),
            ms=round(result["ms"], 3),
            reason=problems[0]["text"] if problems else "",
        )
        if any(each not in (before["problems"] if before else ()) for each in problems):
            self._on_problem()
