"""What a failed test shows of its cluster."""

from __future__ import annotations

from pathlib import Path

from conclave.cluster.host.event import EventLog
from conclave.tools.pytest.clusters import EVENTS, last_events


def test_campaigns_do_not_displace_their_cause(tmp_path: Path) -> None:
    log = EventLog(tmp_path / "events.jsonl", wall=lambda: 0.0, monotonic=lambda: 0.0)
    log.append("quorum.lost")
    for _ in range(EVENTS):
        log.append("raft.campaign", "n2")
    log.close()

    assert [event["type"] for event in last_events(tmp_path)] == ["quorum.lost"]
