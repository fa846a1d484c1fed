"""Explains why a node has exited, and suggests the user's next command. Pure.

A node that exits by its own decision reports a message. For a node that a signal ended, the
likely cause is looked up here. `status`, events and a failed `conclave up` show cause and command.
"""

from __future__ import annotations

import signal
from collections.abc import Mapping
from typing import Final, NamedTuple

from conclave.cluster.host.installation import HINT
from conclave.cluster.process.restart_policy import ExitClass, classify

START: Final = "conclave start {node}"
REPLACE: Final = "conclave replace {node}"
UP: Final = "conclave up"
LOGS: Final = "conclave logs {node}"
AFTER_CRASH: Final = f"{START}; for the reason: {LOGS}"
RESTART_CLUSTER: Final = "conclave down, then conclave up"
"""Needed after a limit or a seccomp filter was changed: nodes inherit both from the supervisor."""


class ExitCause(NamedTuple):
    """One kind of exit. `{node}` in a hint is the name of the node."""

    cause: str
    """A sentence without a full stop; "" = the node's own message is the cause."""
    hint: str
    """The next command while the other nodes run."""
    relaunch: str = LOGS
    """The next command if `conclave up` has failed because of it."""
    recurs: bool = False
    """The next start would end in the same way."""


OUT_OF_MEMORY: Final = ExitCause(
    "the kernel's OOM killer killed it (out of memory)",
    f"free memory, then {START}",
    f"free memory, then {UP}",
)
FAILPOINT: Final = ExitCause("a failpoint killed it", f"conclave heal {{node}}, then {START}")
CRASHED: Final = ExitCause("a native extension crashed; see the log for the location", AFTER_CRASH)
BY_SIGNAL: Final[Mapping[int, ExitCause]] = {
    signal.SIGKILL: ExitCause("another program or user killed it", START, UP),
    signal.SIGBUS: ExitCause(
        "a memory-mapped file was truncated or replaced, or its disk is full or failing",
        f"conclave doctor, then {START}",
        f"conclave doctor, then {UP}",
    ),
    signal.SIGXFSZ: ExitCause(
        "a file reached the file size limit of this shell or service",
        f"raise the limit (ulimit -f unlimited), then {RESTART_CLUSTER}",
        f"raise the limit (ulimit -f unlimited), then {UP}",
        recurs=True,
    ),
    signal.SIGXCPU: ExitCause(
        "it exceeded the CPU time limit of this shell or service",
        f"raise the limit (ulimit -t unlimited), then {RESTART_CLUSTER}",
        f"raise the limit (ulimit -t unlimited), then {UP}",
        recurs=True,
    ),
    signal.SIGSYS: ExitCause(
        "a seccomp filter of the container or service blocked one of its system calls",
        f"find the blocked call in dmesg and allow it, then {RESTART_CLUSTER}",
        f"find the blocked call in dmesg and allow it, then {UP}",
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
        f"free space or repair the disk, then {START}",
        f"free space or repair the disk, then {UP}",
    ),
    ExitClass.QUARANTINE: ExitCause("", REPLACE),
    ExitClass.INVARIANT: ExitCause("", f"{START}, and if it fails again, {REPLACE}"),
    ExitClass.HELD: ExitCause("", START),
    ExitClass.CRASH: ExitCause("", AFTER_CRASH),
    ExitClass.UNKNOWN: ExitCause("", START),
}
NOTHING: Final = ExitCause("", "", "")


LIMITED: Final = "raise the limit (ulimit {option} unlimited), then "
"""For an error that a limit of the shell or service causes. The disk may be in order."""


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
    if limit:
        advice = LIMITED.format(option=limit)
        found = ExitCause("", advice + RESTART_CLUSTER, advice + UP, recurs=True)
    elif status == -signal.SIGKILL and memory_ran_out:
        found = OUT_OF_MEMORY
    elif status == -signal.SIGKILL and failpoint:
        found = FAILPOINT
    elif installation and status > 0 and classify(status) is ExitClass.CRASH:
        found = ExitCause(installation, HINT, UP, recurs=True)
    elif status < 0:
        found = BY_SIGNAL.get(-status, OTHER_SIGNAL)
    else:
        found = BY_CLASS.get(classify(status), NOTHING)
    cause, hint, relaunch = (text.format(node=node) for text in found[:3])
    return ExitCause(cause, hint, relaunch, found.recurs)
