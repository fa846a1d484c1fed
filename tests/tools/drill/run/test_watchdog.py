"""The limits of a drill end it early."""

from __future__ import annotations

from threading import Event

import pytest

from conclave.tools.drill.run.watchdog import Watchdog
from conclave.tools.scenario.errors import StepFailed
from conclave.tools.scenario.plan.drill import Abort

DEADLINE_S = 60


def ended(limits: Abort, *, unavailable_ms: float = 0.0, **environment: str) -> str:
    """Wait until a drill is ended; returns why."""
    over = Event()
    watchdog = Watchdog(limits, lambda: unavailable_ms, lambda: environment, over.set)
    with watchdog:
        assert over.wait(DEADLINE_S)
    return watchdog.reason


def test_long_outage_ends_a_drill() -> None:
    reason = ended(Abort(unavailable_ms=1_000), unavailable_ms=12_000)

    assert reason == "clients could not write for 12s"


def test_command_ends_a_drill_when_it_fails(tmp_path) -> None:
    command = f"mkdir {tmp_path}/seen && exit; echo error rate is 3 %; exit 1"

    reason = ended(Abort(command=(command,), every_ms=1_000), PATH="/usr/bin:/bin")

    assert "error rate is 3 %" in reason


def test_drill_does_not_begin_if_its_command_fails_already() -> None:
    with pytest.raises(StepFailed, match="no step was executed: exit 3: exit code 3"):
        ended(Abort(command=("exit 3",)), PATH="/usr/bin:/bin")


def test_drill_within_its_limits_goes_on() -> None:
    asked, over = Event(), Event()

    def unavailable_ms() -> float:
        asked.set()
        return 999.0

    with Watchdog(Abort(unavailable_ms=1_000), unavailable_ms, dict, over.set) as watchdog:
        assert asked.wait(DEADLINE_S)

    assert (watchdog.reason, over.is_set()) == ("", False)


def test_long_outage_ends_a_drill_while_its_command_runs(tmp_path) -> None:
    hangs = tmp_path / "hangs"
    command = f"mkdir {tmp_path}/seen && exit; touch {hangs}; sleep 60"
    limits, over = Abort(unavailable_ms=1_000, command=(command,), every_ms=2_000), Event()

    with Watchdog(
        limits, lambda: 12_000 * hangs.exists(), lambda: {"PATH": "/usr/bin:/bin"}, over.set
    ) as watchdog:
        assert over.wait(DEADLINE_S)

    assert watchdog.reason == "clients could not write for 12s"
