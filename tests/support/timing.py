"""The only result of a drill that a busy machine may excuse: it was too slow."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.tools.cli.framework.exit import Exit


def assert_passed(exit_code: int, reasons: Sequence[str]) -> None:
    """Expect that a drill passed. On a busy machine, a slow one may be inconclusive instead."""
    if exit_code == Exit.VOID:
        assert reasons[0].startswith("the machine was too busy"), reasons
    else:
        assert exit_code == Exit.DONE, reasons
