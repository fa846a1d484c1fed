"""Runs the command of `conclave run` as if the shell had started it: with the terminal, its signals
and job control.

A terminal sends Ctrl-C only to its foreground process group, and stops other programs that read
from it. Programs such as `timeout` leave their group unless they lead it. So the command CMD gets
the process group that it would have without `conclave run`:

- Typed alone in an interactive shell, CMD leads a new foreground group.
- In a script, in a pipeline or beside a drill, CMD stays in the group of `conclave run`.

Source: "Job Control" in the manual of the GNU C library.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from threading import Event, Thread, get_ident
from typing import Any

from conclave.tools.cli.framework.exit import Exit, Failure

TERMINAL = 0
"""The file descriptor for calls on the terminal: stdin."""
FORWARDED = frozenset({signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT})
AWAITED = FORWARDED | {signal.SIGCHLD}
WANTS_TERMINAL = frozenset({signal.SIGTTIN, signal.SIGTTOU})
BLOCKED = AWAITED | {signal.SIGTTOU, signal.SIGCONT}
"""SIGTTOU would stop a process that takes its terminal back."""
CHANGED = frozenset({signal.SIGINT, signal.SIGPIPE, signal.SIGXFSZ})
"""Signals that are reset to their defaults for the command. Python ignores SIGPIPE and SIGXFSZ. A
shell ignores SIGINT for the background jobs of a script."""
SI_USER = 0
"""`si_code` up to this value: a process sent the signal. Above: the kernel did, as for Ctrl-C."""
WAKE_S = 0.2
"""The longest delay of a signal that another thread has received."""


def run_together(
    commands: Sequence[Sequence[str]],
    environment: Mapping[str, str],
    on_alone: Callable[[], None],
    own_variables: Mapping[str, str] | None = None,
    on_start: Callable[[int], None] = lambda _: None,
    on_exit: Callable[[int, bool], None] = lambda *_: None,
) -> list[int]:
    """Run commands at the same time; return their exit codes, or 128 + the signal that ended them.

    The first command writes to stdout, the others to stderr. The commands decide how to react to
    signals.

    Args:
        on_alone: called when only the first command still runs.
        own_variables: only for the first command.
        on_start: gets the process ID of the first command.
        on_exit: gets its exit code, and whether this process has received a signal before.

    Raises:
        Failure: a command cannot be executed.
    """
    leads = len(commands) == 1 and is_job()
    running: dict[int, int] = {}
    codes, is_signalled = [0] * len(commands), False
    with queued_signals() as before:
        for number, command in enumerate(commands):
            own = own_variables if own_variables and number == 0 else {}
            pid = spawn(command, {**environment, **own}, before, aside=number > 0, leads=leads)
            running[pid] = number
            if leads:
                pass_terminal(os.getpgrp(), pid)
        on_start(next(iter(running)))
        while running:
            received = signal.sigwaitinfo(AWAITED)
            if received.si_signo != signal.SIGCHLD:
                is_signalled = True
                for pid in running:
                    forward(received, pid)
                continue
            for pid, status in changed_children():
                if pid not in running:
                    continue
                if os.WIFSTOPPED(status):
                    stop_with(pid, os.WSTOPSIG(status))
                    continue
                code = os.waitstatus_to_exitcode(status)
                number = running.pop(pid)
                codes[number] = code if code >= 0 else 128 - code
                if number == 0:
                    on_exit(codes[0], is_signalled or bool(FORWARDED & signal.sigpending()))
                if leads:
                    pass_terminal(pid, os.getpgrp())
                if list(running.values()) == [0]:
                    on_alone()
    return codes


@contextmanager
def queued_signals() -> Iterator[Collection[signal.Signals | int]]:
    """Keep signals pending for `sigwaitinfo`, and yield the earlier signal mask.

    A mask applies to one thread, so another thread, such as a progress bar's, may receive a signal.
    Python runs the handler when the main thread wakes, and the handler raises the signal again.
    """
    waiter, done = get_ident(), Event()

    def wake() -> None:
        # Python's `sigtimedwait` returns garbage if the process is stopped beyond the timeout.
        while not done.wait(WAKE_S):
            signal.pthread_kill(waiter, signal.SIGCHLD)

    with ExitStack() as exits:
        before = signal.pthread_sigmask(signal.SIG_BLOCK, BLOCKED)
        exits.callback(signal.pthread_sigmask, signal.SIG_SETMASK, before)
        for number in FORWARDED:
            if signal.getsignal(number) is not signal.SIG_IGN:  # commands inherit that of `nohup`
                handler = signal.signal(number, lambda arrived, _: signal.raise_signal(arrived))
                exits.callback(signal.signal, number, handler)
        exits.callback(done.set)
        Thread(target=wake, daemon=True).start()
        yield before


def is_job() -> bool:
    """Whether an interactive shell has started this process alone, in the foreground.

    In a pipeline, stdout is no terminal, and the other programs must stay in the foreground.
    """
    alone = os.getpgrp() == os.getpid() and os.isatty(TERMINAL) and os.isatty(1)
    return alone and foreground() == os.getpgrp()


def foreground() -> int | None:
    """The terminal's foreground process group; None = there is no terminal."""
    with suppress(OSError):
        return os.tcgetpgrp(TERMINAL)
    return None


def pass_terminal(source: int, target: int) -> None:
    """Make `target` the foreground process group, if `source` is it."""
    with suppress(OSError):  # the terminal was closed, or the group has ended
        if foreground() == source:
            os.tcsetpgrp(TERMINAL, target)


def changed_children() -> Iterator[tuple[int, int]]:
    """The children that have ended or stopped, with their status.

    The first process of a container also gets the orphans of all others. It has to wait for them,
    or they stay as zombies.
    """
    with suppress(ChildProcessError):
        while (changed := os.waitpid(-1, os.WNOHANG | os.WUNTRACED))[0]:
            yield changed


def stop_with(pid: int, number: int) -> None:
    """React to a stopped command as a shell does that has started it.

    Ctrl-Z stops the command's process group. If that is not ours, this process stops too, until the
    user enters `fg` or `bg`. A command that wants to use the terminal gets it, if we have it.
    """
    ours, group, holder = os.getpgrp(), os.getpgid(pid), foreground()
    if group == ours:
        return
    if number in WANTS_TERMINAL:
        if holder not in (ours, group) and not stop():
            return
    elif holder == group:
        pass_terminal(group, ours)
        stop()
    else:  # another process has stopped it, and will resume it
        return
    pass_terminal(ours, group)
    os.killpg(group, signal.SIGCONT)


def stop() -> bool:
    """Stop this process until another one resumes it.

    Returns False if the kernel refuses, because no shell could resume it.
    """
    signal.raise_signal(signal.SIGTSTP)
    return signal.sigtimedwait({signal.SIGCONT}, 0) is not None


def forward(received: signal.struct_siginfo, pid: int) -> None:
    """Send a signal to a command, unless the command has received it too.

    Signals of a terminal's keys reach the whole process group. SIGHUP of a closed terminal reaches
    only the session leader, which is this process in `ssh -t HOST conclave run`.
    """
    number, group = received.si_signo, os.getpgid(pid)
    from_terminal = received.si_code > SI_USER
    is_raised_again = received.si_pid == os.getpid()  # its sender is unknown
    for_leader = number == signal.SIGHUP and os.getsid(0) == os.getpid()
    if group == pid and (from_terminal or is_raised_again):
        os.killpg(group, number)
    elif not from_terminal or group != os.getpgrp() or for_leader:
        os.kill(pid, number)


def spawn(
    command: Sequence[str],
    environment: Mapping[str, str],
    mask: Collection[signal.Signals | int],
    *,
    aside: bool,
    leads: bool,
) -> int:
    """Start a command with the signal mask of our caller; return its process id.

    Args:
        aside: redirect its stdout to stderr.
        leads: make it the leader of a new process group.
    """
    group: dict[str, Any] = {"setpgroup": 0} if leads else {}
    try:
        return os.posix_spawnp(
            command[0],
            list(command),
            environment,
            file_actions=[(os.POSIX_SPAWN_DUP2, 2, 1)] if aside else [],
            setsigmask=mask,
            setsigdef=CHANGED,
            **group,
        )
    except OSError as error:
        raise Failure(f"{command[0]}: {error.strerror}", code=Exit.NO_PROGRAM) from error
