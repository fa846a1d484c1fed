"""The attendant: a helper process that controls one *outside process* for the supervisor.

Another program, its *owner*, runs an outside process: Docker, for example, or systemd. The
attendant turns the supervisor's signals into the owner's commands, such as `docker pause`.

    supervisor ──orders──► attendant ──shell commands──► owner ──► outside process
               ◄─reports──

An *order* is one byte on the *lifeline*, a pipe that closes when the supervisor ends. A report is
a JSON line. `enter` lists both.

conclave finds the process running, and leaves it running: when the lifeline closes, the attendant
resumes it or starts it again, unless it ended by itself. If the attendant dies too, a *remedy* does
that: a shell that waits with the undo command (`cluster.process.remedy`).

One attendant serves all *incarnations* of its process, each from one start to its exit. An
incarnation begins with the order START, and ends with the report `ended`.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
import traceback
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NoReturn

import msgspec

from conclave.cluster.process.child import readable, wait_exit
from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.process.password import erase, masked
from conclave.cluster.process.remedy import Remedy
from conclave.cluster.process.restart_policy import UNKNOWN_STATUS
from conclave.cluster.process.runner import NO_PROGRAM, outlive_zygote, tell
from conclave.cluster.process.service_log import LogFile
from conclave.cluster.process.shell import COMMAND_S, LOCAL, CommandFailed, Shell, end_group

START = 0
"""The order to find the process running, or to start it."""
REPLACED = 127
"""Tells the attendant that the supervisor has seen another process in the place of this one."""
ARM = 128
"""Added to a signal's number: only start the remedy, so that the signal will later act at once."""
NO_ANSWER = 255
"""The exit code of a `check` that could not find out. `ssh` has it if there is no connection."""
POLL_S = 1.0
"""Time between two checks."""
FIRST_POLL_S = 0.1
"""Time between the first two checks after a command. It grows to POLL_S."""
END_POLLS = 8
"""Checks after a command that ends the process."""
WATCH = "while (\n{check}\n) >/dev/null 2>&1; do echo; sleep 1; done"
"""Repeats the check where the process runs. It also ends with the connection, because then it
cannot write any more."""
LOG_END_S = 1.0
"""Time for the rest of the log after the end of the process."""
STOP_S = 120.0
"""Time limit of `stop`, which may give the process a while. The supervisor sends KILL earlier."""
STILL_RUNS = "it finds a process that is running"
SIGNAL, SINCE = "{signal}", "{since}"
SHELL_SIGNALLED = 128
"""Shells and container engines add this to the signal that ended a process."""
STOPPING = frozenset({signal.SIGTERM, signal.SIGINT})
HARMLESS = frozenset({signal.SIGCHLD, signal.SIGURG, signal.SIGWINCH})


class StillRuns(CommandFailed):
    """A process that should be down has not exited yet."""


class Outside(msgspec.Struct, frozen=True, kw_only=True):
    """The shell commands that control an outside process. "" = the action is not possible."""

    shell: tuple[str, ...] = LOCAL
    """The shell that runs the commands: on this machine, or `ssh HOST`."""
    check: str
    """Exit code 0 = it runs, 255 = no answer, any other = it does not run. It may print the process
    ID, which shows a restart between two checks."""
    start: str = ""
    may_start: str = ""
    """Has to succeed before each `start`, also before that of a remedy. Else it prints why not."""
    start_timeout_s: float = COMMAND_S
    """The process has to run within this time after `start`."""
    stop: str = ""
    kill: str = ""
    """`{signal}` stands for the name of a signal. Without it, only KILL can be sent."""
    pause: str = ""
    resume: str = ""
    is_paused: str = ""
    """Exit code 0 = it is paused, perhaps by its owner."""
    wait: str = ""
    """Ends with the process, and prints its exit code; "" = `check` is repeated."""
    logs: str = ""
    """Follows what the process prints. `{since}` stands for the time from which its output is
    wanted, in seconds since the epoch."""
    reason: str = ""
    """Why the missing commands are not possible."""


class OutsideOrder(msgspec.Struct, frozen=True):
    """The configuration of an attendant."""

    name: str
    outside: Outside
    directory: str
    environment: dict[str, str]
    log_path: str
    is_down: bool = False
    """The first order has to start the process, not to find it running."""
    password: str | None = None
    """Kept out of the reports, the log and the commands' variables; None = nothing is."""


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """Run an attendant. The first function that runs after the fork.

    Args:
        payload: msgpack of an OutsideOrder.
        lifeline: read end; each byte is START, REPLACED, or a signal's number, perhaps plus ARM.
        report: write end for JSON lines:
            `spawned`: the process runs, with its pid or null.
            `ended`: it has ended, with the status and a reason.
            `obeyed`: an order is done, with its byte and an error ("" = none).
            `returned`, `resumed`: it runs again without an order, after an exit or a pause.
            `paused`: its owner has paused it.
    """
    try:
        order = msgspec.msgpack.decode(payload, type=OutsideOrder)
        leave_parents(f"conclave-{order.name}", order.log_path, lifeline, report)

        def work() -> int:
            asyncio.run(Attendant(order, report.fileno()).run(lifeline.fileno()))
            return 0

        outlive_zygote(work, lifeline, report)
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    os._exit(CRASHED)


class Attendant:
    """Executes the supervisor's orders, and reports the state of the process."""

    def __init__(self, order: OutsideOrder, report: int) -> None:
        self._outside = order.outside
        self._password = order.password
        self._shell = Shell(order.outside.shell, order.directory, order.environment, order.password)
        self._log = Path(order.log_path)
        self._report = report
        self._lock = asyncio.Lock()
        """Held by each command, except KILL, which does not wait for a slow stop."""
        self._may_start = self._is_down = order.is_down
        self._runs = self._paused = False
        """`_paused`: by an order, not by the owner."""
        self._owner_paused = False
        """The owner has paused the process. The undo leaves this pause alone; only an order ends
        it."""
        self._signalled = 0
        """The signal of the last command that ends the process; 0 = it ended by itself."""
        self._pid = 0
        """As `check` has printed it when the incarnation began; 0 = unknown."""
        self._end_expected = asyncio.Event()
        """Set after a command that ends the process."""
        self._replaced = asyncio.Event()
        self._ending_tasks: set[object] = set()
        """The tasks whose command ends the process."""
        self._remedy: Remedy | None = None
        self._prolonging: asyncio.Task[None] | None = None
        """The task that keeps the remedy from acting."""
        self._following: asyncio.Task[None] | None = None

    async def run(self, lifeline: int) -> None:
        """Execute orders until the lifeline ends. Then leave the process running."""
        tasks = set[asyncio.Task[None]]()
        while True:
            await readable(lifeline)
            numbers = os.read(lifeline, 64)
            if not numbers:
                break
            for number in numbers:
                if number == REPLACED:
                    self._replaced.set()
                    continue
                task = asyncio.create_task(self._handle_order(number))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
        await asyncio.gather(*tasks)
        await _cancel(self._following)
        await self._undo()
        erase(self._log, self._password)

    async def _handle_order(self, number: int) -> None:
        error, still_runs = "", False
        try:
            if number == signal.SIGKILL:
                await self._end(number)
            else:
                async with self._lock:
                    await self._execute_order(number)
        except CommandFailed as failure:
            error, still_runs = masked(str(failure), self._password), isinstance(failure, StillRuns)
        tell(self._report, "obeyed", signal=number, error=error, still_runs=still_runs)

    async def _execute_order(self, number: int) -> None:
        match number:
            case signal.SIGSTOP:
                await self._pause()
            case signal.SIGCONT:
                await self._resume()
            case _ if number == START:
                await self._find_or_start()
            case _ if number > ARM:
                await self._arm(*self._fault_of(number - ARM))
            case _:
                await self._end(number)

    # Starting and following the process.

    async def _find_or_start(self) -> None:
        """Find the process running, or start it."""
        await _cancel(self._following)
        since = time.time()
        try:
            pid = await self._find_pid()
            if pid is not None and self._is_down:
                raise StillRuns("its 'check' command", STILL_RUNS)
            self._is_down = False
            if pid is None:
                if not self._may_start:
                    raise CommandFailed("the process is not running", "start it first")
                await self._run("start")
                pid = await self._wait_started()
        except CommandFailed as failure:
            status = UNKNOWN_STATUS if failure.code == NO_ANSWER else NO_PROGRAM
            reason = masked(str(failure), self._password)
            tell(self._report, "ended", status=status, reason=reason)
            raise
        await self._dismiss_remedy()
        self._may_start = self._runs = True
        self._paused, self._signalled, self._pid = False, 0, pid
        self._end_expected.clear()
        self._replaced.clear()
        tell(self._report, "spawned", pid=pid or None)
        self._following = asyncio.create_task(self._follow_process(since))

    async def _find_pid(self) -> int | None:
        """Return the pid of the process; 0 = it runs with an unknown pid, None = it does not run.

        Raises:
            CommandFailed: there is no answer.
        """
        try:
            answer = await self._shell.run(self._outside.check)
        except CommandFailed as failure:
            if failure.code in (None, NO_ANSWER):
                raise
            return None
        return int(answer) if answer.isdecimal() else 0

    async def _wait_started(self) -> int:
        """Wait until a started process runs."""
        limit_s, pauses = self._outside.start_timeout_s, _growing_pauses()
        with suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                while (pid := await self._find_pid()) is None:
                    await asyncio.sleep(next(pauses))
                return pid
        raise CommandFailed(
            self._outside.start, f"the process is still not running after {limit_s:g} s"
        )

    async def _follow_process(self, since: float) -> None:
        """Copy the log until the process ends. Then report its end, and its next start."""
        text = self._outside.logs.replace(SINCE, f"{since:.3f}")
        logs = self._shell.follow(text) if text else None
        growth = asyncio.create_task(self._timestamp_log())
        owner = asyncio.create_task(self._report_owner_pauses())
        try:
            status = await self._wait_for_exit()
            if logs is not None:
                with suppress(TimeoutError):
                    async with asyncio.timeout(LOG_END_S):
                        await wait_exit(logs.pid)
        finally:
            if logs is not None:
                end_group(logs)
            growth.cancel()
            owner.cancel()
        self._runs = self._paused = self._owner_paused = False
        tell(self._report, "ended", status=status, reason="")
        pauses = _growing_pauses()
        while self._ending_tasks or not await self._is_known_to_be(running=True):
            await asyncio.sleep(next(pauses))
        tell(self._report, "returned")

    async def _wait_for_exit(self) -> int:
        """Wait for the end; returns the exit code, or minus the signal that ended the process."""
        waits = [self._wait_not_running(), self._notice_end(), self._replaced.wait()]
        tasks = [asyncio.ensure_future(wait) for wait in waits]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            code = tasks[0].result() if tasks[0].done() else None
        finally:
            for task in tasks:
                task.cancel()
        if not isinstance(code, int):
            return -self._signalled or UNKNOWN_STATUS
        return SHELL_SIGNALLED - code if 0 < code - SHELL_SIGNALLED < signal.NSIG else code

    async def _wait_not_running(self) -> int | None:
        """Wait until the process does not run; returns its exit code, if `wait` tells it."""
        text = self._outside.wait or WATCH.format(check=self._outside.check)
        while True:
            with suppress(CommandFailed, ValueError):
                return int(await self._shell.run(text, limit_s=None))
            if await self._is_known_to_be(running=False):
                return None
            await asyncio.sleep(POLL_S)

    async def _notice_end(self) -> None:
        """Return when a command has ended the process, even if the owner has started another one
        between two checks. Not needed with a `wait` command, which misses no end."""
        while True:
            await self._end_expected.wait()
            self._end_expected.clear()
            for pause_s in islice(_growing_pauses(), 0 if self._outside.wait else END_POLLS):
                with suppress(CommandFailed):
                    pid = await self._find_pid()
                    if pid is None or (pid and self._pid and pid != self._pid):
                        return
                await asyncio.sleep(pause_s)

    async def _is_known_to_be(self, *, running: bool) -> bool:
        """Whether the check confirms this state. False if it has no answer."""
        try:
            return (await self._find_pid() is not None) is running
        except CommandFailed:
            return False

    async def _report_owner_pauses(self) -> None:
        """Report when the owner pauses or resumes the process."""
        while self._outside.is_paused:
            await asyncio.sleep(2.0)
            if self._paused or await self._is_paused() is self._owner_paused:
                continue
            async with self._lock:  # the change may have been that of an order
                if not self._paused and await self._is_paused() is not self._owner_paused:
                    self._owner_paused = not self._owner_paused
                    tell(self._report, "paused" if self._owner_paused else "resumed")

    async def _is_paused(self) -> bool:
        try:
            await self._shell.run(self._outside.is_paused or "false")
        except CommandFailed:
            return False
        return True

    async def _timestamp_log(self) -> None:
        log = LogFile(str(self._log))
        while True:
            log.look()
            await asyncio.sleep(0.2)

    # Faults, and their undoing.

    async def _pause(self) -> None:
        if self._runs and not self._paused:
            await self._inject(signal.SIGSTOP)
            self._paused = True

    async def _resume(self) -> None:
        if self._paused or self._owner_paused:
            await self._run("resume")
            self._paused = self._owner_paused = False
            await self._dismiss_remedy()

    async def _end(self, number: int) -> None:
        """Stop or kill the process. A paused one is resumed for it."""
        if not self._runs:
            return
        if number in HARMLESS:
            await self._run("kill", number)
            return
        await self._resume()
        self._signalled = number
        self._ending_tasks.add(asyncio.current_task())
        try:
            await self._inject(number)
        finally:
            self._ending_tasks.discard(asyncio.current_task())
        self._end_expected.set()

    def _fault_of(self, number: int) -> tuple[str, str]:
        """The action that a signal stands for, and the command that undoes it.

        Raises:
            CommandFailed: one of them is not possible.
        """
        if number == signal.SIGSTOP:
            self._command("pause")
            return "pause", self._command("resume")
        action = "stop" if number in STOPPING else "kill"
        self._command(action, number)
        start = self._command("start")
        if guard := self._outside.may_start:
            start = f"({guard}\n) && {{ {start}\n}}"
        return action, f"({self._outside.check}\n) || {{ {start}\n}}"

    async def _arm(self, _: str, undo: str) -> None:
        """Arm the undo of a fault, unless it is armed already."""
        if self._remedy is None or self._remedy.undo != undo:
            await self._dismiss_remedy()
            remedy = Remedy(self._shell, undo)
            await remedy.arm()
            self._remedy = remedy
            self._prolonging = asyncio.create_task(self._prolong(remedy))

    async def _inject(self, number: int) -> None:
        """Run the command for a signal that causes a fault, after its undo has been armed."""
        action, undo = self._fault_of(number)
        await self._arm(action, undo)
        try:
            await self._run(action, number)
        except CommandFailed as failure:
            if action == "pause" and failure.code and await self._is_paused():
                # The owner paused it first, and the undo would end that pause.
                await self._dismiss_remedy()
                raise
            if action != "pause" and await self._is_known_to_be(running=False):
                return  # it ended before the command, or in spite of its failure
            # The failed command may still take effect, so let the remedy run the undo.
            await self._release_remedy()
            raise

    async def _prolong(self, remedy: Remedy) -> None:
        """Keep the remedy from acting. If it ends anyway, as after a lost connection, so has the
        fault."""
        await remedy.keep()
        self._remedy = self._prolonging = None
        if self._paused:
            self._paused = False
            tell(self._report, "resumed")

    async def _undo(self) -> None:
        """Leave the process running."""
        if self._remedy is None:
            return
        try:
            if self._paused:
                await self._run("resume")
            elif await self._find_pid() is None:
                await self._run("start")
        except CommandFailed as failure:
            # Without the command, which may contain a password.
            os.write(2, f"cannot undo the fault: {failure.reason}\n".encode())
            await self._release_remedy()
        else:
            await self._dismiss_remedy()

    async def _dismiss_remedy(self) -> None:
        await _cancel(self._prolonging)
        if self._remedy is not None:
            remedy, self._remedy = self._remedy, None
            await remedy.dismiss()

    async def _release_remedy(self) -> None:
        await _cancel(self._prolonging)
        if self._remedy is not None:
            self._remedy.release()
            self._remedy = None

    async def _run(self, action: str, number: int = signal.SIGKILL) -> None:
        text = self._command(action, number)
        if action == "start" and self._outside.may_start:
            try:
                await self._shell.run(self._outside.may_start)
            except CommandFailed as failure:
                raise CommandFailed("not started", failure.reason, failure.code) from None
        try:
            await self._shell.run(
                text,
                limit_s=STOP_S if action == "stop" else COMMAND_S,
                log=self._log if action == "start" else None,
            )
        finally:
            erase(self._log, self._password)

    def _command(self, action: str, number: int = signal.SIGKILL) -> str:
        """The text of a command.

        Raises:
            CommandFailed: it is not possible, and why.
        """
        text: str = getattr(self._outside, action)
        name = signal.Signals(number).name.removeprefix("SIG")
        if not text:
            reason = self._outside.reason or f"no {action!r} command is configured"
            raise CommandFailed(f"cannot {action} the process", reason)
        if action == "kill" and number != signal.SIGKILL and SIGNAL not in text:
            raise CommandFailed(
                f"cannot send signal SIG{name}",
                "the configured commands support only SIGKILL and SIGTERM",
            )
        return text.replace(SIGNAL, name)


def _growing_pauses() -> Iterator[float]:
    """Yield the times between checks. Each check of another machine costs a login."""
    pause_s = FIRST_POLL_S
    while True:
        yield pause_s
        pause_s = min(POLL_S, 1.5 * pause_s)


async def _cancel(task: asyncio.Task[None] | None) -> None:
    if task is not None and not task.done():
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
