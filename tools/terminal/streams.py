"""Replaces standard streams that the caller has closed (`conclave status >&-`).

Otherwise, the next file or socket that is opened would get the number of the closed stream, and
receive what is written to it.
"""

from __future__ import annotations

import os
import sys
from io import TextIOWrapper

STREAMS = ("stdin", "stdout", "stderr")


def complete() -> None:
    """Connect closed standard streams to /dev/null. Call this before anything opens a file."""
    for number, name in enumerate(STREAMS):
        try:
            os.fstat(number)
        except OSError:
            # open() returns the lowest free number, which is this one.
            os.set_inheritable(os.open(os.devnull, os.O_RDWR), True)
        if getattr(sys, name) is None:
            setattr(sys, name, os.fdopen(number, "r" if number == 0 else "w", closefd=False))
    if isinstance(sys.stdout, TextIOWrapper):  # a character that the terminal lacks is no error
        sys.stdout.reconfigure(errors="replace")
