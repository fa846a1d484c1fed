"""The command `repair`."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from conclave.cluster.diagnosis.advice import step_for
from conclave.cluster.diagnosis.steps.choice import Step
from conclave.cluster.diagnosis.steps.hints import Hints
from conclave.cluster.management.caller import caller_has_left
from conclave.cluster.management.commands import Commands
from conclave.cluster.management.params import Repair
from conclave.cluster.management.repair.performer import Performer, batch_of
from conclave.cluster.management.repair.survey import Look, Survey
from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.external import only_observed
from conclave.cluster.model.hints import for_cluster
from conclave.cluster.model.repair import REPAIR_SCHEMA, PerformedStep, RepairDocument
from conclave.cluster.supervisor.health import of_members
from conclave.progress import report

STARTS_MAX: Final = 3
"""Any other step is tried once."""
WORK_MS: Final = 60_000
"""The longest wait for a member that starts, or for an unfinished operation."""


async def repair(
    commands: Commands, survey: Survey, performer: Performer, params: Repair
) -> RepairDocument:
    """Perform the steps that are possible, until none is left or the caller has gone."""
    name, performed = commands.supervisor.config.name, list[PerformedStep]()
    if not (commands.supervisor.config.capabilities.repairs or params.dry_run):
        raise only_observed("repair", name)

    def may_perform(step: Step) -> bool:
        is_wanted = params.steps is None or step.id in params.steps
        return is_wanted and not _with_failures(step, performed).obstacle

    async with performer.lock:
        while True:
            await _settle(commands, survey, performed)
            look = await survey.look(may_perform, is_thorough=not performed and not params.steps)
            possible = [*filter(may_perform, look.steps)]
            if params.dry_run or not possible or caller_has_left():
                break
            batch = batch_of(possible, look.situation)
            performed += await performer.perform(batch, look.situation, "command")
    health, hints = commands.supervisor.health.look(), Hints(look.situation, name)
    steps = [_with_failures(each, performed) for each in look.steps]
    steps += _remaining(look, health, has_faults=bool(commands.supervisor.faults.documents()))
    return {
        "schema": REPAIR_SCHEMA,
        "cluster": name,
        "performed": performed,
        "steps": [hints.document(each) for each in steps],
        "health": health,
    }


def _with_failures(step: Step, performed: Sequence[PerformedStep]) -> Step:
    """A step that was tried often enough has that as its obstacle."""
    tries = [each for each in performed if each["id"] == step.id]
    if step.obstacle or len(tries) < (STARTS_MAX if step.action == "start" else 1):
        return step
    if not tries[-1]["error"]:
        return replace(step, obstacle="the step has not helped")
    return replace(step, obstacle="the step has failed", advice=tries[-1]["hint"])


async def _settle(commands: Commands, survey: Survey, performed: Sequence[PerformedStep]) -> None:
    """Give elections, starts and operations the time to end. Otherwise they look like problems."""
    supervisor = commands.supervisor
    calm_ms = supervisor.events.now_ms() + supervisor.health.limits.commit_ms

    def is_settled() -> bool:
        look = survey.glance()
        now, steps = look.situation, [_with_failures(each, performed) for each in look.steps]
        if caller_has_left() or any(not e.obstacle or e.action == "recover" for e in steps):
            return True
        if now.unfinished or any(each.condition == "starting" for each in now.members):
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
