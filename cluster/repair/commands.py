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
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.repair import REPAIR_SCHEMA, PerformedStep, RepairDocument
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.repair.performer import Performer, batch_of
from conclave.cluster.repair.plan.choice import Step
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.survey import Assessment, Survey
from conclave.cluster.supervisor.health import of_members
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.progress import report

STARTS_MAX: Final = 3
"""Any other step is tried once."""
WORK_MS: Final = 60_000
"""The longest wait for a member that starts, or for an unfinished operation."""
POLL_S: Final = 0.25
INJECTED_FAULTS: Final = Step(
    action="examine",
    finding="injected faults are active",
    advice=command("heal"),
    obstacle="they were injected on purpose",
)
StepFilter = Callable[[Step], bool]


async def repair(
    commands: Commands, survey: Survey, performer: Performer, params: Repair
) -> RepairDocument:
    """Perform the steps that are possible, until none is left or the caller has gone."""
    name = commands.supervisor.config.name
    if not (commands.supervisor.config.capabilities.repairs or params.dry_run):
        raise only_observed("repair", name)

    run = _Run(commands.supervisor, survey, performer, params)
    last = await run.perform_all()
    health = commands.supervisor.health.look()
    steps = [run.with_obstacle(each, last) for each in last.steps]
    if commands.supervisor.faults.documents() and health["state"] != "healthy":
        steps.append(INJECTED_FAULTS)
    steps += (
        _unexplained_causes(last, health) if last.causes else _unexplained_reasons(last, health)
    )
    hints = Hints(last.situation, name)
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
        self, supervisor: Supervisor, survey: Survey, performer: Performer, params: Repair
    ) -> None:
        self._supervisor = supervisor
        self._survey = survey
        self._performer = performer
        self._params = params
        self.performed: list[PerformedStep] = []

    async def perform_all(self) -> Assessment:
        """Perform one step after the other, and return the last assessment."""
        if last := await self._await_other_repair():
            return last
        async with self._performer.lock:
            while True:
                await self._settle()
                # A request for all repairs suggests a problem, even if the health reports none.
                is_thorough = not self.performed and not self._params.steps
                found = await self._survey.fresh(self._is_wanted, is_thorough=is_thorough)
                possible = self._possible(found, self._is_wanted)
                if self._params.dry_run or not possible or caller_has_left():
                    return found
                await self._perform(batch_of(possible, found.situation), found)

    async def _await_other_repair(self) -> Assessment | None:
        """Start members meanwhile, because the other repair may be waiting for them.

        Returns the last assessment if the command ends here; None = the lock is free.
        """
        while self._performer.lock.locked():
            report("waiting for another repair", 0)
            found = await self._assess_starts(self._is_wanted)
            if caller_has_left():
                return found or self._survey.known()
            if found is not None:
                if self._params.dry_run:
                    return found
                await self._start(found, self._is_wanted)
            await asyncio.sleep(POLL_S)
        return None

    async def _perform(self, batch: list[Step], before: Assessment) -> None:
        """A member that crashes meanwhile is started, because the step may be waiting for it."""
        # The node of a transfer is the leader, which was running.
        had_problem = [each.node for each in before.steps if each.action != "transfer"]

        def has_crashed(step: Step) -> bool:
            return step.node not in had_problem and not step.is_intended

        work = asyncio.create_task(self._performer.perform(batch, before.situation, "command"))
        try:
            while True:
                done, _ = await asyncio.wait([work], timeout=POLL_S)
                if done:
                    break
                if caller_has_left():
                    continue
                if found := await self._assess_starts(has_crashed):
                    await self._start(found, has_crashed)
        except asyncio.CancelledError:
            work.cancel()
            raise
        finally:
            self.performed.extend(await work)

    async def _assess_starts(self, is_wanted: StepFilter) -> Assessment | None:
        """None = no start is possible. Requests are sent only if one seems to be."""
        if not self._possible_starts(self._survey.known(), is_wanted):
            return None
        found = await self._survey.fresh(is_wanted)
        if not self._possible_starts(found, is_wanted):
            return None
        return found

    async def _start(self, found: Assessment, is_wanted: StepFilter) -> None:
        starts = self._possible_starts(found, is_wanted)
        self.performed.extend(await self._performer.perform(starts, found.situation, "command"))

    # The choice among the steps.

    def with_obstacle(self, step: Step, found: Assessment) -> Step:
        """Add the obstacles that come from this command, or from another one."""
        step = _with_failures(step, self.performed)
        if step.action != "start" or step.obstacle:
            return step
        return replace(step, obstacle=self._performer.why_not_start(step, found.situation))

    def _is_wanted(self, step: Step) -> bool:
        # The caller has confirmed only the steps that it lists.
        if self._params.steps is not None and step.id not in self._params.steps:
            return False
        return not _with_failures(step, self.performed).obstacle

    def _possible(self, found: Assessment, is_wanted: StepFilter) -> list[Step]:
        wanted = [each for each in found.steps if is_wanted(each)]
        return [each for each in wanted if not self.with_obstacle(each, found).obstacle]

    def _possible_starts(self, found: Assessment, is_wanted: StepFilter) -> list[Step]:
        return [each for each in self._possible(found, is_wanted) if each.action == "start"]

    # The wait before each step.

    async def _settle(self) -> None:
        """Give elections, starts and operations the time to end, or they look like problems."""
        calm_ms = self._supervisor.events.now_ms() + self._supervisor.health.limits.commit_ms
        report("waiting for the members", 0)
        with suppress(WaitTimeout):
            await self._supervisor.until(lambda: self._is_settled(calm_ms), WORK_MS, "health")

    def _is_settled(self, calm_ms: float) -> bool:
        """`calm_ms` is the time by which an election would have ended."""
        found = self._survey.known()
        now = found.situation
        steps = [self.with_obstacle(each, found) for each in found.steps]
        if caller_has_left():
            return True
        # A possible step need not wait, and no wait brings lost stores back.
        if any(not each.obstacle or each.action == "recover" for each in steps):
            return True
        # An operation or a start may still solve the problem.
        is_starting = any(each.condition == "starting" for each in now.members)
        if now.unfinished or is_starting or self._performer.starting:
            return False
        # The cluster serves, and each member with a problem has its step.
        with_step = [each.node for each in steps]
        others = [each for each in now.members if each.name not in with_step]
        if now.serves and all(each.condition == "healthy" for each in others):
            return True
        return self._supervisor.events.now_ms() > calm_ms


def _with_failures(step: Step, performed: Sequence[PerformedStep]) -> Step:
    """A step that was tried often enough has that as its obstacle, so the command ends."""
    if step.obstacle:
        return step
    tries = [each for each in performed if each["id"] == step.id]
    tries_max = STARTS_MAX if step.action == "start" else 1
    if len(tries) < tries_max:
        return step
    if tries[-1]["error"]:
        return replace(step, obstacle="the step has failed", advice=tries[-1]["hint"])
    return replace(step, obstacle="the step has not helped")


# The problems that have no step. The result lists them for a person.


def _unexplained_causes(found: Assessment, health: HealthDocument) -> list[Step]:
    """The causes of the diagnosis that no step answers."""
    # On a busy machine, a diagnosis of a few seconds finds delays that do no harm.
    if health["state"] == "healthy":
        return []
    answered, steps = _answered_members(found), []
    for cause in found.causes:
        if cause.get("ended") or step_for(cause, found.steps) is not None:
            continue
        # The step for the space answers an alarm.
        if cause["details"].get("code") == "alarm":
            continue
        if cause["node"] in answered:
            continue
        finding = f"{cause['summary']}. {cause['text']}".strip()
        steps.append(_without_repair(cause["node"], finding, cause["next"]))
    return steps


def _unexplained_reasons(found: Assessment, health: HealthDocument) -> list[Step]:
    """Without a diagnosis: the reasons of the health that no step answers."""
    answered, steps = _answered_members(found), []
    from_members = of_members(health) if found.steps else []
    for reason in health["reasons"]:
        # Once the members have their steps, the cluster's own reasons follow from theirs.
        if reason in from_members and (reason["member"] is None or reason["member"] in answered):
            continue
        steps.append(_without_repair(reason["member"], reason["text"], reason["hint"]))
    return steps


def _answered_members(found: Assessment) -> list[str]:
    """The members whose problem a step answers."""
    names = [each.node for each in found.steps if each.node is not None]
    # A recovery concerns all members.
    recovers = any(each.action == "recover" for each in found.steps)
    return names + [each.name for each in found.situation.members if each.has_step or recovers]


def _without_repair(node: str | None, finding: str, advice: Hint | str) -> Step:
    obstacle = "conclave has no repair for this"
    return Step(action="examine", node=node, finding=finding, advice=advice, obstacle=obstacle)
