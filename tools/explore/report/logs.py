"""Separates what a failure has shown from the program's log, so no line appears twice. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from conclave.cluster.host.log_errors import error_excerpt

LOG_LINES: Final = 4


def detail_and_errors(detail: Sequence[str], log: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the detail without the log, and the errors of the log."""
    # The detail has the log of a program that has exited or hangs, so its last lines matter too.
    return without_log(detail, log), error_excerpt(log, LOG_LINES if has_log(detail, log) else 0)


def without_log(detail: Sequence[str], log: Sequence[str]) -> list[str]:
    """Return the lines of a detail, without its copy of the log."""
    lines = "\n".join(detail).splitlines()
    return [each for each in lines if each not in log] if has_log(detail, log) else lines


def has_log(detail: Sequence[str], log: Sequence[str]) -> bool:
    """Whether a detail has a copy of the log. The log may have grown since, and the output of a
    step may share a few lines with it."""
    lines = set("\n".join(detail).splitlines())
    shared = [each in lines for each in log if each.strip()]
    return any(shared[-1:]) or 2 * sum(shared) > len(shared)
