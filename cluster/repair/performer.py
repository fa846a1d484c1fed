"""Performs the steps of a repair with the usual commands, so they have the usual checks."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Literal

from conclave.cluster.backups.schedule.schedule import BackupSchedule, text_of
from conclave.cluster.model.errors import ClusterError, Stopping
from conclave.cluster.model.hints import for_cluster
from conclave.cluster.model.repair import PerformedStep
from conclave.cluster.repair.history import save_history
from conclave.cluster.repair.plan.choice import Step
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.repair.stops import Stops
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.progress import report

Call = Callable[[str, Mapping[str, Any]], Awaitable[Mapping[str, Any]]]
"""Runs a management command."""


def batch_of(steps: Sequence[Step], now: Situation) -> list[Step]:
    """The first step, and those that cannot complete without each other. A started member may need
    the others for a quorum, and a real etcd adds no member while a lost one remains."""
    lost = {each.name for each in now.members if each.condition == "lost"}
    first = steps[0]
    if first.action == "start":
        return [each for each in steps if each.action == "start"]
    if first.action == "replace" and first.node in lost and now.runs_etcd:
        return [each for each in steps if each.action == "replace" and each.node in lost]
    return [first]


class Performer:
    """The steps of one cluster. A caller holds `lock` from its look to the end of its step.

    A start needs no lock, because the step that has it may be waiting for that member.

    Args:
        is_busy: whether a command or an operation is changing the cluster.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        call: Call,
        backups: BackupSchedule,
        stops: Stops,
        is_busy: Callable[[], bool],
    ) -> None:
        self._supervisor = supervisor
        self._call = call
        self._backups = backups
        self._stops = stops
        self.is_busy = is_busy
        self.lock = asyncio.Lock()
        self.starting: set[str | None] = set()
        """The members whose start is being performed."""

    def start_obstacle(self, step: Step, now: Situation) -> str | None:
        """Why the member of a start is in the hands of another command; None = it is not."""
        if self._supervisor.stores_in_use:
            return "a recovery or a restore is unfinished"
        if step.node in self.starting:
            return "another repair is starting it"
        if not self.is_busy():
            return None
        if step.node is not None and step.node in self._stops:
            return "a running command has stopped it"
        if now.unfinished and all(each.name != step.node for each in now.voters):
            return now.unfinished  # a change of the members starts its own learner
        return None

    async def perform(
        self, batch: Sequence[Step], now: Situation, by: Literal["command", "supervisor"]
    ) -> list[PerformedStep]:
        """Perform steps of one action together. A failure is a part of the result.

        Raises:
            Stopping: the cluster is being stopped.
        """
        events, name = self._supervisor.events, self._supervisor.config.name
        self._supervisor.check_not_stopping()
        for step in batch:
            facts = {"action": step.action, "by": by, "evidence": step.finding}
            events.append("repair.started", step.node, **facts)
        report(", ".join(step.id for step in batch), 0)
        began_ms, snapshot, failure = events.now_ms(), "", None
        starting = {each.node for each in batch if each.action == "start"}
        self.starting |= starting
        try:
            if batch[0].action == "compact":
                saved = await save_history(self._backups)
                snapshot = saved["path"]
                # Clients may have written since, and those revisions are in no snapshot.
                await self._call("compact", {"revision": saved["revision"]})
            await self._run(batch, now)
        except Stopping:
            raise
        except ClusterError as error:
            failure = error
        except OSError as error:
            failure = ClusterError(str(error), hint="conclave doctor")
        finally:
            self.starting -= starting
        ms, results = round(events.now_ms() - began_ms, 3), list[PerformedStep]()
        for step in batch:
            reason, document = _error_of(step, failure), Hints(now, name).document(step)
            if reason and failure and failure.hint:
                document["hint"] = for_cluster(name, failure.hint)
            results.append({**document, "ms": ms, "snapshot": snapshot, "error": reason})
            facts = {"action": step.action, "snapshot": snapshot, "reason": reason}
            kind = "repair.failed" if reason else "repair.finished"
            events.append(kind, step.node, **{k: v for k, v in facts.items() if v}, ms=ms)
        return results

    async def _run(self, batch: Sequence[Step], now: Situation) -> None:
        step, nodes = batch[0], [each.node for each in batch]
        match step.action:
            case "start":
                await self._call("start", {"nodes": nodes})
            case "replace":
                if now.leader in nodes:  # its removal would cost an election timeout
                    with suppress(ClusterError):
                        await self._call("transfer", {"to": _healthiest(now)})
                await self._call("replace", {"nodes": nodes})
            case "transfer":
                await self._call("transfer", {"to": step.successor})
            case "disarm":
                await self._call("alarm.disarm", {"force": now.has_corrupt_alarm})
            case "compact" | "defrag":
                await self._call("defrag", {"nodes": ["running"]})
                if now.space is not None and now.space.has_alarm:
                    await self._call("alarm.disarm", {})
            case _:
                raise AssertionError(f"{step.id} always has an obstacle")


def _healthiest(now: Situation) -> str:
    return min((e for e in now.voters if e.serves), key=lambda e: e.condition != "healthy").name


def _error_of(step: Step, failure: ClusterError | None) -> str:
    """A command on several nodes may have failed for only some."""
    if failure is None:
        return ""
    if step.action in ("start", "replace") and "failed" in failure.data:
        return str(failure.data["failed"].get(step.node, ""))
    return text_of(failure)
