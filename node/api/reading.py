"""Answers a call whose read may be large, such as a range. The read runs in short steps, so that it
does not block the event loop."""

from __future__ import annotations

from conclave.node.api.call import Call
from conclave.node.api.steps import run_in_steps
from conclave.node.machine.moment import Reading


def answer_in_steps(call: Call, reading: Reading) -> None:
    """Run the read in steps, then end the call with its outcome. A small read takes one step."""
    run_in_steps(
        call.connection,
        call.connection.member.now,
        lambda: not call.awaited,
        lambda _: reading.step(),
        lambda: call.done(reading.outcome()),
        urgent=True,
        before_pause=reading.keep,
    )
