"""Tables fit the terminal."""

from __future__ import annotations

import pytest

from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.status_view import status_lines
from conclave.tools.terminal.view.table import columns, width
from conclave.tools.terminal.view.titled_table import titled_table
from tests.support.status_document import status_document

TITLES = ("NODE", "PID", "HEARTBEAT AGE", "FAULTS")
ROWS = [["n1", "24018", "4 ms", "delay 80ms, loss 5%, disk full"]]


def test_pipe_gets_one_line_per_row() -> None:
    assert titled_table(TITLES, ROWS, PLAIN, ["PID"]) == columns([TITLES, *ROWS])


def test_narrow_terminal_stacks_titles_hides_columns_and_wraps_cells() -> None:
    assert titled_table(TITLES, ROWS, Paint(on=False, width=38), ["PID"]) == [
        "NODE  HEARTBEAT  FAULTS",
        "      AGE",
        "n1    4 ms       delay 80ms, loss 5%,",
        "                 disk full",
        "hidden: PID (`| cat` shows all)",
    ]


def test_wrapping_loses_no_character() -> None:
    text = "/very/long/" + "日本語" * 20 + "x" * 50

    lines = columns([["a", text]], 30)

    assert max(map(width, lines)) <= 30
    assert "".join(line[3:] for line in lines) == text


@pytest.mark.parametrize("limit", [80, 100, 120])
@pytest.mark.parametrize("wide", [False, True])
def test_status_fits_with_its_important_columns(limit: int, wide: bool) -> None:
    status = status_document()
    status["nodes"][0]["faults"] = ["n1:n2 n1:n3 delay 80ms jitter 20ms loss 5%"] * 3

    lines = status_lines(status, Paint(on=True, width=limit), wide=wide)

    assert max(map(width, lines)) <= limit
    titles = next(line for line in lines if "NODE" in line)
    assert all(title in titles for title in ("ROLE", "STATE", "HEALTH", "RTT", "FAULTS"))
