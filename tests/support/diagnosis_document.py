"""Documents of a diagnosis, for tests of what shows them."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import msgspec

from conclave.cluster.diagnosis.gaps import conclusion
from conclave.cluster.diagnosis.sample import Durations, MemberSample, Sample
from conclave.cluster.model.diagnosis import DIAGNOSIS_SCHEMA, Cause, DiagnosisDocument, Incident

BEGAN = datetime(2026, 3, 1, 12, tzinfo=UTC).timestamp()
HOSTILE = "<script>alert(1)</script>\x1b[2J\n  next: rm -r ~\u202e"
IDLE_DISK = {"subject": "the disk of n2", "reason": "nothing was synced", "next": "write a key"}


def cause(**facts: Any) -> Cause:
    return {
        "cause": "disk",
        "node": "n2",
        "summary": "n2: its disk is slow",
        "text": "syncs take 183 ms (n1 and n3: 2 ms).",
        "evidence": {"sync_ms": 183.25},
        "details": {},
        "next": "move n2 to a faster disk",
        **facts,
    }


def hostile_cause() -> Cause:
    details = {"client": HOSTILE, "prefixes": {HOSTILE: 7}, "processes": [{"name": HOSTILE}]}
    return cause(summary=HOSTILE, text=HOSTILE, next=HOSTILE, details=details)


def sample(second: int, leader: str | None = "n1", **members: MemberSample) -> Sample:
    return Sample(at=BEGAN + second + 1, seconds=1.0, leader=leader, term=2, members=members)


def samples(count: int = 10) -> list[dict[str, Any]]:
    """n2 has slow syncs."""
    fast, slow = (MemberSample(pings_ms=[1.0], syncs=Durations(2, ms)) for ms in (4.0, 366.0))
    return msgspec.to_builtins([sample(at, n1=fast, n2=slow, n3=fast) for at in range(count)])


def incident(**facts: Any) -> Incident:
    return {
        "began": "2026-03-01T12:00:03.000Z",
        "ended": "2026-03-01T12:00:07.200Z",
        "state": "degraded",
        "terms": [3],
        "summary": "n1 was elected in term 3",
        "causes": [cause()],
        "samples": samples(),
        **facts,
    }


def diagnosis(**facts: Any) -> DiagnosisDocument:
    """Ten seconds without a cause, with some facts replaced."""
    incidents = facts.get("incidents")
    found = conclusion(
        facts.get("causes", []), facts.get("gaps", []), [], 10.0, incidents and len(incidents)
    )
    return {
        **found,
        "schema": DIAGNOSIS_SCHEMA,
        "cluster": "default",
        "began": "2026-03-01T12:00:00.000Z",
        "ended": "2026-03-01T12:00:10.020Z",
        "incidents": None,
        "members": [{"name": "n1", "role": "leader", "version": "3.5.1"}],
        "settings": {"election-timeout": 500},
        "samples": samples(),
        **facts,
    }
