"""`conclave-etcd`, which also appends the CPU time of each long pass of its event loop to a file.
CPU time hardly depends on other load on the machine."""

from __future__ import annotations

import runpy
import time
from pathlib import Path

import uvloop

PASSES = "passes"
"""The file in the working directory, with seconds on each line."""
NOTED_S = 0.01


def timed_loop() -> uvloop.Loop:
    loop = uvloop.Loop()

    def look(before: float) -> None:
        now = time.thread_time()
        if now - before > NOTED_S:
            with Path(PASSES).open("a") as file:
                print(now - before, file=file)
        loop.call_later(0.001, look, now)

    loop.call_soon(look, 0.0)
    return loop


if __name__ == "__main__":
    uvloop.new_event_loop = timed_loop
    runpy.run_module("conclave.tools.etcd", run_name="__main__")
