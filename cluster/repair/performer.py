"""Performs the steps of a repair with the usual methods, so they have the usual checks."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Literal

from conclave.cluster.backups.schedule.schedule import BackupSchedule, text_of
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.data import Compact, Disarm
from conclave.cluster.methods.members import Replace
from conclave.cluster.methods.method import Method
from conclave.cluster.methods.nodes import Defrag, Start, Transfer
from conclave.cluster.model.errors import ClusterError, Interrupted, Stopping
from conclave.cluster.model.hints import command
from conclave.cluster.model.repair import PerformedStep
from conclave.cluster.operations.turns import Turns
from conclave.cluster.repair.plan.choice import Step
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.repair.stops import Stops
from conclave.progress import UPLOADING, report

if TYPE_CHECKING:
    from conclave.cluster.backups.schedule.before_compaction import SavedHistory

IDLE_MS: Final = 5_000
"""A destination of backups that makes no progress for this long counts as away."""
LAST_RESORT_IDLE_MS: Final = 60_000
"""The same, after this machine has refused the snapshot too."""


def batch_of(steps: Sequence[Step], now: Situation) -> list[Step]:
    """The first step, and those without which it cannot complete."""
    first = steps[0]
    # A started member may need the others for a quorum.
    if first.action == "start":
        return [each for each in steps if each.action == "start"]
    # A real etcd adds no member while a lost one remains.
    lost = [each.name for each in now.members if each.condition == "lost"]
    if first.action == "replace" and first.node in lost and now.runs_etcd:
        return [each for each in steps if each.action == "replace" and each.node in lost]
    return [first]


class Performer:
    """The steps of one cluster. A caller holds `lock` from its assessment to the end of its step.

    A start needs no lock, because the step that has it may be waiting for that member.
    """

    def __init__(
        self, commands: Commands, backups: BackupSchedule, stops: Stops, turns: Turns
    ) -> None:
        self._supervisor = commands.supervisor
        self._engine = commands.engine
        self._dispatcher = commands.dispatcher
        self._backups = backups
        self._stops = stops
        self._turns = turns
        self.lock = asyncio.Lock()
        self.running: list[Step] = []
        """The steps that are being performed."""

    @property
    def starting(self) -> set[str]:
        """The members whose start is being performed."""
        return {each.node for each in self.running if each.action == "start" and each.node}

    def has_command(self) -> bool:
        """Whether a command is changing the cluster."""
        return self._dispatcher.is_changing

    def is_busy(self) -> bool:
        """Whether a command or an operation is changing the cluster."""
        return self.has_command() or not self._turns.is_idle

    def why_not_start(self, step: Step, now: Situation) -> str | None:
        """Why the member of a start is in the hands of another command; None = it is not."""
        # Its store may be about to move.
        if self._supervisor.stores_in_use:
            return "a recovery or a restore is unfinished"
        if step.node in self.starting:
            return "another repair is starting it"
        # The other reasons last only while a command or an operation runs.
        if not self.is_busy():
            return None
        # That command starts it again.
        if step.node is not None and step.node in self._stops:
            return "a running command has stopped it"
        # A change of the members starts its own learner.
        is_voter = any(each.name == step.node for each in now.voters)
        if now.unfinished and not is_voter:
            return now.unfinished
        return None

    async def perform(
        self, batch: Sequence[Step], now: Situation, by: Literal["command", "supervisor"]
    ) -> list[PerformedStep]:
        """Perform steps of one action together. A failure is a part of the result.

        Raises:
            Stopping: the cluster is being stopped.
        """
        events = self._supervisor.events
        self._supervisor.check_not_stopping()
        for step in batch:
            facts = {"action": step.action, "by": by, "evidence": step.finding}
            events.append("repair.started", step.node, **facts)
        report(", ".join(step.id for step in batch), 0)
        began_ms = events.now_ms()
        snapshot: str | None = None
        failure: ClusterError | None = None
        self.running += batch
        try:
            if batch[0].action == "compact":
                saved = await _save_history(self._backups)
                snapshot = saved["path"]
                assert saved["revision"] > 0  # 0 would stand for the latest revision
                # Clients may have written since, and those revisions are in no snapshot.
                await self._send(Compact(revision=saved["revision"]))
            await self._act(batch, now)
        except Stopping:
            raise
        except ClusterError as error:
            failure = error
        except OSError as error:
            failure = ClusterError(str(error), hint=command("doctor"))
        finally:
            for step in batch:
                self.running.remove(step)
        ms = round(events.now_ms() - began_ms, 3)
        return [self._record(step, now, ms, snapshot, failure) for step in batch]

    async def _act(self, batch: Sequence[Step], now: Situation) -> None:
        step = batch[0]
        nodes = tuple(each.node for each in batch if each.node)
        match step.action:
            case "start":
                await self._send(Start(nodes=nodes))
            case "replace":
                if now.leader in nodes:  # its removal would cost an election timeout
                    with suppress(ClusterError):
                        await self._send(Transfer(to=_healthiest_voter(now)))
                await self._send(Replace(nodes=nodes))
            case "transfer":
                await self._send(Transfer(to=step.successor))
            case "disarm":
                await self._send(Disarm(force=now.has_corrupt_alarm))
            case "compact" | "defrag":
                await self._send(Defrag(nodes=("running",)))
                if now.space is not None and now.space.has_alarm:
                    await self._send(Disarm())
            case _:
                raise AssertionError(f"{step.id} always has an obstacle")

    async def _send(self, method: Method[Any]) -> None:
        """Run a method as the socket does, after the supervisor's login if it needs one."""
        await self._engine.await_login(method.declaration.name)
        await self._dispatcher.send(method)

    def _record(
        self,
        step: Step,
        now: Situation,
        ms: float,
        snapshot: str | None,
        failure: ClusterError | None,
    ) -> PerformedStep:
        """Append the event of a step's end, and return its result."""
        cluster = self._supervisor.config.name
        reason = _error_of(step, failure)
        document = Hints(now, cluster).document(step)
        if reason and failure is not None and failure.advice:
            document["hint"] = str(failure.advice.on(cluster))
        facts: dict[str, str] = {"action": step.action}
        if snapshot:
            facts["snapshot"] = snapshot
        if reason:
            facts["reason"] = reason
        kind = "repair.failed" if reason else "repair.finished"
        self._supervisor.events.append(kind, step.node, **facts, ms=ms)
        return {**document, "ms": ms, "snapshot": snapshot or "", "error": reason or ""}


def _healthiest_voter(now: Situation) -> str:
    serving = [each for each in now.voters if each.serves]
    healthy = [each for each in serving if each.condition == "healthy"]
    return (healthy or serving)[0].name


def _error_of(step: Step, failure: ClusterError | None) -> str | None:
    if failure is None:
        return None
    # A command on several nodes may have failed for only some.
    if step.action in ("start", "replace") and "failed" in failure.data:
        reasons: dict[str | None, str] = failure.data["failed"]
        return reasons.get(step.node)
    return text_of(failure)


async def _save_history(backups: BackupSchedule) -> SavedHistory:
    """Take a snapshot before a compaction, with the encryption of the backups.

    Raises:
        ClusterError: no place has taken it. The message has the reason of each.
    """
    schedule = backups.document()
    # The destination of the backups is the place that the user has chosen.
    if schedule and not schedule["error"]:
        with suppress(ClusterError):  # the cluster's writes must not wait for a slow uplink
            return await backups.take_now(Deadline(IDLE_MS, ignores=UPLOADING))
    # etcd does not need that place to accept writes again, so this machine is the next choice.
    try:
        return await backups.take_locally()
    except (Interrupted, Stopping):
        raise
    except ClusterError as error:
        reasons, hint = [text_of(error)], error.advice
    # The destination may only be slow.
    if schedule:
        try:
            return await backups.take_now(Deadline(LAST_RESORT_IDLE_MS))
        except ClusterError as error:
            reasons.append(error.message)
    text = "; ".join(dict.fromkeys(reasons))
    raise ClusterError(f"nothing was compacted, because no snapshot was saved: {text}", hint=hint)
