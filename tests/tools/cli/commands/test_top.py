"""`conclave top` on a terminal without control sequences."""

from __future__ import annotations

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.terminal import CONCLAVE, Terminal


@pytest.mark.parametrize("name", ["dumb", ""])
def test_top_sends_no_control_sequences_to_a_terminal_without_them(name: str) -> None:
    terminal = Terminal("top", command=("env", f"TERM={name}", *CONCLAVE))

    seen = terminal.read_until("set TERM")

    assert "\x1b[" not in seen
    assert terminal.close() == Exit.USAGE
