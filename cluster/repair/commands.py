"""The command `repair`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from conclave.cluster.diagnosis.advice import step_for
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.cluster import Repair
from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.external import only_observed
from conclave.cluster.model.hints import for_cluster
from conclave.cluster.model.repair import REPAIR_SCHEMA, PerformedStep, RepairDocument
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.repair.performer import Performer, batch_of
from conclave.cluster.repair.plan.choice import Step
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.survey import Look, Survey
from conclave.cluster.supervisor.health import of_members
from conclave.progress import report

STARTS_MAX: Final = 3
"""Any other step is tried once."""
WORK_MS: Final = 60_000
"""The longest wait for a member that starts, or for an unfinished operation."""
GLANCE_S: Final = 0.25


async def repair(
    commands: Commands, survey: Survey, performer: Performer, params: Repair
) -> RepairDocument:
    """Perform the steps that are possible, until none is left or the caller has gone."""
    name = commands.supervisor.config.name
    if not (commands.supervisor.config.capabilities.repairs or params.dry_run):
        raise only_observed("repair", name)

    run = _Run(commands, survey, performer, params)
    look = await run.perform_all()
    health, hints = commands.supervisor.health.look(), Hints(look.situation, name)
    steps = [run.with_obstacle(each, look) for each in look.steps]
    steps += _remaining(look, health, has_faults=bool(commands.supervisor.faults.documents()))
    return {
        "schema": REPAIR_SCHEMA,
        "cluster": name,
        "performed": run.performed,
        "steps": [hints.document(each) for each in steps],
        "health": health,
    }


class _Run:
    """The steps of one command."""

    def __init__(
        self, commands: Commands, survey: Survey, performer: Performer, params: Repair
    ) -> None:
        self._commands = commands
        self._survey = survey
        self._performer = performer
        self._params = params
        self.performed: list[PerformedStep] = []

    def with_obstacle(self, step: Step, look: Look) -> Step:
        """Add the obstacles that come from this command, or from another one."""
        step = _with_failures(step, self.performed)
        if step.action != "start" or step.obstacle:
            return step
        return replace(step, obstacle=self._performer.start_obstacle(step, look.situation) or "")

    async def perform_all(self) -> Look:
        """Return the last look. While another repair runs, only starts are performed."""
        while self._performer.lock.locked():
            report("waiting for another repair", 0)
            look = await self._look_for_starts(self._is_wanted)
            if caller_has_left() or (look and self._params.dry_run):
                return look or self._survey.glance()
            if look:
                await self._start(look, self._is_wanted)
            await asyncio.sleep(GLANCE_S)
        async with self._performer.lock:
            while True:
                await _settle(self._commands, self._survey, self._performer, self.with_obstacle)
                is_thorough = not self.performed and not self._params.steps
                look = await self._survey.look(self._is_wanted, is_thorough=is_thorough)
                possible = self._possible(look, self._is_wanted)
                if self._params.dry_run or not possible or caller_has_left():
                    return look
                await self._perform(batch_of(possible, look.situation), look)

    def _is_wanted(self, step: Step) -> bool:
        is_listed = self._params.steps is None or step.id in self._params.steps
        return is_listed and not _with_failures(step, self.performed).obstacle

    def _possible(self, look: Look, is_wanted: Callable[[Step], bool]) -> list[Step]:
        return [e for e in look.steps if is_wanted(e) and not self.with_obstacle(e, look).obstacle]

    def _starts(self, look: Look, is_wanted: Callable[[Step], bool]) -> list[Step]:
        return [each for each in self._possible(look, is_wanted) if each.action == "start"]

    async def _look_for_starts(self, is_wanted: Callable[[Step], bool]) -> Look | None:
        """None = no start is possible."""
        if not self._starts(self._survey.glance(), is_wanted):
            return None
        look = await self._survey.look(is_wanted)
        return look if self._starts(look, is_wanted) else None

    async def _start(self, look: Look, is_wanted: Callable[[Step], bool]) -> None:
        starts = self._starts(look, is_wanted)
        self.performed.extend(await self._performer.perform(starts, look.situation, "command"))

    async def _perform(self, batch: list[Step], before: Look) -> None:
        """A member that crashes meanwhile is started, because the step may be waiting for it."""
        known = {each.node for each in before.steps if each.action != "transfer"}

        def has_crashed(step: Step) -> bool:
            return step.node not in known and not step.is_intended

        work = asyncio.create_task(self._performer.perform(batch, before.situation, "command"))
        try:
            while not (await asyncio.wait([work], timeout=GLANCE_S))[0]:
                if not caller_has_left() and (look := await self._look_for_starts(has_crashed)):
                    await self._start(look, has_crashed)
        except asyncio.CancelledError:
            work.cancel()
            raise
        finally:
            self.performed.extend(await work)


def _with_failures(step: Step, performed: Sequence[PerformedStep]) -> Step:
    """A step that was tried often enough has that as its obstacle."""
    tries = [each for each in performed if each["id"] == step.id]
    if step.obstacle or len(tries) < (STARTS_MAX if step.action == "start" else 1):
        return step
    if not tries[-1]["error"]:
        return replace(step, obstacle="the step has not helped")
    return replace(step, obstacle="the step has failed", advice=tries[-1]["hint"])


async def _settle(
    commands: Commands,
    survey: Survey,
    performer: Performer,
    with_obstacle: Callable[[Step, Look], Step],
) -> None:
    """Give elections, starts and operations the time to end. Otherwise they look like problems."""
    supervisor = commands.supervisor
    calm_ms = supervisor.events.now_ms() + supervisor.health.limits.commit_ms

    def is_settled() -> bool:
        look = survey.glance()
        now, steps = look.situation, [with_obstacle(each, look) for each in look.steps]
        if caller_has_left() or any(not e.obstacle or e.action == "recover" for e in steps):
            return True
        is_starting = any(each.condition == "starting" for each in now.members)
        if now.unfinished or is_starting or performer.starting:
            return False
        stuck = {each.node for each in steps}
        is_well = all(each.condition == "healthy" or each.name in stuck for each in now.members)
        return (is_well and now.serves) or supervisor.events.now_ms() > calm_ms

    report("waiting for the members", 0)
    with suppress(WaitTimeout):
        await supervisor.until(is_settled, WORK_MS, "health")


def _remaining(look: Look, health: HealthDocument, *, has_faults: bool) -> list[Step]:
    """The problems that have no step: the causes, or without a diagnosis the reasons."""
    name, members = health["cluster"], look.situation.members
    recovers = any(each.action == "recover" for each in look.steps)  # that concerns all members
    nodes = {e.node for e in look.steps} | {e.name for e in members if e.has_step or recovers}
    problems = [
        (each["node"], f"{each['summary']}. {each['text']}".strip(), each["next"])
        for each in look.causes
        if step_for(each, look.steps) is None and each["details"].get("code") != "alarm"
        if each["node"] is None or each["node"] not in nodes
        # On a busy machine, a diagnosis of a few seconds finds delays that do no harm.
        if health["state"] != "healthy"
    ]
    if not look.causes:
        # Once the members have their steps, the cluster's own reasons follow from theirs.
        answered = of_members(health) if look.steps else []
        problems = [
            (each["member"], each["text"], each.get("hint", for_cluster(name, "conclave diagnose")))
            for each in health["reasons"]
            if each not in answered or each["member"] not in (None, *nodes)
        ]
    obstacle = "conclave has no repair for this"
    steps = [
        Step(action="examine", node=node, finding=finding, advice=advice, obstacle=obstacle)
        for node, finding, advice in problems
    ]
    if has_faults and health["state"] != "healthy":
        finding, obstacle = "injected faults are active", "they were injected on purpose"
        heal = Step(action="examine", finding=finding, advice="conclave heal", obstacle=obstacle)
        steps.insert(0, heal)
    return steps
