"""Recording does not change a run."""

from __future__ import annotations

from pathlib import Path

import msgspec

from conclave.tools.drill.report.replay import Replay
from tests.simulator.equipment import plan_of
from tests.simulator.pool import simulate

SEED = 17


def test_recording_changes_nothing_and_tells_of_elections(tmp_path: Path) -> None:
    plan = plan_of(SEED, 1_000, None)

    bare, recorded = simulate(plan), simulate(plan, record=tmp_path / "run.json")

    assert recorded.hash == bare.hash
    replay = msgspec.json.decode((tmp_path / "run.json").read_bytes(), type=Replay)
    leaders = [step for step in replay.steps if step.state and step.state.role == "leader"]
    assert leaders
    assert leaders[0].state is not None
    assert leaders[0].state.log
    assert any("Vote" in message.text for message in replay.messages)
    assert all(m.arrived is None or m.sent < m.arrived for m in replay.messages if m.sent)
    assert all(m.sent < len(replay.steps) for m in replay.messages)
