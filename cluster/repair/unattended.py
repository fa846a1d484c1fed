"""The supervisor's own repairs, for `--auto-repair`.

    each second: a glance ─► a problem has lasted ─► no hold ─► a look ─► one step

A *problem* is a member's trouble, a full database or a slow leader. Its wait begins when it is
first seen, and begins again at twice the length after each attempt. A *hold* is a reason to do
nothing at all: a pause or a drill. While a command or a step is changing the cluster, only starts
are performed, each in a task of its own.
"""

from __future__ import annotations

import asyncio
import time
import traceback
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from math import inf
from typing import Final

from conclave.cluster.backups.schedule.schedule import BackupSchedule
from conclave.cluster.host.event import rfc3339
from conclave.cluster.host.refusal import refusal
from conclave.cluster.model.document import HealthWarning
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.repair import AutoRepairDocument
from conclave.cluster.repair.circumstances import Circumstances
from conclave.cluster.repair.ledger import Ledger
from conclave.cluster.repair.performer import Performer, batch_of
from conclave.cluster.repair.plan.choice import OF_SPACE, Step
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.repair.survey import Look, Survey
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.store.space import free_bytes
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
    attempted: Step | None = None
    """The step of the last attempt."""
    worst: Circumstances | None = None
    """Of that attempt, and of the looks since."""
    may_retry: bool = False
    """That step is at its limit, but gets one more attempt."""


def problem_of(step_id: str) -> str:
    action, _, node = step_id.partition(" ")
    if action in OF_SPACE:
        return SPACE
    return LEADERSHIP if action == "transfer" else node or QUORUM


class Unattended:
    """The automatic repairs of one cluster.

    Args:
        has_command: whether a command is changing the cluster.
        has_drill: whether a drill is using it.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        survey: Survey,
        performer: Performer,
        paths: ClusterPaths,
        backups: BackupSchedule,
        has_command: Callable[[], bool],
        has_drill: Callable[[], Awaitable[bool]],
    ) -> None:
        self._supervisor = supervisor
        self._survey = survey
        self._performer = performer
        self._data = paths.data
        self._path = paths.repairs
        self._backups = backups
        self._has_command = has_command
        self._has_drill = has_drill
        self._ledger = Ledger.read(self._path)
        self._problems: dict[str, Problem] = {}
        self._transferred_s = -inf
        self._tasks: set[asyncio.Task[None]] = set()
        self._has_lock = False
        self._seeks_starts = False
        """A task without the lock is taking its look."""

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
        if self._tasks:
            await asyncio.wait(self._tasks)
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
        """Repair while the setting is on."""
        try:
            async with asyncio.TaskGroup() as group:
                while self._supervisor.config.auto_repair:
                    await asyncio.sleep(GLANCE_S)
                    await _surviving(self._turn(group))
        finally:
            self._problems = {}

    async def _turn(self, group: asyncio.TaskGroup) -> None:
        glance = self._survey.glance()
        self._follow(glance)
        is_locked = self._performer.lock.locked()
        due = []
        for problem in self._problems.values():
            self._check_retry(problem, glance.situation)
            if self._is_held() or self._is_taken(problem.step, glance):
                problem.since_s = time.monotonic()
            elif problem.step.action != "start" and (is_locked or self._must_wait(problem.step)):
                if not self._has_lock:  # the command may be the person's repair
                    problem.since_s = time.monotonic()
            elif self._is_due(problem):
                due.append(problem)
        has_only_starts = all(each.step.action == "start" for each in due)
        is_beside = is_locked or (has_only_starts and self._performer.is_busy())
        if due and not (is_beside and self._seeks_starts):
            work = self._start_beside() if is_beside else self._repair()
            self._tasks.add(task := group.create_task(_surviving(work)))
            task.add_done_callback(self._tasks.discard)

    async def _repair(self) -> None:
        """Perform the most urgent step."""
        async with self._performer.lock:
            self._has_lock = True
            try:
                if look := await self._look(self._may_perform):
                    await self._act(look, only_starts=False)
            finally:
                self._has_lock = False

    async def _start_beside(self) -> None:
        """Start members while something else is changing the cluster."""
        self._seeks_starts = True
        try:
            look = await self._look(lambda step: step.action == "start")
        finally:
            self._seeks_starts = False
        if look:
            await self._act(look, only_starts=True)

    async def _look(self, may_perform: Callable[[Step], bool]) -> Look | None:
        """None = there is a hold."""
        if await self._has_drill():
            return None
        look = await self._survey.look(may_perform)
        return None if self._is_held() else look

    async def _act(self, look: Look, *, only_starts: bool) -> None:
        """Nothing is awaited between the look, these checks and the first command of the step."""

        def is_open(step: Step) -> bool:
            if step.action == "start":
                return not self._is_taken(step, look)
            return not (only_starts or self._must_wait(step))

        steps = [each for each in look.steps if is_open(each)]
        if possible := [each for each in steps if not each.obstacle and self._may_perform(each)]:
            await self._attempt(batch_of(possible, look.situation), look)
        else:
            self._note_obstacles(look, [e for e in self._problems.values() if is_open(e.step)])

    def _is_held(self) -> bool:
        supervisor = self._supervisor
        is_off = supervisor.closing or not supervisor.config.auto_repair
        return is_off or self._ledger.is_paused(time.time())

    def _must_wait(self, step: Step) -> bool:
        """For any step but a start. The attempts of an unfinished operation may never end, and
        must not keep a database full."""
        return self._has_command() if step.action in OF_SPACE else self._performer.is_busy()

    def _is_taken(self, step: Step, look: Look) -> bool:
        """Whether it is the start of a member that another command is working on."""
        return step.action == "start" and bool(self._performer.start_obstacle(step, look.situation))

    def _follow(self, glance: Look) -> None:
        """Begin the waits of new problems, and forget those that are gone."""
        now_s = time.monotonic()
        for step in reversed([*filter(self._concerns_supervisor, glance.steps)]):
            problem = self._problems.setdefault(problem_of(step.id), Problem(now_s, now_s, step))
            is_other = (step.id, step.obstacle) != (problem.step.id, problem.step.obstacle)
            if is_other and not step.obstacle:
                problem.pause_s = 0.0
            problem.seen_s, problem.step = now_s, step
        # A member that is starting may be about to fail again.
        starting = {e.name for e in glance.situation.members if e.condition == "starting"}

        def lasts(key: str, problem: Problem) -> bool:
            if key in starting or key in self._performer.starting:
                return True
            if self._has_lock and problem.step.action != "start":  # its step may hide it for now
                return True
            return now_s - problem.seen_s <= (FLICKER_S if key == LEADERSHIP else 0.0)

        self._problems = {key: each for key, each in self._problems.items() if lasts(key, each)}
        solved = [e for e in self._ledger.abandoned if problem_of(e) not in self._problems]
        if solved and not starting:
            for step_id in solved:
                self._ledger.forget(step_id)
            self._ledger.keep(self._path)

    def _circumstances(self, problem: Problem, now: Situation) -> Circumstances:
        node, backups = (
            self._supervisor.nodes.get(problem.step.node or ""),
            self._backups.document(),
        )
        facts = {f"member {e.name}": e.serves for e in now.members if e.name != problem.step.node}
        facts["quorum"] = now.serves
        found = node.inspection if node else None
        facts["machine"] = found is not None and found.has_no_process
        facts["destination"] = backups is not None and not backups["error"]
        facts["step"] = not problem.step.obstacle
        free = dict[str, int]()
        stores = (each.database.parent for each in self._supervisor.nodes if each.database)
        for directory in (self._data, *stores):
            with suppress(OSError):
                free[str(directory)] = free_bytes(directory)
        return Circumstances(frozenset(name for name, holds in facts.items() if holds), free)

    def _check_retry(self, problem: Problem, now: Situation) -> None:
        """Decide whether the step at its limit gets another attempt, and if so, look at once."""
        step, could_retry = problem.attempted, problem.may_retry
        if step is None or problem.worst is None or not self._ledger.is_at_limit(step, time.time()):
            problem.may_retry = False
            return
        present = self._circumstances(problem, now)
        if step.id in self._ledger.errors:
            has_improved = present.is_better_than(problem.worst)
        else:  # a member on a full disk starts, and then exits at its first write
            has_improved = step.action == "start" and present.has_more_room_than(problem.worst)
        problem.may_retry = self._ledger.may_retry(step, time.time(), has_improved=has_improved)
        if problem.may_retry and not could_retry:
            problem.pause_s = 0.0

    def _concerns_supervisor(self, step: Step) -> bool:
        """Whether no command and no injected fault has caused the problem."""
        if step.action == "transfer":
            is_recent = time.monotonic() - self._transferred_s < TRANSFER_PAUSE_S
            has_faults = bool(self._supervisor.faults.documents())
            return not (is_recent or has_faults)
        return not step.is_intended

    def _has_waited(self, step: Step) -> bool:
        if (problem := self._problems.get(problem_of(step.id))) is None:
            return False
        wait_s = SLOWNESS_WAIT_S if step.action == "transfer" else WAIT_S
        if not self._ledger.is_at_limit(step, time.time()):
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
        problem = self._problems.get(problem_of(step.id))
        if problem and problem.may_retry and problem.attempted and problem.attempted.id == step.id:
            return ""
        error = self._ledger.errors.get(step.id)
        return f"its attempts have failed: {error}" if error else "the problem keeps returning"

    async def _attempt(self, batch: list[Step], look: Look) -> None:
        retries = [each for each in batch if self._ledger.is_at_limit(each, time.time())]
        problems = [self._problems[problem_of(each.id)] for each in batch]
        for step, problem in zip(batch, problems, strict=True):
            self._ledger.note_attempt(step, time.time())
            problem.attempted, problem.may_retry = step, False
            problem.worst = self._circumstances(problem, look.situation)
        self._ledger.keep(self._path)  # first, because the step may end the supervisor
        results = await self._performer.perform(batch, look.situation, "supervisor")
        for step, problem, result in zip(batch, problems, results, strict=True):
            if result["error"]:
                self._ledger.errors[step.id] = result["error"].partition("\n")[0]
            elif step in retries:
                self._ledger.note_recovery(step)
            problem.since_s, problem.pause_s = time.monotonic(), 0.0
            if not (result["error"] and step in retries):
                problem.alert = None
        self._ledger.keep(self._path)

    def _note_obstacles(self, look: Look, problems: list[Problem]) -> None:
        """Raise an alert for each problem that needs a person, and look at it more rarely."""
        steps, now_s = (
            {problem_of(each.id): each for each in reversed(look.steps)},
            time.monotonic(),
        )
        for problem in filter(self._is_due, problems):
            key, present = problem_of(problem.step.id), self._circumstances(problem, look.situation)
            problem.worst = present.worst(problem.worst or present)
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
        if not self._ledger.is_at_limit(step, time.time()):
            return
        problem.attempted = step  # an earlier supervisor may have made the attempts
        if step.id not in self._ledger.abandoned:
            self._ledger.abandoned.append(step.id)
            self._ledger.keep(self._path)


async def _surviving(work: Coroutine[None, None, None]) -> None:
    """An error in this code must not end the nodes."""
    try:
        with suppress(ClusterError):
            await work
    except Exception:
        traceback.print_exc()
        await asyncio.sleep(FIRST_PAUSE_S)
