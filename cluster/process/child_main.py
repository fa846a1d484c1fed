"""The first code in a child of the zygote: drops what the child inherited, then runs a node.

The zygote is the forkserver from which nodes are forked. A child inherits the write end of its
keep-alive pipe, and would keep the zygote alive after the supervisor has ended. It also inherits
signal handlers and the same random state as its siblings.
"""

from __future__ import annotations

import errno
import json
import os
import random
import signal
import traceback
from contextlib import suppress
from typing import NoReturn, Protocol

import msgspec

from conclave.cluster.process.zygote_main import close_all_but
from conclave.node.config import NodeConfig
from conclave.node.kernel import name_process

CRASHED = 1
STORAGE_FAILED = 70
"""As `store.fatal.EXIT_STORAGE`. That module loads LevelDB."""
OF_THE_DISK = (errno.EROFS, errno.ENOSPC, errno.EDQUOT, errno.EIO)


class Descriptor(Protocol):
    """A pipe end that was passed to a child. It closes when the object is deleted."""

    def fileno(self) -> int:
        """The number of the descriptor."""


def enter(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The child's main function.

    Args:
        payload: msgpack of a NodeConfig.
        lifeline: read end; it reaches its end when the supervisor ends.
        report: write end; the node writes JSON lines.
    """
    try:
        config = msgspec.msgpack.decode(payload, type=NodeConfig)
        leave_parents(f"conclave-{config.spec.name}", config.log_path, lifeline, report)
        # Imported here, where the zygote has already loaded it. The supervisor imports this module
        # for the function's name and must not load a node.
        from conclave.node.__main__ import run

        run(config, lifeline.fileno(), report.fileno())
    except BaseException as error:
        # Written directly: buffers and handlers belong to the forkserver and must not run in a
        # child.
        with suppress(OSError):
            os.write(2, traceback.format_exc().encode(errors="replace"))
        # The log may be what could not be opened.
        refusal = {"event": "refused", "reason": f"{type(error).__name__}: {error}"}
        os.write(report.fileno(), json.dumps(refusal).encode() + b"\n")
        os._exit(exit_code_after(error))
    os._exit(CRASHED)


def exit_code_after(error: BaseException) -> int:
    """A node that cannot open its log has not crashed. It needs its disk repaired, and a start."""
    return STORAGE_FAILED if isinstance(error, OSError) and error.errno in OF_THE_DISK else CRASHED


def leave_parents(name: str, log_path: str, *keep: Descriptor) -> None:
    """Give the child its own name, process group, log file, signal handlers, random state and
    descriptors.

    The process group is its own, so that Ctrl-C in a terminal does not reach the node. The session
    is the supervisor's, so that the kernel resumes a suspended node (SIGHUP, SIGCONT) when all its
    parents have ended.
    """
    os.setpgid(0, 0)
    name_process(name)
    log = os.open(log_path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    os.dup2(log, 1)
    os.dup2(log, 2)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGCHLD, signal.SIGPIPE):
        signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    signal.set_wakeup_fd(-1)
    random.seed()
    close_all_but({0, 1, 2, *(pipe.fileno() for pipe in keep)})
