"""Explains why a node has exited, and suggests the user's next command. Pure.

A node that exits by its own decision reports a message. For a node that a signal ended, the
likely cause is looked up here. `status`, events and a failed `conclave up` show cause and command.
"""

from __future__ import annotations

import signal
from collections.abc import Mapping
from typing import Final, NamedTuple

from conclave.cluster.model.hints import Command, Hint, command, then
from conclave.cluster.process.restart_policy import ExitClass, classify

NODE: Final = "NODE"
"""Stands for the node in the commands of this module. `cause_of` puts its name there."""
START: Final = command("start", NODE)
REPLACE: Final = command("replace", NODE)
UP: Final = command("up")
LOGS: Final = command("logs", NODE)
AFTER_CRASH: Final = Hint(START, "; for the reason: ", LOGS)
RESTART_CLUSTER: Final = then(command("down"), UP)
"""Needed after a limit, a seccomp filter or the installed code has changed: nodes inherit these
from the supervisor."""


class ExitCause(NamedTuple):
    """One kind of exit."""

    cause: str
    """A sentence without a full stop; "" = the node's own message is the cause."""
    hint: Hint
    """The next command while the other nodes run."""
    relaunch: Hint = LOGS
    """The next command if `conclave up` has failed because of it."""
    recurs: bool = False
    """The next start would end in the same way."""


OUT_OF_MEMORY: Final = ExitCause(
    "the kernel's OOM killer killed it (out of memory)",
    then("free memory", START),
    then("free memory", UP),
)
FAILPOINT: Final = ExitCause("a failpoint killed it", then(command("heal", NODE), START))
CRASHED: Final = ExitCause("a native extension crashed; see the log for the location", AFTER_CRASH)
BY_SIGNAL: Final[Mapping[int, ExitCause]] = {
    signal.SIGKILL: ExitCause("another program or user killed it", START, UP),
    signal.SIGBUS: ExitCause(
        "a memory-mapped file was truncated or replaced, or its disk is full or failing",
        then(command("doctor"), START),
        then(command("doctor"), UP),
    ),
    signal.SIGXFSZ: ExitCause(
        "a file reached the file size limit of this shell or service",
        then("raise the limit (ulimit -f unlimited)", RESTART_CLUSTER),
        then("raise the limit (ulimit -f unlimited)", UP),
        recurs=True,
    ),
    signal.SIGXCPU: ExitCause(
        "it exceeded the CPU time limit of this shell or service",
        then("raise the limit (ulimit -t unlimited)", RESTART_CLUSTER),
        then("raise the limit (ulimit -t unlimited)", UP),
        recurs=True,
    ),
    signal.SIGSYS: ExitCause(
        "a seccomp filter of the container or service blocked one of its system calls",
        then("find the blocked call in dmesg and allow it", RESTART_CLUSTER),
        then("find the blocked call in dmesg and allow it", UP),
        recurs=True,
    ),
    signal.SIGILL: ExitCause(
        "a native extension was built for a different CPU; see the log for its name",
        LOGS,
        recurs=True,
    ),
    signal.SIGSEGV: CRASHED,
    signal.SIGABRT: ExitCause(
        "a native extension aborted, often because it ran out of memory or hit a limit (ulimit "
        "-a); see the log for the location",
        AFTER_CRASH,
    ),
    signal.SIGFPE: CRASHED,
}
OTHER_SIGNAL: Final = ExitCause("another program or user sent it this signal", START, UP)
BY_CLASS: Final[Mapping[ExitClass, ExitCause]] = {
    ExitClass.CLEAN: ExitCause("another program or user stopped it", START, UP),
    ExitClass.CONFIG: ExitCause("", LOGS, recurs=True),
    ExitClass.STORAGE: ExitCause(
        "",
        then("free space or repair the disk", START),
        then("free space or repair the disk", UP),
    ),
    ExitClass.QUARANTINE: ExitCause("", REPLACE),
    ExitClass.INVARIANT: ExitCause("", Hint(START, ", and if it fails again, ", REPLACE)),
    ExitClass.HELD: ExitCause("", START),
    ExitClass.CRASH: ExitCause("", AFTER_CRASH),
    ExitClass.UNKNOWN: ExitCause("", START),
}
NOTHING: Final = ExitCause("", Hint(), Hint())


def cause_of(
    status: int,
    node: str,
    *,
    memory_ran_out: bool = False,
    failpoint: bool = False,
    limit: str = "",
    installation: str = "",
) -> ExitCause:
    """Return the likely cause of an unexpected exit, and the next command.

    Args:
        status: exit code, or minus the signal.
        memory_ran_out: the kernel has just killed a process because memory ran out.
        failpoint: the node had a failpoint with the action `panic`.
        limit: the `ulimit` option of the limit that the node's last error points to; "" = none.
        installation: how conclave's installed files have changed since the start; "" = unchanged.
    """
    if limit:  # the error may blame the disk, although that is in order
        remedy = f"raise the limit (ulimit {limit} unlimited)"
        found = ExitCause("", then(remedy, RESTART_CLUSTER), then(remedy, UP), recurs=True)
    elif status == -signal.SIGKILL and memory_ran_out:
        found = OUT_OF_MEMORY
    elif status == -signal.SIGKILL and failpoint:
        found = FAILPOINT
    elif installation and status > 0 and classify(status) is ExitClass.CRASH:
        found = ExitCause(installation, RESTART_CLUSTER, UP, recurs=True)
    elif status < 0:
        found = BY_SIGNAL.get(-status, OTHER_SIGNAL)
    else:
        found = BY_CLASS.get(classify(status), NOTHING)

    def named(each: Command) -> Command:
        return each._replace(arguments=(node,)) if each.arguments == (NODE,) else each

    return found._replace(
        hint=found.hint.replacing(named), relaunch=found.relaunch.replacing(named)
    )
