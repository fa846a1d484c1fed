"""Starts, stops, signals, watches and restarts the nodes and the services (programs of the user).

    Process      the record of one node or service: state, current process, last exit, timers
    Processes    the operations on all nodes, or on all services

`Supervisor` (nodes) and `Services` derive from `Processes`. They add how a process is forked, what
its *reports* (JSON lines on a pipe) mean, and what else follows from a change. Every change is an
event, such as `node.paused` or `service.paused`. The states are in `cluster.model.state`.

An *outside* process is run by another program, such as Docker. A helper process, its *attendant*,
controls it by that program's commands (`cluster.process.attendant`).
"""

from __future__ import annotations

import asyncio
import signal
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Generic, TypeVar

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import Exit
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    NoSuchNode,
    Stopping,
    WaitTimeout,
)
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.request_id import request_id
from conclave.cluster.model.state import DOWN, LIVE, State, Trigger, after, allowed
from conclave.cluster.process.child import ChildProcess, suspended
from conclave.cluster.process.outside_child import OutsideChild
from conclave.cluster.process.restart_policy import (
    STEADY_MS,
    Decision,
    GiveUp,
    Restart,
    StayDown,
    classify,
)
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.settings.config import ClusterConfig

START_TIMEOUT_MS = 30_000
KILL_TIMEOUT_MS = 5_000
"""Time limit for the exit after SIGKILL."""
KILLED_PAUSE_MS = 5
POLL_S = 0.05
WORK_POLL_S = 0.01
"""For the steps of an operation, whose delays add up."""
UNDECIDED = frozenset({State.STARTING, State.STOPPING})
"""States of a process that was started, is not ready, and may still end."""
ENDING = frozenset({signal.SIGKILL, signal.SIGTERM, signal.SIGINT, signal.SIGQUIT})
"""An exit after one of these signals is expected, also with an exit code. After any other signal,
it is expected if the signal itself ended the process."""
HARMLESS = frozenset(
    {signal.SIGCONT, signal.SIGCHLD, signal.SIGURG, signal.SIGWINCH, signal.SIGPIPE, signal.SIGSTOP}
)
"""Signals that do not end a process."""


@dataclass(slots=True, kw_only=True)
class Process:
    """The record of one node or service, kept across restarts. Times are `EventLog.now_ms`."""

    name: str
    state: State = State.STOPPED
    child: ChildProcess | None = None
    """The current process; None if there is none, or while it is being forked."""
    started_ms: float = 0.0
    """When the current or last process was requested."""
    starts: int = 0
    failures: int = 0
    """Consecutive unexpected exits, for the back-off."""
    expected_exit: str = ""
    """Why the next exit is expected ("killed", "stopped", "removed"); "" = it would be
    unexpected."""
    signalled: int = 0
    """The last signal that `kill` has sent to the current process."""
    exit: Exit | None = None
    exit_message: str = ""
    """What the process reported before it ended by its own decision."""
    exit_status: int | None = None
    """The exit status that the process reported for a program that it runs; None = its own
    counts."""
    after_exit: Callable[[], None] | None = None
    """Called when the current process has ended, before another can start."""
    timers: set[asyncio.TimerHandle] = field(default_factory=set)
    """Pending resumes and restarts. A start, stop or SIGKILL cancels them."""
    resume_timer: asyncio.TimerHandle | None = None
    """The timer that will resume a paused process."""
    restarting: int = 0
    """The number of commands that have stopped it and will start it again."""
    removed: bool = False
    """It has left the cluster, and cannot be started."""
    attendant: OutsideChild | None = None
    """The attendant of an outside process. It stays while that process is down."""

    @property
    def pid(self) -> int | None:
        """The process ID; None = there is no process."""
        return self.child.pid if self.child is not None else None

    @property
    def next_command(self) -> Hint:
        """The command to suggest to the user after the last exit; empty = none is needed."""
        return command("logs", self.name)

    @property
    def outside(self) -> bool:
        """Whether another program runs it, such as a container engine. conclave does not own it."""
        return False

    @property
    def live(self) -> bool:
        """Whether there is a process, or one is being forked."""
        return self.state in LIVE

    @property
    def restarts(self) -> int:
        """Starts after the first one of this run."""
        return max(0, self.starts - 1)

    def move(self, trigger: Trigger) -> None:
        """Change the state by the transition table.

        Raises:
            InvariantViolated: the table does not have this transition.
        """
        self.state = after(self.state, trigger)

    def send(self, number: signal.Signals) -> bool:
        """Signal the current process; False = there is none."""
        return self.child is not None and self.child.signal(number)

    async def suspended(self) -> None:
        """Wait until the process is suspended. SIGSTOP takes effect shortly after it is sent."""
        if self.pid is not None:
            await suspended(self.pid)

    async def obeyed(self) -> None:
        """Wait until a signal has taken effect: a suspension, or any change of an outside process.

        Raises:
            ClusterError: the program that runs an outside process refused or failed.
        """
        if self.attendant is not None:
            await self.attendant.obeyed()
        elif self.state is State.PAUSED:
            await self.suspended()

    async def prepare(self, number: int) -> None:
        """Set up the undo of a signal to an outside process, so that the signal will act at once.

        Raises:
            ClusterError: the signal cannot be undone, so it must not be sent.
        """
        if self.attendant is not None and self.live:
            await self.attendant.prepare(number)

    def cancel_timers(self) -> None:
        """Cancel pending resumes and restarts."""
        for timer in self.timers:
            timer.cancel()
        self.timers.clear()
        self.resume_timer = None

    def cancel_resume(self) -> None:
        """Cancel the pending resume, but no restart."""
        if self.resume_timer is not None:
            self.resume_timer.cancel()
            self.timers.discard(self.resume_timer)
            self.resume_timer = None


P = TypeVar("P", bound=Process)
T = TypeVar("T")


class Processes(ABC, Generic[P]):
    """All processes of one kind. Only the supervisor's event loop uses them."""

    kind: ClassVar[str]
    """The first word of their events: "node" or "service"."""
    ready_word: ClassVar[str]
    """The second word of the event for a process that has become ready."""
    config: ClusterConfig
    """The cluster's settings. The constructor of a subclass sets them."""

    def __init__(self, events: EventLog) -> None:
        self.events = events
        self.closing = False
        """The cluster is being stopped: nothing is started any more."""
        self._waiting: set[asyncio.Future[None]] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        events.follow(lambda _: self._wake())

    # Hooks for the subclasses.

    @abstractmethod
    async def _fork(self, process: P) -> ForkedChild:
        """Fork its process.

        Raises:
            StartFailed: the fork failed.
        """

    @abstractmethod
    def _take_report(self, process: P, kind: str, report: dict[str, Any]) -> None:
        """Handle a report that the process has written."""

    @abstractmethod
    def _exit(self, process: P, status: int) -> Exit:
        """Describe the exit of the process. `expected_exit` still shows why it was expected."""

    @abstractmethod
    def _decide(self, process: P, status: int, failures: int, *, killed: bool) -> Decision:
        """The reaction to an exit; see `restart_policy.decide`."""

    def _changed(self, process: P, change: str, facts: dict[str, Any]) -> None:
        """Called after each event of a process.

        Args:
            change: the second word of the event: starting, spawned, stopping, signalled, paused,
                resumed, exited, backoff or failed.
            facts: the other fields of the event.
        """

    def tell(self, process: P, change: str, **facts: Any) -> None:
        """Append the event of a change, and do what follows from it."""
        self.events.append(f"{self.kind}.{change}", process.name, **facts)
        self._changed(process, change, facts)

    # Waiting.

    async def until(
        self, condition: Callable[[], bool], timeout_ms: float | Deadline, what: str
    ) -> None:
        """Wait until a condition holds. It is checked after every event, and every POLL_S.

        Raises:
            WaitTimeout: the condition did not hold in time.
        """
        loop = asyncio.get_running_loop()
        if isinstance(timeout_ms, Deadline):
            deadline, poll_s = timeout_ms, WORK_POLL_S
        else:
            deadline, poll_s = Deadline(timeout_ms, fixed=True), POLL_S
        try:
            async with deadline.enforced():
                while not condition():
                    waiter: asyncio.Future[None] = loop.create_future()
                    self._waiting.add(waiter)
                    await asyncio.wait([waiter], timeout=poll_s)
                    self._waiting.discard(waiter)
        except TimeoutError:
            raise WaitTimeout(f"{what}: {deadline.expiry}") from None

    async def _until_started(self, process: P, started: Callable[[], bool], what: str) -> None:
        await self.until(started, self._start_timeout_ms(process), what)

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, set()
        for waiter in waiting:
            if not waiter.done():
                waiter.set_result(None)

    # Start.

    def check_not_stopping(self) -> None:
        """Raise `Stopping` if the cluster is being stopped."""
        if self.closing:
            raise Stopping("the cluster is being stopped", hint=command("up"))

    async def start(self, process: P) -> None:
        """Fork a process; returns when it has a pid, before it is ready.

        The fork continues if the caller is cancelled. If another command has started the process in
        the meantime, nothing happens.

        Raises:
            StartFailed: the process could not be forked; its state is EXITED.
            Stopping: the cluster is being stopped.
            NoSuchNode: the node or service was removed in the meantime.
        """
        if process.state is State.STOPPING:
            await self.until(
                lambda: process.state is not State.STOPPING,
                START_TIMEOUT_MS,
                f"waiting for {process.name} to exit",
            )
        self.check_not_stopping()
        if process.removed:
            raise NoSuchNode(f"{process.name} has been removed", hint=command("status"))
        if process.live:
            return
        # Change the state at once: a task would begin after other commands have read it.
        process.cancel_timers()
        process.move(Trigger.START)
        process.started_ms = self.events.now_ms()
        process.expected_exit, process.signalled, process.exit = "", 0, None
        process.exit_message, process.exit_status = "", None
        process.starts += 1
        self.tell(process, "starting")
        await asyncio.shield(self._spawn(self._start(process)))

    async def _begin_incarnation(self, process: P) -> ChildProcess:
        """Fork a process, or have its attendant start it."""
        if not process.outside:
            return ChildProcess(await self._fork(process))
        if process.attendant is None or not process.attendant.alive:
            forked = await self._fork(process)
            process.attendant = OutsideChild(forked, lambda: self._on_returned(process))
        process.attendant.begin()
        return process.attendant

    def _on_returned(self, process: P) -> None:
        """Follow an outside process again after the program that runs it has restarted it."""
        if process.state in DOWN and not process.removed:
            self._spawn(self.start_quietly(process))

    async def _start(self, process: P) -> None:
        try:
            child = await self._begin_incarnation(process)
        except ClusterError as error:
            process.exit_message = error.message
            process.move(Trigger.DEATH)
            self.tell(process, "exited", reason="could not be forked")
            raise
        process.child = child
        if process.pid is not None:
            self.tell(process, "spawned", pid=process.pid)
        with request_id(""):  # the command that starts a process does not cause its reports
            self._spawn(self._follow(process, child))
        if process.state is State.STOPPING:
            process.send(signal.SIGKILL)  # stopped during the fork

    def _ready(self, process: P, **facts: Any) -> None:
        """The process has become ready. A late report of a stopping one is ignored."""
        if allowed(process.state, Trigger.SERVING):
            process.move(Trigger.SERVING)
            ms = round(self.events.now_ms() - process.started_ms, 3)
            self.tell(process, self.ready_word, **facts, ms=ms)

    async def ready(self, process: P) -> None:
        """Wait until a starting process is ready, also if it is restarted in the meantime.

        Raises:
            ClusterError: it ended instead.
            WaitTimeout: it took too long.
        """
        starts_seen = 0
        while process.starts != starts_seen:
            starts_seen = process.starts
            await self._until_started(
                process,
                lambda starts_seen=starts_seen: (  # type: ignore[misc]
                    process.starts != starts_seen
                    or not (process.state in UNDECIDED or process.restarting)
                ),
                f"waiting for {process.name} to start",
            )
        if process.state in DOWN:
            ended = process.exit
            reason = (ended["detail"] or ended["reason"]) if ended else "could not be forked"
            raise ClusterError(f"exited before it was ready: {reason}")

    def _start_timeout_ms(self, process: P) -> float:
        return START_TIMEOUT_MS

    # Stop, kill, pause.

    def stop(self, process: P, *, hand_over: bool = True) -> None:
        """Ask a process to stop. A paused one is resumed to receive the signal.

        Args:
            hand_over: whether a leader transfers leadership first. False when all nodes stop.
        """
        process.cancel_timers()
        if not allowed(process.state, Trigger.STOP):
            return
        process.move(Trigger.STOP)
        if process.live:
            process.expected_exit = "stopped"
            self.tell(process, "stopping")
            process.send(signal.SIGTERM if hand_over else signal.SIGINT)
            if not process.outside:  # an attendant resumes the process before it stops it
                process.send(signal.SIGCONT)

    async def end(self, process: P, timeout_ms: float) -> bool:
        """Stop a process, and kill it after the timeout; False = it was stopped already."""
        if process.state is State.STOPPED:
            return False
        starts_seen = process.starts

        def over() -> bool:
            # Another command may have started it again in the meantime.
            return process.state is not State.STOPPING or process.starts != starts_seen

        self.stop(process)
        try:
            await self.until(over, timeout_ms, "stop")
        except WaitTimeout:
            process.send(signal.SIGKILL)
            await process.obeyed()
            await self.until(over, KILL_TIMEOUT_MS, f"waiting for {process.name} to exit")
        if process.live and process.starts == starts_seen:
            await process.obeyed()  # raises the error of a failed stop command
        return True

    async def leave(self, process: P) -> None:
        """Stop controlling an outside process. Its faults are undone, and it keeps running."""
        process.cancel_timers()
        attendant, process.attendant, process.child = process.attendant, None, None
        if attendant is not None:
            await attendant.leave()
        for trigger in (Trigger.STOP, Trigger.DEATH):
            if allowed(process.state, trigger):
                process.move(trigger)

    async def restart(self, process: P, timeout_ms: float) -> None:
        """Stop a process and start it again; returns when it is ready.

        The process is started again also if the caller is cancelled.

        Raises:
            ClusterError: as `start` and `ready`.
        """
        process.restarting += 1
        await asyncio.shield(self._spawn(self._end_and_start(process, timeout_ms)))
        await self.ready(process)

    async def _end_and_start(self, process: P, timeout_ms: float) -> None:
        try:
            await self.end(process, timeout_ms)
            await self.start(process)
        finally:
            process.restarting -= 1
            self._wake()

    def kill(self, process: P, number: signal.Signals, restart_after_ms: int | None) -> bool:
        """Send a signal; False = there is no process.

        Raises:
            BadRequest: a restart was requested after a signal that ends no process.
        """
        check_restart(number, restart_after_ms)
        if number is signal.SIGCONT and self.resume(process):
            return True
        if not process.send(number):
            return False
        if number not in HARMLESS:
            process.signalled = number
        if number is signal.SIGKILL:
            process.cancel_timers()
        self.tell(process, "signalled", signal=number.name)
        if restart_after_ms is not None:
            self._schedule(process, restart_after_ms, self._start_again)
        return True

    def pause(self, process: P, for_ms: int | None) -> bool:
        """Suspend a running process; False = it does not run.

        For one that is already paused, only the time of its resume changes.
        """
        if process.state is State.PAUSED and for_ms is not None:
            process.cancel_resume()
        elif process.state is State.RUNNING and process.send(signal.SIGSTOP):
            process.move(Trigger.PAUSE)
        else:
            return False
        self.tell(process, "paused", for_ms=for_ms)
        if for_ms is not None:
            process.resume_timer = self._schedule(process, for_ms, self.resume)
        return True

    def resume(self, process: P) -> bool:
        """Resume a paused process; False = it is not paused."""
        if process.state is not State.PAUSED or not process.send(signal.SIGCONT):
            return False
        self._on_resumed(process)
        return True

    # Reports and exits.

    async def _follow(self, process: P, child: ChildProcess) -> None:
        """Follow one process until it ends."""
        reading = asyncio.create_task(self._read_reports(process, child))
        try:
            await child.ended()
        finally:
            reading.cancel()
        while reports := child.read_reports():
            self._take_reports(process, reports)
        status = await child.status()
        child.close()
        self._on_exit(process, status)

    async def _read_reports(self, process: P, child: ChildProcess) -> None:
        while True:
            await child.report_ready()
            reports = child.read_reports()
            if reports is None:
                return
            self._take_reports(process, reports)

    def _take_reports(self, process: P, reports: list[dict[str, Any]]) -> None:
        for report in reports:
            match report.pop("event"):
                case "obeyed":
                    self._on_signal_failed(process, report["signal"], report["error"])
                case "resumed" if process.outside:
                    self._on_resumed(process)
                case kind:
                    facts = {key: each for key, each in report.items() if key not in RESERVED}
                    self._take_report(process, kind, facts)

    def _on_signal_failed(self, process: P, number: int, reason: str) -> None:
        """A signal had no effect on an outside process."""
        process.cancel_timers()
        process.expected_exit, process.signalled = "", 0
        match number:
            case signal.SIGSTOP:
                self._on_resumed(process)
            case signal.SIGCONT if process.state is State.RUNNING:
                process.move(Trigger.PAUSE)
                self.tell(process, "paused", for_ms=None)
            case _ if process.state is State.STOPPING:
                process.move(Trigger.SURVIVAL)
        self.tell(process, "failed", reason=reason)

    def _on_resumed(self, process: P) -> None:
        if process.state is State.PAUSED:
            process.cancel_resume()
            process.move(Trigger.RESUME)
            self.tell(process, "resumed")

    def _on_exit(self, process: P, status: int) -> None:
        stopping = process.state is State.STOPPING
        uptime_ms = self.events.now_ms() - process.started_ms
        process.failures = 0 if stopping or uptime_ms > STEADY_MS else process.failures + 1
        process.cancel_resume()
        after_exit, process.after_exit = process.after_exit, None
        if after_exit is not None:
            after_exit()
        status = status if process.exit_status is None else process.exit_status
        if process.signalled in ENDING or status == -process.signalled < 0:
            process.expected_exit = process.expected_exit or "killed"
        process.exit = self._exit(process, status)
        expected, process.expected_exit, process.child = process.expected_exit, "", None
        process.move(Trigger.DEATH)
        self.tell(process, "exited", **process.exit, uptime_ms=round(uptime_ms, 3))
        if stopping or expected == "removed" or process.removed or self.closing:
            return
        if process.timers:
            return  # `kill --restart-after` restarts it
        killed, failures = expected == "killed", max(0, process.failures - 1)
        match self._decide(process, status, failures, killed=killed):
            case Restart(after_ms):
                process.move(Trigger.RETRY)
                self.tell(process, "backoff", after_ms=after_ms)
                self._schedule(process, after_ms, self._start_again)
            case GiveUp(reason):
                process.move(Trigger.GIVE_UP)
                hint = str(Hint(process.next_command).on(self.config.name))
                self.tell(process, "failed", reason=reason, hint=hint)
            case StayDown():
                return

    # Timers and tasks.

    def _schedule(
        self, process: P, after_ms: int, act: Callable[[P], object]
    ) -> asyncio.TimerHandle:
        def fire() -> None:
            process.timers.discard(timer)
            act(process)

        timer = asyncio.get_running_loop().call_later(after_ms / 1e3, fire)
        process.timers.add(timer)
        return timer

    def _start_again(self, process: P) -> None:
        if process.state in LIVE:
            # The killed process has not ended yet; SIGKILL is asynchronous.
            self._schedule(process, KILLED_PAUSE_MS, self._start_again)
        else:
            self._spawn(self.start_quietly(process))

    async def start_quietly(self, process: P) -> None:
        """Start a process. A failure is an event."""
        try:
            await self.start(process)
        except (Stopping, NoSuchNode):
            return
        except ClusterError as error:
            self.tell(process, "failed", reason=error.message)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task: asyncio.Task[None] = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)
        return task

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        """Callers handle a `ClusterError`. Any other error of a task goes to the event loop's
        handler."""
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, ClusterError):
            raise error


def check_restart(number: signal.Signals, restart_after_ms: int | None) -> None:
    """Check that a restart is only requested after a signal that ends a process.

    Raises:
        BadRequest: the signal ends none.
    """
    if restart_after_ms is not None and number in HARMLESS:
        raise BadRequest(
            f"{number.name} does not terminate a process, so there is nothing to restart"
        )


async def in_waves(
    waves: Iterable[Sequence[T]],
    act: Callable[[T], Awaitable[None]],
    patience_s: float | None = None,
) -> None:
    """Act on the processes of a wave at the same time, and on the next wave when all have finished.

    Args:
        patience_s: begin the next wave after this time in any case.
    """
    tasks = list[asyncio.Task[None]]()
    try:
        for wave in filter(None, waves):
            tasks += [asyncio.ensure_future(act(process)) for process in wave]
            await asyncio.wait(tasks, timeout=patience_s)
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


RESERVED = frozenset({"seq", "ts", "t_ms", "type", "node"})
"""Fields of an event that a report cannot set."""


def exit_document(status: int, expected_exit: str, detail: str) -> Exit:
    """The exit of a process, as documents and events show it."""
    return {
        "code": status if status >= 0 else None,
        "signal": signal_name(-status) if status < 0 else None,
        "expected": bool(expected_exit),
        "reason": expected_exit or classify(status).value,
        "detail": detail,
    }


def signal_name(number: int) -> str:
    """SIGKILL for 9. Real-time signals have no name in Python."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"SIG{number}"
