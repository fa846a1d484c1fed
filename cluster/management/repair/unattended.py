"""The supervisor's own repairs, for `--auto-repair`.

    each second: a glance ─► a problem has lasted ─► no hold ─► a look ─► one step

A *problem* is a member's trouble, a full database or a slow leader. Its wait begins when it is
first seen, and begins again at twice the length after each attempt. A *hold* is a reason to do
nothing at all: a pause, a drill, or a command that is changing the cluster.
"""

from __future__ import annotations

import asyncio
import time
import traceback
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from typing import Final

from conclave.cluster.diagnosis.steps.choice import OF_SPACE, Step
from conclave.cluster.diagnosis.steps.hints import Hints
from conclave.cluster.host.event import rfc3339
from conclave.cluster.host.refusal import refusal
from conclave.cluster.management.repair.ledger import Ledger
from conclave.cluster.management.repair.performer import Performer, batch_of
from conclave.cluster.management.repair.survey import Look, Survey
from conclave.cluster.model.document import HealthWarning
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.repair import AutoRepairDocument
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.wording import command_for

GLANCE_S: Final = 1.0
WAIT_S: Final = 3.0
EXTERNAL_WAIT_S: Final = 20.0
"""For a member of a connected cluster, which systemd or the kubelet may be restarting."""
SLOWNESS_WAIT_S: Final = 15.0
FLICKER_S: Final = 4.0
"""A slow leader that is not seen for less than this is still the same problem."""
TRANSFER_PAUSE_S: Final = 300.0
"""No transfer follows another within this time, whoever has made it."""
FIRST_PAUSE_S: Final = 5.0
"""After a look that has found nothing to perform. Each further pause is twice as long."""
URGENT_PAUSE_S_MAX: Final = 30.0
PAUSE_S_MAX: Final = 300.0
"""For a slow leader or a nearly full database, whose looks cost the members a diagnosis."""
ALERT_S: Final = 30.0
"""An obstacle that lasts for this long needs a person."""
SPACE, LEADERSHIP, QUORUM = "the space", "the leadership", "the quorum"
"""The problems that are not one member's. A member's name has no blank."""


@dataclass(slots=True)
class Problem:
    since_s: float
    """When it was first seen, or last attempted; monotonic, like the other times."""
    seen_s: float
    step: Step
    """That of the last glance."""
    pause_s: float = 0.0
    looked_s: float = -inf
    alert: HealthWarning | None = None


def problem_of(step: Step) -> str:
    if step.action in OF_SPACE:
        return SPACE
    return LEADERSHIP if step.action == "transfer" else step.node or QUORUM


class Unattended:
    """The automatic repairs of one cluster.

    Args:
        is_busy: whether a command or an operation is changing the cluster.
        has_drill: whether a drill is using it.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        survey: Survey,
        performer: Performer,
        path: Path,
        is_busy: Callable[[], bool],
        has_drill: Callable[[], Awaitable[bool]],
    ) -> None:
        self._supervisor = supervisor
        self._survey = survey
        self._performer = performer
        self._path = path
        self._is_busy = is_busy
        self._has_drill = has_drill
        self._ledger = Ledger.read(path)
        self._problems: dict[str, Problem] = {}
        self._transferred_s = -inf

    # What a person sees and does.

    def warnings(self) -> list[HealthWarning]:
        found = [each.alert for each in self._problems.values() if each.alert]
        if self._ledger.is_paused(time.time()):
            until = self._document()["until"]
            text = "automatic repairs are paused" + (f" until {until}" if until else "")
            hint = self._command("repair --resume")
            found.append({"code": "repair-paused", "member": None, "text": text, "hint": hint})
        return found

    async def pause(self, for_ms: int | None) -> AutoRepairDocument:
        """Returns when no automatic step runs any more."""
        self._ledger.paused = True
        self._ledger.paused_until = None if for_ms is None else time.time() + for_ms / 1e3
        self._write()
        self._supervisor.events.append("repair.paused", until=self._document()["until"])
        async with self._performer.lock:
            return self._document()

    def resume(self) -> AutoRepairDocument:
        """End the pause, and begin all waits and attempts anew."""
        self._ledger, self._problems = Ledger(), {}
        self._write()
        self._supervisor.events.append("repair.resumed")
        return self._document()

    def note_transfer(self) -> None:
        self._transferred_s = time.monotonic()

    def _write(self) -> None:
        try:
            self._ledger.write(self._path)
        except OSError as error:
            failure = refusal(error, self._path)
            failure.message += "; the change lasts only until the supervisor stops"
            raise failure from error

    def _document(self) -> AutoRepairDocument:
        until_s, is_paused = self._ledger.paused_until, self._ledger.is_paused(time.time())
        until = rfc3339(datetime.fromtimestamp(until_s, UTC)) if until_s and is_paused else None
        return {"paused": is_paused, "until": until}

    def _command(self, words: str) -> str:
        return command_for(self._supervisor.config.name, words)

    # The loop.

    async def run(self) -> None:
        """Repair while the setting is on. An error in this code must not end the nodes."""
        try:
            while self._supervisor.config.auto_repair:
                await asyncio.sleep(GLANCE_S)
                try:
                    with suppress(ClusterError):
                        await self._turn()
                except Exception:
                    traceback.print_exc()
                    await asyncio.sleep(FIRST_PAUSE_S)
        finally:
            self._problems = {}

    async def _turn(self) -> None:
        self._follow(self._survey.glance())
        if self._is_held() or self._performer.lock.locked():
            for problem in self._problems.values():  # the command may be the person's repair
                problem.since_s = time.monotonic()
            return
        if not any(map(self._is_due, self._problems.values())) or await self._has_drill():
            return
        async with self._performer.lock:
            look = await self._survey.look(self._may_perform)
            # Nothing is awaited between these checks and the first command of the step.
            if self._is_held():
                return
            if possible := [e for e in look.steps if not e.obstacle and self._may_perform(e)]:
                await self._attempt(batch_of(possible, look.situation), look)
            else:
                self._note_obstacles(look)

    def _is_held(self) -> bool:
        supervisor = self._supervisor
        is_off = supervisor.closing or not supervisor.config.auto_repair
        return is_off or self._ledger.is_paused(time.time()) or self._is_busy()

    def _follow(self, glance: Look) -> None:
        """Begin the waits of new problems, and forget those that are gone."""
        now_s = time.monotonic()
        for step in reversed([*filter(self._concerns_supervisor, glance.steps)]):
            problem = self._problems.setdefault(problem_of(step), Problem(now_s, now_s, step))
            is_other = (step.id, step.obstacle) != (problem.step.id, problem.step.obstacle)
            if is_other and not step.obstacle:
                problem.pause_s = 0.0
            problem.seen_s, problem.step = now_s, step
        # A member that is starting may be about to fail again.
        starting = {e.name for e in glance.situation.members if e.condition == "starting"}
        self._problems = {
            key: each
            for key, each in self._problems.items()
            if now_s - each.seen_s <= FLICKER_S * (key == LEADERSHIP) or key in starting
        }
        if not self._problems and not starting and self._ledger.abandoned:
            for step_id in [*self._ledger.abandoned]:
                self._ledger.forget(step_id)
            self._ledger.keep(self._path)

    def _concerns_supervisor(self, step: Step) -> bool:
        """Whether no command and no injected fault has caused the problem."""
        if step.action == "transfer":
            is_recent = time.monotonic() - self._transferred_s < TRANSFER_PAUSE_S
            has_faults = bool(self._supervisor.faults.documents())
            return not (is_recent or has_faults)
        return not step.is_intended

    def _has_waited(self, step: Step) -> bool:
        if (problem := self._problems.get(problem_of(step))) is None:
            return False
        wait_s = SLOWNESS_WAIT_S if step.action == "transfer" else WAIT_S
        wait_s *= 2 ** self._ledger.count(step, time.time())
        if self._supervisor.config.capabilities.follows_members and step.action == "start":
            wait_s = max(wait_s, EXTERNAL_WAIT_S)
        return time.monotonic() - problem.since_s >= wait_s

    def _is_due(self, problem: Problem) -> bool:
        has_paused = time.monotonic() - problem.looked_s >= problem.pause_s
        return has_paused and self._has_waited(problem.step)

    def _may_perform(self, step: Step) -> bool:
        is_allowed = self._concerns_supervisor(step) and not self._reservation(step)
        return is_allowed and self._has_waited(step)

    def _reservation(self, step: Step) -> str:
        """Why a step that a command could perform is left to a person; "" = it is not."""
        if step.action == "replace" and step.loses:
            return f"that gives up {step.loses}"
        if not self._ledger.is_at_limit(step, time.time()):
            return ""
        error = self._ledger.errors.get(step.id)
        return f"its attempts have failed: {error}" if error else "the problem keeps returning"

    async def _attempt(self, batch: list[Step], look: Look) -> None:
        for step in batch:
            self._ledger.note_attempt(step, time.time())
        self._ledger.keep(self._path)  # first, because the step may end the supervisor
        results = await self._performer.perform(batch, look.situation, "supervisor")
        for step, result in zip(batch, results, strict=True):
            if result["error"]:
                self._ledger.errors[step.id] = result["error"].partition("\n")[0]
            if problem := self._problems.get(problem_of(step)):
                problem.since_s, problem.pause_s, problem.alert = time.monotonic(), 0.0, None
        self._ledger.keep(self._path)

    def _note_obstacles(self, look: Look) -> None:
        """Raise an alert for each problem that needs a person, and look at it more rarely."""
        steps, now_s = {problem_of(each): each for each in reversed(look.steps)}, time.monotonic()
        for key, problem in self._problems.items():
            if not self._is_due(problem):
                continue
            has_alarm = look.situation.space is not None and look.situation.space.has_alarm
            can_wait = key == LEADERSHIP or (key == SPACE and not has_alarm)
            longest_s = PAUSE_S_MAX if can_wait else URGENT_PAUSE_S_MAX
            problem.looked_s = now_s
            problem.pause_s = min(2 * problem.pause_s or FIRST_PAUSE_S, longest_s)
            step = steps.get(key)
            reason = (step.obstacle or self._reservation(step)) if step else ""
            if step is None or not reason or (key == LEADERSHIP and step.obstacle):
                problem.alert = None
            elif not step.obstacle or now_s - problem.since_s >= ALERT_S:
                self._abandon(problem, step, reason, look)

    def _abandon(self, problem: Problem, step: Step, reason: str, look: Look) -> None:
        hint = Hints(look.situation, self._supervisor.config.name).of(step)
        if problem.alert is None:
            facts = {"action": step.action, "evidence": step.finding, "reason": reason}
            self._supervisor.events.append("repair.abandoned", step.node, **facts, hint=hint)
        text = f"'{step.id}' needs a person: {reason}"
        problem.alert = {
            "code": "repair-abandoned",
            "member": step.node,
            "text": text,
            "hint": hint,
        }
        if self._ledger.is_at_limit(step, time.time()) and step.id not in self._ledger.abandoned:
            self._ledger.abandoned.append(step.id)
            self._ledger.keep(self._path)
