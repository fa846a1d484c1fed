"""`conclave-etcd`, which also appends the CPU time of each long pass of its event loop to a file.
CPU time hardly depends on other load on the machine."""

from __future__ import annotations

import os
import runpy
import signal
import time
import traceback
from pathlib import Path
from types import FrameType

import uvloop

PASSES = "passes"
"""The file in the working directory, with seconds on each line."""
NOTED_S = 0.01
PASS_SECONDS_MAX = 0.15
STACKS = "stacks"
"""A file with one line for each `SAMPLE_S` of a long pass: the innermost functions."""
WANTS_STACKS = "TIMED_MEMBER_STACKS"
"""The environment variable that turns that file on."""
SAMPLE_S = 0.08


def is_too_long(seconds: float) -> bool:
    """Whether a pass has exceeded the limit, which is higher on a machine or a Python that is very
    slow at the moment."""
    if seconds < PASS_SECONDS_MAX:
        return False
    began = time.thread_time()
    sum(len(str(number)) for number in range(100_000))
    return seconds >= 7 * (time.thread_time() - began)


def note_stack(_: int, frame: FrameType | None) -> None:
    calls = reversed(traceback.extract_stack(frame, limit=10))
    with Path(STACKS).open("a") as file:
        print("   ", " < ".join(f"{Path(c.filename).stem}.{c.name}" for c in calls), file=file)


def timed_loop() -> uvloop.Loop:
    loop = uvloop.Loop()
    wants_stacks = WANTS_STACKS in os.environ
    if wants_stacks:
        signal.signal(signal.SIGPROF, note_stack)

    def look(before: float) -> None:
        now = time.thread_time()
        if now - before > NOTED_S:
            with Path(PASSES).open("a") as file:
                print(now - before, file=file)
        if wants_stacks:
            signal.setitimer(signal.ITIMER_PROF, SAMPLE_S, SAMPLE_S)
        loop.call_later(0.001, look, now)

    loop.call_soon(look, 0.0)
    return loop


if __name__ == "__main__":
    uvloop.new_event_loop = timed_loop
    runpy.run_module("conclave.tools.etcd", run_name="__main__")
