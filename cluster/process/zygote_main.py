"""The main function of the zygote: loads the nodes' modules once, then forks a child per request.

No thread, ZeroMQ context or LevelDB handle may exist before a fork. Garbage collection is off while
modules load, because it would find nothing. Then the heap is frozen, so that a node's first
collection does not copy every shared page.

When the supervisor ends (end of the forkserver's keep-alive pipe), the zygote ends and kills its
children. Each node also has a *lifeline*, a pipe that closes when the supervisor ends. A node then
stops by itself, but a suspended one cannot.

    python -m conclave.cluster.process.zygote_main LISTENER ALIVE MODULE…

starts a replacement for a zygote that has ended.
"""

from __future__ import annotations

import gc
import os
import pickle
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from types import TracebackType
from typing import NoReturn

from conclave.node.kernel import name_process

SWITCH_INTERVAL_S = 0.0005
"""Every node inherits this. A computing thread must not block the event loop for 5 ms."""
LOAD_S = 120
"""The kernel ends a zygote that has not loaded by then. With too little memory, Python can try for
ever, also after the supervisor has ended."""
OPEN_FILES_MAX = 1 << 16
"""Descriptors that are closed if the system does not tell which ones are open."""


def avoid_dill() -> None:
    """Make `multiprocess` use the standard pickle; call this before importing it.

    Only names, bytes and pipes are sent. `dill` would add 45 ms to each start and more than a MiB
    to each node.
    """
    sys.modules["dill"] = None  # type: ignore[assignment]


def run_zygote(listener: int, alive: int, modules: Sequence[str]) -> NoReturn:
    """Load modules, then serve the forkserver's requests until the supervisor ends.

    Args:
        listener: descriptor of a listening unix socket.
        alive: read end of a pipe that closes when the supervisor ends. Since Python 3.14, the
            forkserver authenticates requests with a key, which the supervisor writes to this pipe.
    """
    from multiprocess import forkserver

    code = 1
    try:
        close_all_but({0, 1, 2, listener, alive})
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})  # see `cluster.__main__`
        name_process("conclave-zygote")
        sys.setswitchinterval(SWITCH_INTERVAL_S)
        gc.disable()
        signal.alarm(LOAD_S)
        for module in modules:
            import_module(module)
        signal.alarm(0)
        gc.freeze()
        gc.enable()
        sys.excepthook = _print_unless_incomplete
        keyed = hasattr(forkserver, "_AUTHKEY_LEN")
        forkserver.main(listener, alive, [], **({"authkey_r": os.dup(alive)} if keyed else {}))
    except SystemExit:
        code = 0
    except BaseException as error:
        sys.excepthook(type(error), error, error.__traceback__)
    finally:
        # Do not return into the code that this process was forked from.
        _kill_children()
        os._exit(code)


def close_all_but(keep: set[int]) -> None:
    """Close all other descriptors of this process."""
    highest = OPEN_FILES_MAX
    with suppress(OSError):
        highest = max(map(int, os.listdir("/proc/self/fd")))
    lo = 0
    for descriptor in [*sorted(keep), highest + 1]:
        # Skip empty ranges: os.closerange(0, 0) closes everything (Python 3.11 passes the kernel an
        # inclusive end of -1).
        if lo < descriptor:
            os.closerange(lo, descriptor)
        lo = descriptor + 1


def _print_unless_incomplete(
    kind: type[BaseException], error: BaseException, trace: TracebackType | None
) -> None:
    """A killed supervisor may leave an incomplete request. The traceback of the zygote or the new
    child would look like the cause of the supervisor's end."""
    if not isinstance(error, EOFError | pickle.UnpicklingError):
        sys.__excepthook__(kind, error, trace)


def _kill_children() -> None:
    with suppress(OSError):
        for pid in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)


if __name__ == "__main__":
    avoid_dill()
    run_zygote(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])
