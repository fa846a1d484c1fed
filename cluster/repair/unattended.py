"""The supervisor's own repairs, for `--auto-repair`.

    each second: what is known ─► a problem has lasted ─► fresh evidence ─► one step

A *problem* is a member's trouble, a full database or a slow leader. Its wait begins when it is
first seen, and begins again at twice the length after each attempt. Nothing is performed during a
pause or a drill. While a command or a step is changing the cluster, only starts are performed, each
in a task of its own.

    state                  means                                          so
    performer.lock         a repair runs: this loop's, or `repair`        only starts begin
    _has_lock              that repair is this loop's                     the other waits go on
    performer.is_busy()    a command or an operation changes the cluster  see `_must_wait`
    _seeks_starts          a task without the lock assesses the cluster   no second one begins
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
from conclave.cluster.model.hints import command
from conclave.cluster.model.repair import AutoRepairDocument
from conclave.cluster.repair.circumstances import Circumstances
from conclave.cluster.repair.ledger import Ledger
from conclave.cluster.repair.performer import Performer, batch_of
from conclave.cluster.repair.plan.choice import OF_SPACE, Step
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.repair.survey import Assessment, Survey
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.summary.repairs import Automatic, Waiting
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.store.space import free_bytes

TURN_S: Final = 1.0
"""A turn sends no request, so it can be frequent."""
WAIT_S: Final = 3.0
"""A problem that ends sooner gets no step. docs/reference/repairs.md promises these three waits."""
EXTERNAL_WAIT_S: Final = 20.0
"""Before the start of a connected member, which systemd or the kubelet may be restarting."""
SLOWNESS_WAIT_S: Final = 15.0
"""Longer, because a slow leader still serves, and a transfer delays the clients too."""
FLICKER_S: Final = 4.0
"""A slow leader that is not seen for less than this is still the same problem."""
TRANSFER_PAUSE_S: Final = 300.0
"""The minimum time between any leadership transfer and an automatic one."""
FIRST_PAUSE_S: Final = 5.0
"""After an assessment that has found nothing to perform. Each further pause is twice as long."""
URGENT_PAUSE_S_MAX: Final = 30.0
PAUSE_S_MAX: Final = 300.0
"""For a slow leader or a nearly full database, whose assessments cost the members a diagnosis."""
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
    """That of the last turn."""
    pause_s: float = 0.0
    assessed_s: float = -inf
    obstacle: str | None = None
    """That which the last assessment has found. Its evidence is fresher than that of `step`."""
    alert: HealthWarning | None = None
    attempted: Step | None = None
    """The step of the last attempt."""
    worst: Circumstances | None = None
    """Of that attempt, and of the assessments since."""
    may_retry: bool = False
    """That step is at its limit, but gets one more attempt."""


def problem_of(step_id: str) -> str:
    action, _, node = step_id.partition(" ")
    if action in OF_SPACE:
        return SPACE
    if action == "transfer":
        return LEADERSHIP
    return node or QUORUM


class Unattended:
    """The automatic repairs of one cluster.

    Args:
        has_drill: whether a drill holds its lock on the cluster (`Repairs._has_drill`).
    """

    def __init__(
        self,
        supervisor: Supervisor,
        survey: Survey,
        performer: Performer,
        paths: ClusterPaths,
        backups: BackupSchedule,
        has_drill: Callable[[], Awaitable[bool]],
    ) -> None:
        self._supervisor = supervisor
        self._survey = survey
        self._performer = performer
        self._data = paths.data
        self._path = paths.repairs
        self._backups = backups
        self._has_drill = has_drill
        self._ledger = Ledger.read(self._path)
        self._problems: dict[str, Problem] = {}
        self._left_alone: list[Step] = []
        self._saw_drill = False
        """A drill has kept the last assessment from beginning."""
        self._transferred_s = -inf
        self._tasks: set[asyncio.Task[None]] = set()
        self._has_lock = False
        self._seeks_starts = False
        """The table at the top explains these two."""

    # What a person sees and does.

    def warnings(self) -> list[HealthWarning]:
        found = [each.alert for each in self._problems.values() if each.alert]
        if self._ledger.is_paused(time.time()):
            until = self._document()["until"]
            text = "automatic repairs are paused"
            if until:
                text += f" until {until}"
            hint = str(command("repair", resume=True).on(self._supervisor.config.name))
            found.append({"code": "repair-paused", "member": None, "text": text, "hint": hint})
        return found

    def state(self) -> Automatic:
        """What the loop waits for, without the problems that have ended since its last turn."""
        if not self._problems and not self._left_alone:
            return Automatic(warnings=self.warnings())
        known = self._survey.known()
        hints = Hints(known.situation, self._supervisor.config.name)
        present = {problem_of(each.id) for each in known.steps}
        running = {problem_of(each.id) for each in self._performer.running}
        waiting = [
            Waiting(
                each.step, 1e3 * self._left_s(each), self._why_waiting(each), hints.of(each.step)
            )
            for key, each in self._problems.items()
            if key not in running and each.alert is None
            # A slow leader does not show at every moment.
            if key in present or (key == LEADERSHIP and each.attempted is None)
            # A slow leader without a successor is only a suspicion.
            if not (key == LEADERSHIP and each.step.obstacle)
        ]
        left_alone = [each for each in self._left_alone if problem_of(each.id) in present]
        return Automatic(warnings=self.warnings(), waiting=waiting, left_alone=left_alone)

    def _left_s(self, problem: Problem) -> float:
        """The time until a problem is assessed."""
        waited_s = problem.since_s + self._wait_s(problem.step)
        return max(0.0, max(waited_s, problem.assessed_s + problem.pause_s) - time.monotonic())

    def _why_waiting(self, problem: Problem) -> str | None:
        if self._ledger.is_paused(time.time()):
            return "automatic repairs are paused"
        if self._saw_drill and self._is_due(problem):
            return "a drill is running"
        if self._is_blocked(problem.step):
            return "another repair or a command goes first"
        return problem.step.obstacle or problem.obstacle or self._why_left_to_person(problem.step)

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
        """End the pause, and reset all waits and attempts."""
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

    # The loop.

    async def run(self) -> None:
        """Repair while the setting is on."""
        try:
            async with asyncio.TaskGroup() as group:
                while self._supervisor.config.auto_repair:
                    await asyncio.sleep(TURN_S)
                    await _surviving(self._turn(group))
        finally:
            self._problems = {}

    async def _turn(self, group: asyncio.TaskGroup) -> None:
        """Follow the problems, and begin a repair if one is due. It sends no request itself."""
        known = self._survey.known()
        now_s = time.monotonic()
        self._left_alone = [each for each in known.steps if each.is_intended]
        self._note_problems(known.steps, now_s)
        self._forget_solved(known.situation, now_s)
        due = []
        for problem in self._problems.values():
            self._check_retry(problem, known.situation)
            if self._wait_begins_again(problem.step, known.situation):
                problem.since_s = time.monotonic()
            elif not self._is_blocked(problem.step) and self._is_due(problem):
                due.append(problem)
        if not due:
            return
        has_only_starts = all(each.step.action == "start" for each in due)
        is_beside = self._performer.lock.locked() or (has_only_starts and self._performer.is_busy())
        if not is_beside:
            self._spawn(group, self._repair())
        elif not self._seeks_starts:  # else the task of an earlier turn finds these starts too
            self._spawn(group, self._start_beside())

    def _spawn(self, group: asyncio.TaskGroup, work: Coroutine[None, None, None]) -> None:
        task = group.create_task(_surviving(work))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _repair(self) -> None:
        """Perform the most urgent step."""
        async with self._performer.lock:
            self._has_lock = True
            try:
                if found := await self._assess(self._may_perform):
                    await self._act(found, only_starts=False)
            finally:
                self._has_lock = False

    async def _start_beside(self) -> None:
        """Start members while something else is changing the cluster."""
        self._seeks_starts = True
        try:
            found = await self._assess(lambda step: step.action == "start")
        finally:
            self._seeks_starts = False
        if found:
            await self._act(found, only_starts=True)

    async def _assess(self, may_perform: Callable[[Step], bool]) -> Assessment | None:
        """Collect fresh evidence; None = nothing may be performed now."""
        # A drill breaks the cluster on purpose, and measures what follows. This check may send
        # a request, so it comes first: the evidence must not age before the step.
        self._saw_drill = await self._has_drill()
        if self._saw_drill:
            return None
        found = await self._survey.fresh(may_perform)
        # A person may have paused the repairs meanwhile.
        if self._is_off():
            return None
        return found

    async def _act(self, found: Assessment, *, only_starts: bool) -> None:
        """Nothing is awaited between the assessment, these checks and the beginning of the step."""

        def is_free(step: Step) -> bool:
            """Whether no other command is in its way."""
            if step.action == "start":
                return not self._is_taken(step, found.situation)
            if only_starts:
                return False
            return not self._must_wait(step)

        free = [each for each in found.steps if is_free(each)]
        possible = [each for each in free if not each.obstacle and self._may_perform(each)]
        if possible:
            await self._attempt(batch_of(possible, found.situation), found.situation)
            return
        problems = [each for each in self._problems.values() if is_free(each.step)]
        for problem in filter(self._is_due, problems):
            self._postpone(problem, found.situation)
            self._update_alert(problem, found)

    async def _attempt(self, batch: list[Step], now: Situation) -> None:
        retries = [each for each in batch if self._is_at_limit(each)]
        problems = [self._problems[problem_of(each.id)] for each in batch]
        for step, problem in zip(batch, problems, strict=True):
            self._ledger.note_attempt(step, time.time())
            problem.attempted, problem.may_retry, problem.obstacle = step, False, None
            problem.worst = self._circumstances(problem, now)
        self._ledger.keep(self._path)  # first, because the step may end the supervisor
        results = await self._performer.perform(batch, now, "supervisor")
        for step, problem, result in zip(batch, problems, results, strict=True):
            self._note_result(problem, step, result["error"], is_retry=step in retries)
        self._ledger.keep(self._path)

    def _note_result(self, problem: Problem, step: Step, error: str, *, is_retry: bool) -> None:
        if error:
            self._ledger.errors[step.id] = error.partition("\n")[0]  # without the member's log
        elif is_retry:
            self._ledger.note_recovery(step)
        problem.since_s, problem.pause_s = time.monotonic(), 0.0
        # After a failed retry, the step still needs a person.
        if not (error and is_retry):
            problem.alert = None

    # The problems.

    def _note_problems(self, steps: list[Step], now_s: float) -> None:
        """Begin the waits of new problems."""
        # The most urgent step of a problem is noted last, so it stays.
        for step in reversed([each for each in steps if self._concerns_supervisor(each)]):
            problem = self._problems.setdefault(problem_of(step.id), Problem(now_s, now_s, step))
            # A step that has just become possible need not wait for the end of the pause.
            has_changed = step.id != problem.step.id or step.obstacle != problem.step.obstacle
            if has_changed and not step.obstacle:
                problem.pause_s = 0.0
            problem.seen_s, problem.step = now_s, step

    def _forget_solved(self, now: Situation, now_s: float) -> None:
        """Forget the problems that are gone, and give their abandoned steps new attempts."""
        starting = [each.name for each in now.members if each.condition == "starting"]
        self._problems = {
            key: each
            for key, each in self._problems.items()
            if self._lasts(key, each, starting, now_s)
        }
        # While a member starts, it is not known which problems remain.
        if starting:
            return
        solved = [each for each in self._ledger.abandoned if problem_of(each) not in self._problems]
        for step_id in solved:
            self._ledger.forget(step_id)
        if solved:
            self._ledger.keep(self._path)

    def _lasts(self, key: str, problem: Problem, starting: list[str], now_s: float) -> bool:
        # A member that is starting may be about to fail again.
        if key in starting or key in self._performer.starting:
            return True
        # A running step may hide its problem: a replacement first removes the member. Its result
        # is still to be noted, and it may fail. `performer.starting` covers the starts.
        if self._has_lock and problem.step.action != "start":
            return True
        # A slow leader does not show in every turn.
        if key == LEADERSHIP:
            return now_s - problem.seen_s <= FLICKER_S
        return problem.seen_s >= now_s  # it was seen in this turn

    def _concerns_supervisor(self, step: Step) -> bool:
        """Whether no command and no injected fault has caused the problem."""
        if step.action != "transfer":
            return not step.is_intended
        # A person may have chosen this leader, and the leadership must not move in circles.
        if time.monotonic() - self._transferred_s < TRANSFER_PAUSE_S:
            return False
        # An injected fault may be what slows it.
        return not self._supervisor.faults.documents()

    # Whether a step is performed now.

    def _is_off(self) -> bool:
        if self._supervisor.closing or not self._supervisor.config.auto_repair:
            return True
        return self._ledger.is_paused(time.time())

    def _wait_begins_again(self, step: Step, now: Situation) -> bool:
        """A problem must last for its whole wait after others have stopped working on it."""
        if self._is_off() or self._is_taken(step, now):
            return True
        # The command in its way may be a person's repair. The supervisor's own step is not.
        return self._is_blocked(step) and not self._has_lock

    def _is_taken(self, step: Step, now: Situation) -> bool:
        """Whether it is the start of a member that another command is working on."""
        return step.action == "start" and self._performer.why_not_start(step, now) is not None

    def _is_blocked(self, step: Step) -> bool:
        """Whether another repair or a command goes first."""
        # That one may be waiting for this member.
        if step.action == "start":
            return False
        return self._performer.lock.locked() or self._must_wait(step)

    def _must_wait(self, step: Step) -> bool:
        """Whether a command or an operation goes before a step that is not a start."""
        # The attempts of an unfinished operation may never end, and must not keep a database full.
        if step.action in OF_SPACE:
            return self._performer.has_command()
        return self._performer.is_busy()

    def _is_due(self, problem: Problem) -> bool:
        # The last assessment has found nothing to perform, and each one costs requests.
        if time.monotonic() - problem.assessed_s < problem.pause_s:
            return False
        return self._has_waited(problem.step)

    def _has_waited(self, step: Step) -> bool:
        problem = self._problems.get(problem_of(step.id))
        # Only the fresh evidence shows this problem, so its wait has not begun.
        if problem is None:
            return False
        return time.monotonic() - problem.since_s >= self._wait_s(step)

    def _wait_s(self, step: Step) -> float:
        """The time for which a problem must last before a step."""
        wait_s = SLOWNESS_WAIT_S if step.action == "transfer" else WAIT_S
        # Each attempt doubles it. At the limit, the ledger times the retries instead.
        if not self._is_at_limit(step):
            wait_s *= 2 ** self._ledger.count(step, time.time())
        # The owner of an external member gets the first chance to start it. Other steps do not
        # wait for that, because no service manager replaces a store or frees space.
        if step.action == "start" and self._supervisor.config.capabilities.follows_members:
            return max(wait_s, EXTERNAL_WAIT_S)
        return wait_s

    def _may_perform(self, step: Step) -> bool:
        if not self._concerns_supervisor(step):
            return False
        if self._why_left_to_person(step) is not None:
            return False
        return self._has_waited(step)

    def _why_left_to_person(self, step: Step) -> str | None:
        """Why the supervisor does not perform a step that `repair` could; None = it does."""
        # Only a person may give up acknowledged writes.
        if step.action == "replace" and step.loses:
            return f"that gives up {step.loses}"
        if not self._is_at_limit(step) or self._has_retry(step):
            return None
        if error := self._ledger.errors.get(step.id):
            return f"its attempts have failed: {error}"
        return "the problem keeps returning"

    # Steps at their limit.

    def _is_at_limit(self, step: Step) -> bool:
        return self._ledger.is_at_limit(step, time.time())

    def _has_retry(self, step: Step) -> bool:
        problem = self._problems.get(problem_of(step.id))
        if problem is None or problem.attempted is None:
            return False
        return problem.may_retry and problem.attempted.id == step.id

    def _check_retry(self, problem: Problem, now: Situation) -> None:
        """Decide whether the step at its limit gets another attempt."""
        step, could_retry = problem.attempted, problem.may_retry
        if step is None or problem.worst is None or not self._is_at_limit(step):
            problem.may_retry = False
            return
        has_improved = self._has_improved(step, problem.worst, self._circumstances(problem, now))
        problem.may_retry = self._ledger.may_retry(step, time.time(), has_improved=has_improved)
        # The retry need not wait for the end of the pause.
        if problem.may_retry and not could_retry:
            problem.pause_s = 0.0

    def _has_improved(self, step: Step, worst: Circumstances, present: Circumstances) -> bool:
        # The step has failed, and anything may have been the cause.
        if step.id in self._ledger.errors:
            return present.is_better_than(worst)
        # A member on a full disk starts, and then exits at its first write.
        if step.action == "start":
            return present.has_more_room_than(worst)
        return False

    def _circumstances(self, problem: Problem, now: Situation) -> Circumstances:
        """Collect what the step of a problem may depend on."""
        name = problem.step.node
        available = {f"member {e.name}" for e in now.members if e.serves and e.name != name}
        if now.serves:
            available.add("quorum")
        node = self._supervisor.nodes.get(name) if name else None
        # The member's machine has responded to the last inspection, and no process is in the way.
        if node is not None and node.inspection is not None and node.inspection.has_no_process:
            available.add("machine")
        backups = self._backups.document()
        if backups is not None and not backups["error"]:
            available.add("destination")
        if not problem.step.obstacle:
            available.add("step")
        return Circumstances(frozenset(available), self._free_bytes())

    def _free_bytes(self) -> dict[str, int]:
        """The free space in the directories of the cluster and of its stores."""
        stores = [each.database.parent for each in self._supervisor.nodes if each.database]
        free = dict[str, int]()
        for directory in (self._data, *stores):
            with suppress(OSError):
                free[str(directory)] = free_bytes(directory)
        return free

    # Problems without a possible step.

    def _postpone(self, problem: Problem, now: Situation) -> None:
        """Assess a problem more rarely, and remember its worst circumstances for a retry."""
        present = self._circumstances(problem, now)
        problem.worst = present.worst(problem.worst or present)
        problem.assessed_s = time.monotonic()
        pause_s = 2 * problem.pause_s if problem.pause_s else FIRST_PAUSE_S
        problem.pause_s = min(pause_s, _pause_s_max(problem_of(problem.step.id), now))

    def _update_alert(self, problem: Problem, found: Assessment) -> None:
        """Raise the alert of a problem that needs a person, or end it."""
        key = problem_of(problem.step.id)
        step = next((each for each in found.steps if problem_of(each.id) == key), None)
        problem.obstacle = step.obstacle if step else None
        # The fresh evidence has not confirmed the problem.
        if step is None:
            problem.alert = None
            return
        # A slow leader without a better successor is no emergency.
        if key == LEADERSHIP and step.obstacle:
            problem.alert = None
            return
        # Many obstacles end by themselves, such as an election.
        if step.obstacle:
            if problem.assessed_s - problem.since_s >= ALERT_S:
                self._abandon(problem, step, step.obstacle, found.situation)
            return
        if reason := self._why_left_to_person(step):
            self._abandon(problem, step, reason, found.situation)
            return
        problem.alert = None

    def _abandon(self, problem: Problem, step: Step, reason: str, now: Situation) -> None:
        hint = Hints(now, self._supervisor.config.name).of(step)
        if problem.alert is None:
            facts = {"action": step.action, "evidence": step.finding, "reason": reason}
            self._supervisor.events.append("repair.abandoned", step.node, **facts, hint=hint)
        problem.alert = {
            "code": "repair-abandoned",
            "member": step.node,
            "text": f"'{step.id}' needs a person: {reason}",
            "hint": hint,
        }
        if not self._is_at_limit(step):
            return
        problem.attempted = step  # an earlier supervisor may have made the attempts
        if step.id not in self._ledger.abandoned:
            self._ledger.abandoned.append(step.id)
            self._ledger.keep(self._path)


def _pause_s_max(key: str, now: Situation) -> float:
    """A slow leader and a nearly full database still serve, so they can wait longer."""
    if key == LEADERSHIP:
        return PAUSE_S_MAX
    has_alarm = now.space is not None and now.space.has_alarm
    if key == SPACE and not has_alarm:
        return PAUSE_S_MAX
    return URGENT_PAUSE_S_MAX


async def _surviving(work: Coroutine[None, None, None]) -> None:
    """An error in this code must not end the nodes."""
    try:
        await work
    except ClusterError:
        # An assessment has failed, or the cluster is stopping. A problem stays due, so a later
        # turn tries again. A failed step does not raise: the performer records it as an event.
        return
    except Exception:
        traceback.print_exc()
        await asyncio.sleep(FIRST_PAUSE_S)
