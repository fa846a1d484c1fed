"""Decides whether a run has tested anything. A run that has not cannot pass. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Final

from conclave.tools.drill.judge.run import Run
from conclave.tools.scenario.plan.step import SHELL_STEPS

NOTHING_TESTED: Final = "nothing was tested: the command exited before the first fault"
NO_FAULT: Final = "nothing was tested: no step injected a fault"
OTHER_TESTS: Final = SHELL_STEPS | {"compact"}
"""Steps that test something without being a fault. A command may inject a fault of its own."""


def untested_reasons(run: Run) -> Iterator[str]:
    """Yield why a run whose steps were completed shows nothing."""
    if why := _nothing_tested(run):
        yield why


def untested_warnings(run: Run) -> Iterator[str]:
    """Yield the parts of a run that have tested less than the drill says."""
    faults, missed = sum(each.harmful for each in run.injections), _faults_after_command(run)
    is_complete = not (run.void or run.aborted or run.exec_failed)
    if missed and not (is_complete and _nothing_tested(run)):
        yield f"the command exited before fault {faults - missed + 1} of {faults}"


def _nothing_tested(run: Run) -> str:
    """Return why a run whose steps were completed shows nothing; "" = it has tested something."""
    faults = [each for each in run.injections if each.harmful]
    # Followers send each other nothing. A cut between them is a test all the same.
    tests = [each for each in faults if each.took_effect]
    if not tests and all(each.between_members for each in faults):
        tests = faults
    if tests:
        exited_ms = inf if run.command_exited_ms is None else run.command_exited_ms
        return NOTHING_TESTED if all(each.at_ms > exited_ms for each in tests) else ""
    if missed := next((each for each in faults if not each.between_members), None):
        return f"no fault had any effect (for example, {missed.label})"
    others = [each for each in run.injections if each.verb in OTHER_TESTS]
    return "" if any(not each.failed for each in others) else run.without_fault


def _faults_after_command(run: Run) -> int:
    """Return how many faults came after the command of `conclave run` had exited."""
    if run.command_exited_ms is None:
        return 0
    return sum(each.harmful and each.at_ms > run.command_exited_ms for each in run.injections)
