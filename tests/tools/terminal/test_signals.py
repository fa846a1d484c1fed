"""SIGTERM ends a program wherever it is."""

import signal
import subprocess
import sys

import pytest

from conclave.tools.terminal.signals import held_signals

PROGRAM = """
import asyncio, signal, uvloop
from conclave.tools.terminal.signals import take_signals

async def work():
    asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGTERM)
    await asyncio.sleep(0.1)

take_signals()
{library}.run(work())
"""


@pytest.mark.parametrize("library", ["asyncio", "uvloop"])
def test_sigterm_in_a_callback_of_an_event_loop_ends_the_program(library):
    program = PROGRAM.format(library=library)

    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)

    assert (ran.returncode, ran.stderr) == (143, "")


def test_held_signal_interrupts_only_after_the_block():
    done = []

    def work():
        with held_signals():
            signal.raise_signal(signal.SIGINT)
            done.append("block")
        done.append("more")

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            work()
    finally:
        signal.signal(signal.SIGINT, before)

    assert done == ["block"]
