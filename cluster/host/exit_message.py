"""Keeps a supervisor's exit message for the next command.

    $XDG_RUNTIME_DIR/conclave/NAME.ended

The file is beside the runtime directory, which is deleted with its supervisor. The supervisor's log
may be deleted too.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

TEXT_BYTES_MAX = 4096


def leave(runtime: Path, reason: str) -> None:
    """Write the exit message of the supervisor with this runtime directory, if possible."""
    with suppress(OSError):
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC
        with open(os.open(_path_of(runtime), flags, 0o600), "w", encoding="utf-8") as file:
            file.write(reason[:TEXT_BYTES_MAX])


def read(runtime: Path) -> str:
    """The exit message; "" = none."""
    try:
        descriptor = os.open(_path_of(runtime), os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
        with open(descriptor, encoding="utf-8", errors="replace") as file:
            return file.read(TEXT_BYTES_MAX).strip()
    except OSError:
        return ""


def take(runtime: Path) -> str:
    """Read and delete the exit message, when the next supervisor starts."""
    reason = read(runtime)
    with suppress(OSError):
        _path_of(runtime).unlink()
    return reason


def _path_of(runtime: Path) -> Path:
    return runtime.with_name(f"{runtime.name}.ended")
