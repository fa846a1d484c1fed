"""The progress bar is drawn on a terminal only, and removed when the work ends."""

from __future__ import annotations

import re
import sys

import pytest

from tests.support.terminal import Terminal

PROGRAM = """
import sys
from conclave.tools.terminal.progress_bar import ProgressBar
with ProgressBar("working", shown=sys.stderr.isatty()) as gauge:
    gauge.move(3, 4, "nearly")
    sys.stderr.write("a line\\n")
    with gauge.lifted():
        print("x" * 200)
print("done")
"""
REPORTED_WORK = """
import sys
from conclave.progress import report
from conclave.tools.terminal.progress_bar import WorkBar
with WorkBar("working", shown=True):
    report("reading", 5, 20)
    sys.stdin.readline()
    report("copying", 1, 2)
    assert sys.stdout is sys.__stdout__
print("done")
"""
LONG_WORK = """
import time
from conclave.tools.terminal.progress_bar import ProgressBar
with ProgressBar("working", shown=True, most_s=599) as gauge:
    for done in (1, 2):
        time.sleep(0.05)
        gauge.move(done, 99_999, "x" * 200)
print("done")
"""


def test_bar_draws_nothing_without_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    exec(PROGRAM, {})

    written = capsys.readouterr()
    assert written.err == "a line\n"
    assert written.out == f"{'x' * 200}\ndone\n"


def test_bar_moves_on_a_terminal_and_leaves_whole_lines() -> None:
    terminal = Terminal(command=[sys.executable, "-c", PROGRAM])

    seen = terminal.read_until("done")

    assert "nearly" in seen
    assert "3/4" in seen
    assert "x" * 200 in seen
    assert terminal.close() == 0


def test_long_text_leaves_room_for_the_time_left() -> None:
    terminal = Terminal(command=[sys.executable, "-c", LONG_WORK])

    seen = terminal.read_until("done")

    assert re.search(r"2/99999 .*0:0\d:\d\d left", seen)
    assert terminal.close() == 0


def test_bar_shows_reports_and_leaves_stdout_alone() -> None:
    terminal = Terminal(command=[sys.executable, "-c", REPORTED_WORK])

    terminal.read_until("25%")
    terminal.answer("\n")

    assert re.search("copying .*50%", terminal.read_until("done"))
    assert terminal.close() == 0
