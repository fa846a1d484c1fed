"""Ends a process that cannot trust its disk.

Nothing is closed, flushed or retried: each of these could acknowledge, or make durable, part of a
write that failed. The reason goes to a callback of the process, and to a file beside the data
directory, where the operator finds it even if the log is lost.
"""

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from conclave.store.errors import Damaged, InvariantViolated
from conclave.store.leveldb import DAMAGE, describe_failure

OnExit = Callable[[int, str], None]
"""Receives the exit code and the reason just before the process ends."""

EXIT_STORAGE = 70
EXIT_QUARANTINE = 71
EXIT_INVARIANT = 72

FOUND_DAMAGE: tuple[type[Exception], ...] = (Damaged, *DAMAGE)
"""Exceptions of a read that finds damaged bytes."""


def to_stderr(_: int, text: str) -> None:
    """Write the reason to stderr."""
    sys.stderr.write(text + "\n")
    sys.stderr.flush()


def die(fatal_path: Path, on_exit: OnExit, error: BaseException) -> NoReturn:
    """Report the reason and end the process by `os._exit` with the exit code for `error`.

    Runs on the thread that failed, and so does `on_exit`.
    """
    code, what = _classify(error)
    exit_process(
        fatal_path, on_exit, code, f"{what}: {type(error).__name__}: {describe_failure(error)}"
    )


def exit_process(fatal_path: Path, on_exit: OnExit, code: int, text: str) -> NoReturn:
    """Report the reason, write it to `fatal_path`, and end the process by `os._exit`."""
    stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    try:
        on_exit(code, text)
        fatal_path.write_text(f"{stamp} {text}\n")
    except (OSError, ValueError):  # stderr closed or disk full: the exit code must suffice
        pass
    finally:
        os._exit(code)


def _classify(error: BaseException) -> tuple[int, str]:
    """Exit code and description of an error.

    A write can also fail because of damaged data that LevelDB reads: when sweeping looks for
    records, or in a compaction. The next start would find the same damage.
    """
    if isinstance(error, InvariantViolated):
        return EXIT_INVARIANT, "store invariant violated"
    if isinstance(error, FOUND_DAMAGE):
        return EXIT_QUARANTINE, "data corruption detected while writing"
    return EXIT_STORAGE, "failed to write to disk"
