"""Explains the past from a cluster's files. The cluster may be stopped."""

from __future__ import annotations

import time
from datetime import UTC, datetime

from conclave.cluster.host.event import rfc3339
from conclave.cluster.measurement.incident_file import read_incidents
from conclave.cluster.model.diagnosis import DIAGNOSIS_SCHEMA, DiagnosisDocument
from conclave.cluster.model.document import Reign
from conclave.cluster.settings.config import ClusterPaths


def recorded_diagnosis(paths: ClusterPaths, name: str, since_s: float) -> DiagnosisDocument:
    """The incidents of the last `since_s` seconds. Only the data directory of `paths` is read."""
    now = time.time()
    began, ended = (rfc3339(datetime.fromtimestamp(at, UTC)) for at in (now - since_s, now))
    found = [each for each in read_incidents(paths.incidents) if (each["ended"] or ended) >= began]
    return {
        "schema": DIAGNOSIS_SCHEMA,
        "cluster": name,
        "began": began,
        "ended": ended,
        "causes": [cause for each in found for cause in each["causes"]],
        "not_seen": [],
        "incidents": found,
        "members": [],
        "settings": {},
        "samples": [],
    }


def with_causes(reigns: list[Reign], paths: ClusterPaths) -> list[Reign]:
    """Add to each leadership why the previous one has ended, where that is known."""
    incidents = read_incidents(paths.incidents)
    for reign in reigns:
        earlier = [each for each in incidents if each["began"] <= reign["since"]]
        causes = earlier[-1]["causes"] if earlier and reign["term"] in earlier[-1]["terms"] else []
        reign["cause"] = next((each for each in causes if each["cause"] != "undecided"), None)
    return reigns
