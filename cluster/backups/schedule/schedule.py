"""Decides when a scheduled backup is due or overdue, and runs it in the worker.

A backup is due after each interval, and when a new recording of changes needs its first snapshot.

The supervisor never touches the directory of the backups, because its disk may hang. The backups
are in no queue of operations, for the same reason. The wall clock only tells a new supervisor the
age of the last backup.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from math import inf
from typing import TYPE_CHECKING, Final

from conclave import progress
from conclave.cluster.backups import jobs
from conclave.cluster.backups.schedule.change_recording import ChangeRecording
from conclave.cluster.backups.schedule.verifier import BackupVerifier
from conclave.cluster.host import boot_clock
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.methods.data import FlushChanges, Flushed
from conclave.cluster.model.document import BackupsDocument
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.hints import AS_ROOT, Command, Hint, again, command, then
from conclave.cluster.operations.worker import Worker
from conclave.cluster.process import backup_credentials
from conclave.cluster.settings.backups import lag_max_ms
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor

if TYPE_CHECKING:
    from conclave.cluster.backups.schedule.before_compaction import SavedHistory
    from conclave.cluster.engine.comparer import Comparer
    from conclave.cluster.model.backup import ListedSnapshot, Undeleted

LOOK_S: Final = 0.1
IDLE_LOOK_S: Final = 0.5
OVERDUE_S_MIN: Final = 10.0
QUORUM_WAIT_S: Final = 10.0
"""How long a due backup waits for a cluster that starts, elects or restores."""
FIRST_ATTEMPT_S: Final = 60.0
"""How long a new supervisor may work on its first backup before an old one counts as overdue."""
RETRY_S: Final = (5.0, 15.0, 60.0, 300.0)
"""The pauses after failures in a row. The last value repeats."""
EARLY_PAUSE_S_MAX: Final = 300.0
"""The pause before an early backup doubles with each one in a row, up to this."""
RECORDER_WAIT_S: Final = 3.0
"""How long a due backup waits for the recorder to begin, so that its changes continue it."""
FLUSH_S: Final = 3.0
FLUSH_LOOK_S: Final = 0.01
TIMED_S: Final = 0.5
"""A poll of this age still confirms the present revision."""
KILL_S: Final = 2.0


class Timetable:
    """The times of the backups to one directory, in seconds of one clock. Pure."""

    def __init__(self, now_s: float, age_s: float | None) -> None:
        """`age_s` is that of the last confirmed backup; None = unknown."""
        self._created_s = now_s
        self.confirmed_s = None if age_s is None else now_s - age_s
        self._ended_s: float | None = None
        self._failures = 0
        self._early_pause_s = 0.0

    def note(self, began_s: float, ended_s: float, *, is_confirmed: bool) -> None:
        """Count an attempt."""
        is_soon = (
            self._ended_s is not None and began_s < self._ended_s + 2 * self._early_pause_s + 1
        )
        doubled_s = min(2 * self._early_pause_s, EARLY_PAUSE_S_MAX) if is_soon else 0.0
        self._early_pause_s = max(doubled_s, ended_s - began_s)
        self._ended_s, self._failures = ended_s, 0 if is_confirmed else self._failures + 1
        if is_confirmed:
            self.confirmed_s = began_s

    def retry_now(self) -> None:
        """End the pause after a failure."""
        if self._failures:
            self._ended_s = -inf

    def due_s(self, every_s: float, *, is_needed: bool = False) -> float:
        """When the next attempt begins. Slow backups leave a pause between them.

        Args:
            is_needed: it should not wait for the end of the interval.
        """
        if self._ended_s is not None and self._failures:
            return self._ended_s + min(every_s, RETRY_S[min(self._failures, len(RETRY_S)) - 1])
        if self.confirmed_s is None:
            return self._created_s
        earliest_s = self._created_s if self._ended_s is None else self._ended_s + every_s / 4
        due_s = max(self.confirmed_s + every_s, earliest_s)
        return min(due_s, (self._ended_s or 0.0) + self._early_pause_s) if is_needed else due_s

    def is_overdue(self, now_s: float, every_s: float) -> bool:
        """See `BackupsDocument.overdue`."""
        if self.confirmed_s is None and self._failures:
            return True
        limit_s = max(2 * every_s, OVERDUE_S_MIN)
        if self._ended_s is None and now_s - self._created_s < min(limit_s, FIRST_ATTEMPT_S):
            return False
        return now_s - (self._created_s if self.confirmed_s is None else self.confirmed_s) > limit_s


class BackupSchedule:
    """The scheduled backups of one cluster. The settings may change while it runs."""

    def __init__(
        self,
        supervisor: Supervisor,
        paths: ClusterPaths,
        worker: Worker,
        await_login: Callable[[str], Awaitable[None]],
        changes: ChangeRecording,
        comparer: Comparer | None,
    ) -> None:
        self._comparer = comparer
        self._supervisor = supervisor
        self._data = paths.data
        self._snapshots = paths.snapshots
        self._worker = worker
        self._await_login = await_login
        self._changes = changes
        self.verifier = BackupVerifier(
            supervisor, paths, worker, lambda: self._changes.end("a backup is damaged")
        )
        self._directory = ""
        """The fields below are about this directory; "" = there is no schedule."""
        self._times = Timetable(0.0, None)
        self._newest: ListedSnapshot | None = None
        self._undeleted: Undeleted | None = None
        self._recording = ""
        """The one that continues the newest backup."""
        self._saved_s = 0.0
        """The backups have all writes up to this time. At first, it is when the schedule began."""
        self._revision = 0
        self._noted_s = inf
        """The note about unsaved changes holds until the backups have the writes of this time."""
        self._confirmed: str | None = None
        self._error, self._hint = "", Hint()
        self._failures = 0
        self._was_overdue = False
        self._due_since_s: float | None = None
        self._may_repeat = True
        self._on_step: Callable[[progress.Step], object] | None = None
        """Of a command that waits for the attempt."""
        self._attempt: asyncio.Task[None] | None = None

    def document(self) -> BackupsDocument | None:
        """The part of the status; None = there is no schedule."""
        self._follow_settings()
        if not self._directory:
            return None
        config, report, now_s = self._supervisor.config, self._changes.report, boot_clock.now_s()
        lag_limit_ms = lag_max_ms(config.backup_lag_ms, self._directory)
        confirmed_s = self._times.confirmed_s
        if report and report["recording"] == self._recording:
            self._saved_s = max(self._saved_s, report["saved_s"] or 0.0)
            self._revision = max(self._revision, report["revision"])
        if self._saved_s > self._noted_s:
            self._note(None)
        lag_s, (error, hint) = now_s - self._saved_s, self._trouble()
        # A large snapshot takes long. Until it is overdue itself, the changes may wait for it.
        is_beginning = self._attempt is not None and self._lacks_snapshot() and not error
        is_late = lag_s > max(2 * lag_limit_ms / 1e3, OVERDUE_S_MIN) and not is_beginning
        return {
            "every_ms": config.backup_every_ms,
            "keep": config.backup_keep,
            "lag_max_ms": lag_limit_ms,
            "directory": self._directory,
            "encrypted": bool(config.backup_encrypt_to),
            "newest": self._newest,
            "confirmed": self._confirmed,
            "age_ms": None if confirmed_s is None else round((now_s - confirmed_s) * 1e3, 3),
            "lag_ms": round(lag_s * 1e3, 3),
            "revision": self._revision,
            "verified": self.verifier.last(self._directory),
            "undeleted": self._undeleted,
            "error": error,
            "hint": str(hint),
            "failures": self._failures,
            "overdue": is_late or self._times.is_overdue(now_s, config.backup_every_ms / 1e3),
        }

    def retry_now(self) -> None:
        """End the pauses after failures, because their cause may be gone."""
        self._times.retry_now()
        self._changes.retry_now()

    async def handle_flush(self, params: FlushChanges) -> Flushed:
        """The handler of `snapshot.flush`."""
        return {"saved": await self.flush(times=params.times)}

    async def flush(self, *, times: bool = False) -> bool:
        """Save the changes now, and return whether the backups have all acknowledged writes. If
        not, a note in the data directory tells the readers of the backups.

        Args:
            times: also save that an idle cluster had no changes, for a restore by time.
        """
        supervisor, asked_s = self._supervisor, boot_clock.now_s()
        pages = filter(None, (node.page.status() for node in supervisor.nodes))
        reached = max((page.revision for page in pages), default=0)

        def is_done() -> bool:
            report = self._changes.report
            is_timed = report is not None and report["timed_s"] > asked_s - TIMED_S
            return self._saved_s >= asked_s and (is_timed or not times)

        while (found := self.document()) and not is_done() and self._can_save():
            if boot_clock.now_s() > asked_s + FLUSH_S:
                break
            self._changes.hurry(times=times)
            await asyncio.sleep(FLUSH_LOOK_S)
        if found is None or self._saved_s >= asked_s:
            return found is not None
        # Without a quorum, nothing can be confirmed, but nothing is written either.
        if reached > self._revision or (found["error"] and supervisor.readiness.ready):
            lacks = f"the revisions above {self._revision}" if self._revision else "the data"
            text = f"the backups in {self._directory} may lack {lacks}"
            reason = found["error"] or "the last changes were not saved in time"
            self._note(f"{text}: {reason}", reached)
        return False

    async def take_now(self, deadline: Deadline) -> SavedHistory:
        """Take a backup ahead of the schedule, which stays for the history that it has.

        Raises:
            ClusterError: it has failed, or no majority has confirmed its data.
            WaitTimeout: it has made no progress until the deadline, and goes on.
        """
        self._follow_settings()
        try:
            async with deadline.enforced():
                self._on_step = progress.current_listener()
                while self._attempt is not None and not self._attempt.done():
                    await asyncio.wait([self._attempt])  # it may lack the last writes
                self._may_repeat = False
                self._attempt = attempt = asyncio.create_task(self._take(before_compaction=True))
                await asyncio.wait([attempt])
        except TimeoutError:
            raise WaitTimeout(f"the backup to {self._directory} has {deadline.expiry}") from None
        finally:
            self._on_step = None
        if attempt.cancelled() or attempt.exception() or self._error or self._newest is None:
            raise ClusterError(self._error or "the backup was interrupted", hint=self._hint)
        return {"path": self._newest["path"], "revision": self._newest["revision"]}

    async def try_rights(self, wanted: ClusterConfig, running: ClusterConfig) -> list[str]:
        """As `rights.check_rights`, for other settings."""
        variables = backup_credentials.variables_of(wanted.backup_to)
        return await self._worker.run(jobs.try_rights, wanted, running, variables)

    async def take_locally(self) -> SavedHistory:
        """As `take_now`, but to the data directory. It needs no schedule."""
        await self._await_login("backup")
        encrypt_to = self._supervisor.config.backup_encrypt_to
        return await self._worker.run(jobs.save_history, self._snapshots, encrypt_to)

    def _can_save(self) -> bool:
        """Whether it is worth waiting for the recorder, and for the snapshot that it needs."""
        supervisor, report = self._supervisor, self._changes.report
        if self._changes.failure or (report and report["error"]) or supervisor.stores_in_use:
            return False
        is_stuck = bool(self._error) or (supervisor.closing and self._attempt is None)
        needs_more = report is None or self._lacks_snapshot()
        return supervisor.readiness.ready and not (needs_more and is_stuck)

    def _note(self, text: str | None, reached: int = 0) -> None:
        from conclave.cluster.backups.shortfall import note_unsaved  # few need it

        note_unsaved(self._data, self._directory, text, reached)
        self._noted_s = boot_clock.now_s() if text else inf

    async def run(self) -> None:
        """Take the backups until the task is cancelled."""
        try:
            while True:
                self._changes.look()
                if found := self.document():
                    self._look(found)
                await asyncio.sleep(LOOK_S if found else IDLE_LOOK_S)
        finally:
            tasks = [*filter(None, [self._attempt]), *self._changes.tasks(), *self.verifier.tasks()]
            for each in tasks:
                each.cancel()
            if tasks:  # a process that waits for a disk may outlive SIGKILL
                await asyncio.wait(tasks, timeout=KILL_S)

    def _lacks_snapshot(self) -> bool:
        """Whether changes are recorded that no snapshot begins."""
        report = self._changes.report
        return report is not None and report["recording"] != self._recording

    def _trouble(self) -> tuple[str, Hint]:
        """`BackupsDocument.error`, and its hint."""
        report, failure = self._changes.report, self._changes.failure
        if self._error:
            return self._error, self._hint
        if failure is not None:
            return text_of(failure), self._hint_for(failure)
        if report and report["error"]:
            text = f"cannot write the changes to {self._directory}: {report['error']}"
            hint = Hint.from_document(report["hint"]).on(self._supervisor.config.name)
            return text, hint or Hint("make it writable again; the recorder keeps trying")
        return "", Hint()

    def _follow_settings(self) -> None:
        config = self._supervisor.config
        directory = config.backup_to.rstrip("/") if config.backup_every_ms else ""
        if directory == self._directory:
            return
        from conclave.cluster.backups.catalogue import age_ms  # few clusters need these
        from conclave.cluster.backups.record import read_record

        if self._attempt is not None:
            self._attempt.cancel()
        record = read_record(self._data).about(directory)
        age = age_ms(record.confirmed) if record.confirmed else None
        self._directory, self._attempt = directory, None
        self._times = Timetable(boot_clock.now_s(), None if age is None else age / 1e3)
        self._newest, self._confirmed = record.newest, None if age is None else record.confirmed
        self._recording, self._undeleted = record.recording, record.undeleted
        self._saved_s = self._noted_s = boot_clock.now_s()
        self._revision = record.newest["revision"] if record.newest else 0
        self._error, self._hint = "", Hint()

    def _look(self, found: BackupsDocument) -> None:
        supervisor, changes = self._supervisor, self._changes
        if found["overdue"] and not self._was_overdue and not supervisor.closing:
            facts = {"directory": self._directory, "confirmed": self._confirmed}
            supervisor.events.append("backup.overdue", **facts, reason=found["error"])
        self._was_overdue = found["overdue"]
        if self._attempt is not None:
            if not self._attempt.done():
                return
            attempt, self._attempt = self._attempt, None
            attempt.result()
        now_s, health = boot_clock.now_s(), supervisor.health
        due_s = self._times.due_s(found["every_ms"] / 1e3, is_needed=self._lacks_snapshot())
        if now_s < due_s or supervisor.stores_in_use or supervisor.closing:
            self._due_since_s = None
            if self._newest and supervisor.readiness.ready and not supervisor.closing:
                self.verifier.look()
            return
        self._due_since_s = self._due_since_s or now_s
        waited_s = now_s - self._due_since_s
        is_recorded = changes.report or changes.failure or waited_s > RECORDER_WAIT_S
        if waited_s > QUORUM_WAIT_S or (is_recorded and health.ready(health.look())):
            self._due_since_s = None
            self._attempt = asyncio.create_task(self._take())

    def _processes(self) -> list[object]:
        return [(node.pid, node.state) for node in self._supervisor.nodes]

    async def _take(self, *, before_compaction: bool = False) -> None:
        """An attempt that a restart of nodes has interrupted is repeated once before it counts."""
        began_s, times, processes = boot_clock.now_s(), self._times, self._processes()
        may_repeat, self._may_repeat = self._may_repeat, True
        try:
            await self._await_login("backup")
            config = self._supervisor.config
            settings = self._directory, config.backup_keep, config.backup_encrypt_to
            with progress.listening(lambda step: self._on_step and self._on_step(step)):
                outcome = await self._worker.run(
                    jobs.take_backup, *settings, before_compaction=before_compaction
                )
        except (ClusterError, OSError) as error:
            if may_repeat and self._processes() != processes:
                self._may_repeat = False
                return
            times.note(began_s, boot_clock.now_s(), is_confirmed=False)
            self._fail(error if isinstance(error, ClusterError) else ClusterError(str(error)))
            return
        if self._comparer is not None:
            self._comparer.note_suspects(outcome["suspects"])
        times.note(began_s, boot_clock.now_s(), is_confirmed=not outcome["doubt"])
        report = self._changes.report
        if outcome["outdated"] and (report is None or report["recording"] == outcome["outdated"]):
            self._changes.end("the data was replaced")
        self._newest = newest = outcome["newest"]
        self._recording, self._revision = outcome["recording"], newest["revision"]
        self._saved_s = self._saved_s if outcome["doubt"] else max(self._saved_s, began_s)
        self._confirmed = outcome["confirmed"] or self._confirmed
        self._undeleted = outcome["undeleted"]
        if outcome["is_new"]:
            self._supervisor.events.append(
                "backup.saved",
                path=newest["path"],
                revision=newest["revision"],
                keys=newest["keys"],
                file_bytes=newest["file_bytes"],
                ms=round((boot_clock.now_s() - began_s) * 1e3, 3),
                deleted=outcome["deleted"],
                beyond_limit=outcome["beyond_limit"],
                warning="; ".join(outcome["warnings"]),
            )
        self._error, self._hint = "", Hint()
        if outcome["doubt"]:
            self._fail(ClusterError(outcome["doubt"], hint=command("status")))

    def _fail(self, error: ClusterError) -> None:
        if self._supervisor.closing:
            return
        self._failures += 1
        self._error, self._hint = text_of(error), self._hint_for(error)
        self._supervisor.events.append("backup.failed", reason=self._error, hint=str(self._hint))

    def _hint_for(self, error: ClusterError) -> Hint:
        """The hints of errors are written for a command, but the schedule retries by itself."""
        config = self._supervisor.config
        if error.advice == AS_ROOT and config.capabilities.login_per_command:
            return command("connect", config.name, user="root")
        if error.advice == AS_ROOT:
            return command("snapshot.ls", user="root").on(config.name)
        if error.advice in (again(), command("health")):  # `health` shows this hint
            return Hint()
        return _without_repetition(error.advice).on(config.name)


def _without_repetition(hint: Hint) -> Hint:
    """The hint without the step that runs the command again."""
    step = then("a step", again()).parts[1:]
    kept: tuple[Command | str, ...] = ()
    for part in hint.parts:
        kept = (*kept, part)
        if kept[-len(step) :] == step:
            kept = kept[: -len(step)]
    return Hint(*kept)


def text_of(error: ClusterError) -> str:
    """The message of an error, with its cause."""
    return ": ".join(filter(None, (error.message, error.data.get("cause"))))
