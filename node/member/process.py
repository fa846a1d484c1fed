"""The process of a member: its start and stop, signals and exit codes.

The member runs its loop at once. It opens the client port only when it is in the configuration and
`node.corruption.state_check` lets it serve. The process ends in one of these ways:

    SIGTERM                            transfer leadership, finish open calls, exit with 0
    SIGINT (the whole cluster stops)   finish open calls, exit with 0
    removal from the cluster           finish open calls, exit with 76
    the lifeline closes                exit at once with 143

The *lifeline* is a pipe from the supervisor, which closes when the supervisor ends. A member
without a supervisor has none.

An exception in a turn of the loop ends the process, because the member's state may be wrong. The
traceback is in the node's log. Exit codes:

    70    the disk cannot be read
    71    the disk returned other data than was written
    72    a broken invariant, or any other bug

An exception in a client's connection ends that connection only, unless it is one of `FatalErrors`.
"""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from conclave.node.api.server import ClientPort, ListeningSocket
from conclave.node.member.loop import Loop
from conclave.node.member.parts import Parts
from conclave.node.member.status_writer import StatusWriter
from conclave.node.metrics.event_log import Reporter
from conclave.node.raft.ready import Role
from conclave.store.fatal import EXIT_INVARIANT, EXIT_QUARANTINE, EXIT_STORAGE
from conclave.store.leveldb import describe_failure

EXIT_LIFELINE = 143
"""The supervisor has ended."""
STOP_GRACE_SECONDS = 2.0
"""Open calls get this time to end when the node stops."""
LEAVE_GRACE_SECONDS = 0.5
"""Open calls get this time when the member was removed: enough to send finished answers."""
SWITCH_SECONDS = 0.0005
"""The interpreter's thread switch interval, see `tune_interpreter`."""
ROUNDING_SECONDS = 0.0005
"""The event loop rounds timers to milliseconds. This delay makes sure that a turn is due when its
timer fires."""
CAMPAIGN_SECONDS_MAX = 3.0
"""The first leader of a new cluster campaigns for this time."""
CONNECTED_CHECK_SECONDS = 0.002
"""How often that member checks whether a quorum is connected."""


@dataclass(frozen=True, slots=True)
class FatalErrors:
    """Exceptions that end the process wherever they are raised."""

    broken: tuple[type[BaseException], ...]
    """An invariant is broken."""
    damaged: tuple[type[BaseException], ...]
    """The disk cannot be trusted, and a restart would not help."""
    unreadable: tuple[type[BaseException], ...] = ()
    """A subset of `damaged`: a system call failed. The data may be intact, and a restart may
    help."""


class Process:
    """Runs one member until it stops."""

    def __init__(
        self,
        events: asyncio.AbstractEventLoop,
        loop: Loop,
        parts: Parts,
        port: ClientPort,
        status_writer: StatusWriter,
        reporter: Reporter,
        fatal: FatalErrors,
    ) -> None:
        self._fatal = fatal
        self._events = events
        self._loop = loop
        loop.timers.set_alarm = self._set_alarm
        loop.on_change = partial(events.call_soon, self._on_loop_change)
        self._parts = parts
        self._port = port
        self._status_writer = status_writer
        self._reporter = reporter
        self.on_notice: Callable[[], object] = lambda: None
        """Called when the supervisor writes to the lifeline: it has published faults."""
        self._alarm: asyncio.TimerHandle | None = None
        self._stopping = False
        self._signal = 0

    def serve(
        self,
        wakeups: Mapping[int, Callable[[], None]],
        lifeline_fd: int | None,
        *,
        listening_sockets: Sequence[ListeningSocket],
        tick_seconds: float,
        campaign_first: bool,
    ) -> int:
        """Serve clients until the node stops. Return the signal that stopped it, 0 = none.

        Args:
            wakeups: functions to call when a descriptor becomes readable.
            lifeline_fd: a pipe whose end means that the supervisor has ended, and whose bytes mean
                that it has published faults; None = no supervisor.
            campaign_first: start an election at once.

        Raises:
            OSError: the client port is taken.
        """
        events = self._events
        events.set_exception_handler(self._handle_exception)
        for fd, wake in wakeups.items():
            events.add_reader(fd, wake)
        if lifeline_fd is not None:
            events.add_reader(lifeline_fd, self._read_lifeline, lifeline_fd)
        events.add_signal_handler(signal.SIGTERM, self._stop, signal.SIGTERM)
        events.add_signal_handler(signal.SIGINT, self._stop, signal.SIGINT)
        # Run the event loop only once: a signal between two runs would be lost.
        opening = events.create_task(
            self._start_serving(listening_sockets, tick_seconds, campaign_first=campaign_first)
        )
        events.run_forever()
        if opening.done():
            opening.result()
        return self._signal

    def _read_lifeline(self, descriptor: int) -> None:
        if not os.read(descriptor, 4_096):
            os._exit(EXIT_LIFELINE)
        self.on_notice()

    async def _start_serving(
        self,
        listening_sockets: Sequence[ListeningSocket],
        tick_seconds: float,
        *,
        campaign_first: bool,
    ) -> None:
        tune_interpreter()
        self._loop.wake()
        self._on_loop_change()
        if campaign_first:  # at once, because the comparison of states needs a leader
            self._campaign(time.monotonic() + CAMPAIGN_SECONDS_MAX, tick_seconds)
        # Do not serve before the first snapshot: serializable reads would see an empty store.
        while not (self._parts.belongs and self._parts.state_checker.may_serve()):
            if self._stopping:
                return
            await asyncio.sleep(tick_seconds)
        if self._stopping:
            return
        try:
            bound = await self._port.start(listening_sockets)
        except OSError:
            self._events.stop()
            raise
        self._reporter.report("serving", pid=os.getpid(), client_port=bound)

    def _set_alarm(self, seconds: float) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
        due = time.monotonic() + seconds
        self._alarm = self._events.call_later(seconds + ROUNDING_SECONDS, self._ring, due)

    def _ring(self, due: float) -> None:
        self._status_writer.note_wakeup(time.monotonic() - due)
        self._loop.timers.ring()

    def _on_loop_change(self) -> None:
        """Stop if this member was removed, and update its status."""
        if self._parts.member_changes.removed:
            self._leave()
        self._status_writer.tick(time.monotonic())

    def _campaign(self, until: float, seconds: float) -> None:
        """Campaign as soon as a quorum is connected, and then at every tick until the peers answer.
        A new cluster need not wait for an election timeout."""
        if self._loop.leader or time.monotonic() > until:
            return
        if not self._reaches_quorum():
            self._events.call_later(CONNECTED_CHECK_SECONDS, self._campaign, until, seconds)
            return
        if self._loop.role in (Role.FOLLOWER, Role.PRE_CANDIDATE):  # else votes are on their way
            self._parts.core.campaign()
            self._loop.wake()
        self._events.call_later(seconds, self._campaign, until, seconds)

    def _reaches_quorum(self) -> bool:
        voters, connected = self._parts.conf.voters, self._parts.mesh.connected
        reached = sum(voter == self._parts.member_id or connected(voter) for voter in voters)
        return reached > len(voters) // 2

    def _stop(self, number: signal.Signals) -> None:
        if self._stopping:
            return
        self._stopping = True
        self._signal = number
        self._reporter.report("stopping", signal=number.name)
        if number == signal.SIGTERM:
            self._parts.core.hand_over()
            self._loop.wake()
        self._events.create_task(self._drain(STOP_GRACE_SECONDS))

    def _leave(self) -> None:
        """Stop, because this member was removed from the cluster."""
        if not self._stopping:
            self._stopping = True
            self._events.create_task(self._drain(LEAVE_GRACE_SECONDS))

    async def _drain(self, grace_seconds: float) -> None:
        until = time.monotonic() + STOP_GRACE_SECONDS / 2
        while self._parts.core.status().transferee and time.monotonic() < until:
            await asyncio.sleep(0.002)
        await self._port.close(grace_seconds)
        self._events.stop()

    def _handle_exception(self, events: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        self._reporter.log("exception", message=repr(context.get("message")))
        if not isinstance(error, BaseException):
            return
        if isinstance(error, (*self._fatal.broken, *self._fatal.damaged)):
            end_process(error, self._fatal, self._reporter)
        else:
            traceback.print_exception(error, file=sys.stderr)


def run_guarded(reporter: Reporter, fatal: FatalErrors, turn: Callable[[], None]) -> None:
    """Run a turn of the loop. Any exception ends the process."""
    try:
        turn()
    except BaseException as error:
        end_process(error, fatal, reporter)


def end_process(error: BaseException, fatal: FatalErrors, reporter: Reporter) -> None:
    """Report the reason and exit with the code that belongs to it."""
    traceback.print_exception(error, file=sys.stderr)
    if isinstance(error, fatal.unreadable):
        reporter.report(
            "storage_failed", reason=f"failed to read from disk: {describe_failure(error)}"
        )
        code = EXIT_STORAGE
    elif isinstance(error, fatal.damaged):
        reporter.report(
            "quarantined",
            reason=f"data corruption detected while serving: {describe_failure(error)}",
        )
        code = EXIT_QUARANTINE
    else:
        reporter.report("invariant", reason=f"{type(error).__name__}: {error}")
        code = EXIT_INVARIANT
    sys.stderr.flush()
    os._exit(code)


def tune_interpreter() -> None:
    """Tune the interpreter for one loop thread and one writer thread.

    The writer needs the interpreter lock after each sync. By default it could wait 5 ms for a busy
    loop, or the loop for the writer.
    """
    sys.setswitchinterval(SWITCH_SECONDS)
    tune_garbage_collection()


def tune_garbage_collection() -> None:
    """Exclude all present objects from garbage collection, and collect new ones rarely: this
    program creates few reference cycles."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000, 20, 100)
