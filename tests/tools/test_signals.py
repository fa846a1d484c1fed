"""SIGTERM ends a program wherever it is."""

import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, signal, uvloop
from conclave.tools.signals import take_signals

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
