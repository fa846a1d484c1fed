"""The FILE of `conclave snapshot status` and `restore`: a path, or stdin."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import IO

from conclave.tools.cli.framework.exit import Exit, Failure


def input_of(file: str) -> Path | IO[bytes]:
    """A path, or stdin for `-`.

    Raises:
        Failure: stdin is a terminal.
    """
    if file != "-" or (Path(file).is_file() and _stdin_is_empty()):  # `save -` can create ./-
        return Path(file)
    if sys.stdin.isatty():
        raise Failure(
            "cannot read a snapshot from a terminal",
            code=Exit.USAGE,
            hint="name a file, or pipe the snapshot into the command",
        )
    return sys.stdin.buffer


def _stdin_is_empty() -> bool:
    return sys.stdin.isatty() or not sys.stdin.buffer.peek(1)  # type: ignore[union-attr]
