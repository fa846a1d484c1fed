"""One child process, as the supervisor sees it: signals, reports and exit status.

The zygote (`cluster.process.zygote`) forks the child with two pipes. The child writes *reports*,
JSON lines, to one. The other is its *lifeline*: the child ends when the supervisor closes it.

Signals go through a pidfd, so they never reach another process with a reused pid. The pidfd also
shows the exit within a millisecond. The exit status comes from the zygote, or from this process if
the zygote has ended and the child was adopted.
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from typing import Any

from conclave import syscalls
from conclave.cluster.host.places import parse_json
from conclave.cluster.process.restart_policy import UNKNOWN_STATUS
from conclave.cluster.process.zygote import ForkedChild
from conclave.node.faults.service_sockets import state_of

REPORT_BYTES_MAX = 64 * 1024
"""A longer line is no report and is dropped."""
STATUS_TIMEOUT_S = 1.0
"""Time to wait for the exit status; a suspended zygote does not report it."""


class ChildProcess:
    """One running process, or one that has just ended."""

    def __init__(self, child: ForkedChild, report_bytes_max: int = REPORT_BYTES_MAX) -> None:
        self._report_bytes_max = report_bytes_max
        self._forked = child.forked
        self._lifeline = child.lifeline
        self._report = child.report
        self._rest = b""
        self.pid = child.forked.pid or 0
        os.set_blocking(child.report, False)
        self._pidfd: int | None = None
        # It may have ended already. Then only the status is available.
        with suppress(ProcessLookupError):
            self._pidfd = syscalls.pidfd_open(self.pid)

    def forward(self, number: int) -> bool:
        """Ask a service's runner to send a signal to the program; False = the runner has ended."""
        try:
            return os.write(self._lifeline, bytes([number])) == 1
        except OSError:
            return False

    def notify(self, word: bytes = b"\0") -> None:
        """Make a node read the published faults now, not only with its next message to a peer. A
        worker passes the word to its job."""
        with suppress(OSError):  # it has ended
            os.write(self._lifeline, word)

    def signal(self, number: int) -> bool:
        """Send a signal; False = the process has ended."""
        if self._pidfd is None:
            return False
        try:
            syscalls.pidfd_send_signal(self._pidfd, number)
        except ProcessLookupError:
            return False
        return True

    async def ended(self) -> None:
        """Wait for the exit. The status may be known a moment later."""
        await readable(self._pidfd if self._pidfd is not None else self._forked.sentinel)

    async def status(self) -> int:
        """The exit status after `ended`: exit code, or minus the signal; 255 = unknown."""
        if (status := self._reap()) is not None:
            return status
        with suppress(TimeoutError):
            async with asyncio.timeout(STATUS_TIMEOUT_S):
                await readable(self._forked.sentinel)
        known = self._forked.exitcode
        if known not in (None, UNKNOWN_STATUS):
            return int(known)
        # The zygote has ended too. Its descriptors close a moment before this process adopts its
        # children.
        for _ in range(50):
            if (status := self._reap()) is not None:
                return status
            await asyncio.sleep(0.001)
        return UNKNOWN_STATUS

    async def report_ready(self) -> None:
        """Wait until `read_reports` has something to read."""
        await readable(self._report)

    def read_reports(self) -> list[dict[str, Any]] | None:
        """The reports that have arrived; None at the end. Lines that are no reports are dropped."""
        try:
            content = os.read(self._report, REPORT_BYTES_MAX)
        except BlockingIOError:
            return []
        if not content:
            return None
        *lines, self._rest = (self._rest + content).split(b"\n")
        if len(self._rest) > self._report_bytes_max:
            self._rest = b""
        return [report for line in lines if (report := _parse(line)) is not None]

    def close_lifeline(self) -> None:
        """Ask for the end of a child that still runs."""
        if self._lifeline >= 0:
            os.close(self._lifeline)
            self._lifeline = -1

    def close(self) -> None:
        """Close all descriptors. Idempotent. A child that still runs then stops."""
        self.close_lifeline()
        if self._report >= 0:
            os.close(self._report)
            self._report = -1
        if self._pidfd is not None:
            os.close(self._pidfd)
            self._pidfd = None

    def _reap(self) -> int | None:
        """The exit status of an adopted child; None = not adopted, or still running."""
        if self._pidfd is None:
            return None
        try:
            ended = os.waitid(syscalls.P_PIDFD, self._pidfd, os.WEXITED | os.WNOHANG)
        except OSError:  # not our child, or the kernel cannot wait by pidfd
            return None
        if ended is None:
            return None
        return ended.si_status if ended.si_code == os.CLD_EXITED else -ended.si_status


async def suspended(pid: int) -> None:
    """Wait until a process is suspended. SIGSTOP takes effect shortly after it is sent."""
    for _ in range(100):
        if state_of(pid) in ("T", "t", "Z", "X", ""):
            return
        await asyncio.sleep(0.001)


def _parse(line: bytes) -> dict[str, Any] | None:
    try:
        report = parse_json(line)
    except ValueError:
        return None
    return report if isinstance(report, dict) and isinstance(report.get("event"), str) else None


async def wait_exit(pid: int) -> None:
    """Wait until a process has ended."""
    try:
        descriptor = syscalls.pidfd_open(pid)
    except ProcessLookupError:
        return
    try:
        await readable(descriptor)
    finally:
        os.close(descriptor)


async def readable(descriptor: int) -> None:
    """Wait until a descriptor can be read without blocking, or is at its end."""
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()
    loop.add_reader(descriptor, _resolve, ready)
    try:
        await ready
    finally:
        loop.remove_reader(descriptor)


def _resolve(ready: asyncio.Future[None]) -> None:
    if not ready.done():
        ready.set_result(None)
