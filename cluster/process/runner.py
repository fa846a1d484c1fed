"""The runner: a helper process that runs the program of a service, and ends its descendants.

    zygote ──► intermediate child ──► runner ──► program ──► the program's children

Each arrow leads from parent to child. The supervisor sends signals for the program over a pipe, the
*lifeline*. When the lifeline closes, the runner stops the program and all its descendants.

The runner adopts these descendants, so it finds and ends them even after the supervisor was killed.
In that case the zygote, which forks for the supervisor, kills its own children. So the runner must
not be one of them: the intermediate child only waits for it.
"""

from __future__ import annotations

import json
import os
import resource
import select
import signal
import subprocess
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

import msgspec

from conclave import syscalls
from conclave.cluster.process.child_main import CRASHED, Descriptor, leave_parents
from conclave.cluster.process.service_log import LogFile
from conclave.node.faults.service_sockets import processes_below

NO_PROGRAM = 127
GRACE_S = 2.0
"""Time between SIGTERM and SIGKILL if the supervisor has ended."""
POLL_MS = 200
LAST_LOOK_MS = 10
"""The poll interval once the program has ended, while its descendants still run."""


class ServiceOrder(msgspec.Struct, frozen=True):
    """The program that a runner starts."""

    name: str
    command: list[str]
    directory: str
    environment: dict[str, str]
    log_path: str
    open_files: int = 1024
    """The limit of open files in the user's shell. The supervisor's own limit is higher."""


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The main function of the zygote's child.

    Args:
        payload: msgpack of a ServiceOrder.
        lifeline: read end; each byte is the number of a signal for the program.
        report: write end for JSON lines: `spawned` with the pid, `ended` with the status.
    """
    try:
        order = msgspec.msgpack.decode(payload, type=ServiceOrder)
        leave_parents(f"conclave-{order.name}", order.log_path, lifeline, report)
        outlive_zygote(lambda: run(order, lifeline.fileno(), report.fileno()), lifeline, report)
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
    os._exit(CRASHED)


def outlive_zygote(work: Callable[[], int], *pipes: Descriptor) -> NoReturn:
    """Do the work in a child of this process, which the zygote does not kill at its end. Exits with
    the exit code that `work` returns."""
    worker = os.fork()
    if worker == 0:
        os.setpgid(0, 0)
        os._exit(work())
    for pipe in pipes:
        os.close(pipe.fileno())
    _, status = os.waitpid(worker, 0)
    os._exit(os.waitstatus_to_exitcode(status) & 0xFF)


def run(order: ServiceOrder, lifeline: int, report: int) -> int:
    """Run the program until it ends; returns the exit code of the runner."""
    syscalls.adopt_orphans()
    # An empty input that stays open, because many programs exit at the end of their input.
    stdin, kept_open = os.pipe()

    def prepare() -> None:
        syscalls.die_with_parent()
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(order.open_files, hard_limit), hard_limit))

    try:
        program = subprocess.Popen(
            order.command,
            cwd=order.directory,
            env=order.environment,
            stdin=stdin,
            process_group=0,
            umask=0o022,
            preexec_fn=prepare,
        )
    except OSError as error:
        where = order.directory if error.filename == order.directory else order.command[0]
        tell(report, "ended", status=NO_PROGRAM, reason=f"cannot run {where}: {error.strerror}")
        return NO_PROGRAM
    os.close(stdin)
    tell(report, "spawned", pid=program.pid)
    orphaned = _forward_signals(program, lifeline, LogFile(order.log_path))
    os.close(kept_open)
    status = program.returncode
    left = bool(descendants())
    end_all(GRACE_S if orphaned else 0.0)
    reason = "it daemonized itself, but must run in the foreground" if left and status == 0 else ""
    tell(report, "ended", status=status, reason=reason)
    return 0


def _forward_signals(program: subprocess.Popen[bytes], lifeline: int, log: LogFile) -> bool:
    """Pass signals on until the program has ended; True = the supervisor ended first.

    SIGTERM ends a shell at once, while the command that it runs still shuts down. So after SIGTERM,
    the program has ended only when all of its processes have.
    """
    poller = select.poll()
    poller.register(lifeline, select.POLLIN | select.POLLHUP)
    ended, look_ms, terminated = syscalls.pidfd_open(program.pid), POLL_MS, False
    poller.register(ended, select.POLLIN)
    while program.poll() is None or (terminated and _outlived(program)):
        ready = [descriptor for descriptor, _ in poller.poll(look_ms)]
        if ended in ready:
            poller.unregister(ended)
            look_ms = LAST_LOOK_MS
        if lifeline in ready:
            numbers = os.read(lifeline, 64)
            if not numbers:
                end_all(GRACE_S)
                program.wait()
                return True
            for number in numbers:
                send_all(number)
            terminated |= signal.SIGTERM in numbers
        log.look()
        reap_orphans(program.pid)
    log.look()
    return False


def _outlived(program: subprocess.Popen[bytes]) -> bool:
    """Whether SIGTERM has ended the program, and not yet all that it has started."""
    return program.returncode == -signal.SIGTERM and bool(descendants())


def reap_orphans(program: int) -> None:
    """Remove processes that have ended, and whose parents have ended before."""
    with suppress(ChildProcessError):
        while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            if ended.si_pid == program:
                return  # `Popen` needs its status
            os.waitpid(ended.si_pid, os.WNOHANG)


def descendants() -> list[int]:
    """All processes below this one."""
    return processes_below(os.getpid())


def send_all(number: int) -> None:
    """Send a signal to all processes below this one."""
    for pid in descendants():
        with suppress(OSError):
            os.kill(pid, number)


def end_all(grace_s: float) -> None:
    """End all processes below this one, with SIGTERM and after `grace_s` with SIGKILL."""
    until = time.monotonic() + grace_s
    if grace_s:
        send_all(signal.SIGTERM)
        send_all(signal.SIGCONT)
    while descendants():
        if time.monotonic() >= until:
            send_all(signal.SIGKILL)
        with suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG) != (0, 0):
                continue
        time.sleep(0.005)


def tell(report: int, event: str, **facts: object) -> None:
    """Write a report for the supervisor."""
    with suppress(OSError):  # the supervisor has ended
        os.write(report, json.dumps({"event": event, **facts}).encode() + b"\n")
