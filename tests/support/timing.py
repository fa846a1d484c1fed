"""The one failure that a busy machine may excuse: something took too long."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.tools.cli.framework.exit import Exit


class TooSlow(AssertionError):
    """A test with the mark `timing` is repeated after this failure."""


def assert_within(took: float, limit: float, what: str) -> None:
    """Judge a duration. Call it last, so that a broken promise fails first."""
    if took > limit:
        raise TooSlow(f"{what}: {took:g} is above {limit:g}")


def assert_passed(exit_code: int, reasons: Sequence[str]) -> None:
    """Expect that a drill passed. It may be void instead if it was slow on a busy machine."""
    if exit_code == Exit.VOID:
        assert reasons[0].startswith("the machine was too busy"), reasons
    else:
        assert exit_code == Exit.DONE, reasons
