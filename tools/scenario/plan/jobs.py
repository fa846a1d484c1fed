"""Parses `jobs`, the number of runs that a search performs in parallel: a number, or `auto`."""

from __future__ import annotations

from typing import Final

AUTO: Final = "auto"
JOBS_MAX: Final = 64


def read_jobs(text: str) -> str:
    """Return a valid value of `jobs`.

    Raises:
        ValueError: it is neither `auto` nor a possible number.
    """
    if text != AUTO and text not in map(str, range(1, JOBS_MAX + 1)):
        raise ValueError(f"jobs must be {AUTO} or a number from 1 to {JOBS_MAX}, got {text!r}")
    return str(text)
