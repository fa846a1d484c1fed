"""`conclave top` where it cannot draw."""

from __future__ import annotations

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.command import RunConclave
from tests.support.terminal import CONCLAVE, Terminal


@pytest.mark.parametrize("name", ["dumb", ""])
def test_top_sends_no_control_sequences_to_a_terminal_without_them(name: str) -> None:
    terminal = Terminal("top", command=("env", f"TERM={name}", *CONCLAVE))

    seen = terminal.read_until("set TERM")

    assert "\x1b[" not in seen
    assert terminal.close() == Exit.USAGE


def test_top_names_json_as_the_mistake(run: RunConclave) -> None:
    result = run("top", "--json")

    assert result.exit_code == Exit.USAGE
    assert "has no JSON output" in result.stderr
