"""Columns are aligned for any content: colours, wide characters and ragged rows."""

from __future__ import annotations

import re

import pytest

from conclave.tools.terminal.view.colour import Paint
from conclave.tools.terminal.view.table import columns, printable, width


def test_columns_start_at_the_same_place() -> None:
    lines = columns([["NODE", "STATE", "PID"], ["n1", "running", "7"], ["n10", "-", "24112"]])

    assert lines == ["NODE  STATE    PID", "n1    running  7", "n10   -        24112"]


def test_columns_count_painted_and_wide_cells_by_what_is_seen() -> None:
    paint = Paint(on=True)

    lines = columns([[paint("a", "red"), "x"], ["木", "y"], ["bb", "z"]])

    assert [width(line) for line in lines] == [5, 5, 5]


def test_columns_take_ragged_rows() -> None:
    assert columns([["a", "b"], ["ccc"]]) == ["a    b", "ccc"]
    assert columns([]) == []


@pytest.mark.parametrize(
    "line",
    [
        "::error file=a.py,line=1::broken",
        "  ::set-output name=x::1",
        "::stop-commands::x",
        "done ##vso[task.complete result=Failed;]",
        "##[group]x",
        "##teamcity[buildStop comment='x']",
        "\x1b[0Ksection_start:1700000000:x\r\x1b[0K",
    ],
)
def test_line_of_a_log_is_no_command_for_a_ci_system(line: str) -> None:
    shown = printable(line)

    assert not re.search(r"^\s*::\w+.*::|##\w*\[|section_\w+:\d", shown)
    assert len(shown) == len(line.replace("\r", r"\r")) + 1


@pytest.mark.parametrize(
    "text", ["::1", "::ffff:10.0.0.1", "# a ## b", "std::vector::at", "a::b::c"]
)
def test_other_text_is_printed_as_it_is(text: str) -> None:
    assert printable(text) == text


def test_printable_replaces_control_characters() -> None:
    assert printable("a\x1b[2Jb\nc\x7f") == "a�[2Jb\\nc�"
