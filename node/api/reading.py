"""Answers a call whose read may be large, such as a range. The read runs in short steps, so that it
does not block the event loop."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from time import thread_time
from typing import TypeVar

from conclave.node.api.call import Call, StreamCall
from conclave.node.api.steps import WAIT_SECONDS, run_in_steps
from conclave.node.machine.moment import Reading

T = TypeVar("T")


def when_scans_may_run(call: Call | StreamCall, scan: Callable[[], None]) -> None:
    """Call `scan` now or after `Member.scans_wait`, unless the call has ended by then."""
    if call.over:
        return
    if call.connection.member.scans_wait:
        again = partial(when_scans_may_run, call, scan)
        call.connection.later(WAIT_SECONDS, partial(call.connection.schedule, again))
    else:
        scan()


def metered(call: Call | StreamCall, step: Callable[[], T]) -> T:
    """Run a step of a read. If the call's method has a meter, report the CPU time to it."""
    meter = call.method.meter
    if meter is None:
        return step()
    began = thread_time()
    result = step()
    meter.worked(call, thread_time() - began)
    return result


def answer_in_steps(call: Call, reading: Reading) -> None:
    """Run the read in steps, then end the call with its outcome. A small read takes one step."""
    run_in_steps(
        call.connection,
        call.connection.member.now,
        lambda: not call.awaited,
        lambda _: metered(call, reading.step),
        lambda: call.done(reading.outcome()),
        urgent=True,
        before_pause=reading.keep,
    )
