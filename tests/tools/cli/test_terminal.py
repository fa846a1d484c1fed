"""Behaviour on a terminal: colours, questions, and a status that is redrawn in place."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import DEADLINE_S, first_lines
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document
from tests.support.terminal import Terminal


@pytest.fixture
def running(home: Path) -> Iterator[ManagementServer]:
    """A running cluster."""
    with ManagementServer(home / "kept", status_document()) as server:
        yield server


def test_status_is_coloured_on_a_terminal(running: ManagementServer) -> None:
    terminal = Terminal("status")

    seen = terminal.read_until("n3")

    assert "\x1b[32;1mREADY\x1b[0m" in seen
    assert terminal.close() == Exit.DONE


def test_watch_repeats_in_place_until_interrupted(running: ManagementServer) -> None:
    terminal = Terminal("status", "-w", "1ms")
    terminal.read_until("READY")
    running.status["state"] = "DEGRADED"

    seen = terminal.read_until("NOT SERVING")
    terminal.process.send_signal(signal.SIGINT)

    assert seen.count("\x1b[H") >= 2
    assert terminal.close() == Exit.INTERRUPTED


def test_watch_off_a_terminal_is_one_document_per_line(running: ManagementServer) -> None:
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "conclave.tools.cli", "status", "-w", "1ms", "--json"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )

    lines = first_lines(process, 3)
    process.send_signal(signal.SIGTERM)
    process.communicate(timeout=DEADLINE_S)

    assert all(line.startswith('{"schema": "conclave/status.v1"') for line in lines)
    assert process.returncode == Exit.TERMINATED


@pytest.mark.parametrize(
    ("answer", "code", "kept"), [("n", Exit.FAILED, True), ("y", Exit.DONE, False)]
)
def test_rm_asks_on_a_terminal(home: Path, answer: str, code: Exit, kept: bool) -> None:
    directory = home / "data" / "conclave" / "default"
    with ManagementServer(directory, status_document()):
        pass
    terminal = Terminal("rm")

    terminal.read_until("Delete all data of default")
    terminal.answer(answer)

    assert terminal.close() == code
    assert directory.exists() is kept
