"""Explains the past from a cluster's files. The cluster may be stopped."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Final

from conclave.cluster.diagnosis.hindsight import decided, distinct, undecided
from conclave.cluster.diagnosis.incident import Period, Timeline, moment_of, moment_text
from conclave.cluster.host.event import read_events
from conclave.cluster.measurement.records.incident_file import Record, read_records
from conclave.cluster.model.diagnosis import DIAGNOSIS_SCHEMA, DiagnosisDocument, Incident
from conclave.cluster.model.document import Event, Reign
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.settings.config import ClusterPaths, load
from conclave.cluster.supervisor.status import settings_of

INCIDENTS_MAX: Final = 500
GAPS_MAX: Final = 5
GAP_S_MIN: Final = 1.0
REMOTE_CPU: Final = (
    "most members that lack CPU time: in the records, they look like a slow link to the observer"
)


@dataclass(slots=True)
class Run:
    """One run of the supervisor. Times are seconds since the epoch."""

    began: float
    ended: float
    """The last time at which it is known to have run."""
    has_stopped: bool = False
    """False = it was killed, or still runs."""
    timeline: Timeline = field(default_factory=Timeline)


def recorded_diagnosis(
    paths: ClusterPaths, name: str, since_s: float, *, is_running: bool = False
) -> DiagnosisDocument:
    """The incidents of the last `since_s` seconds. Only the data directory of `paths` is read.

    Args:
        is_running: the caller is the cluster's supervisor.
    """
    now = time.time()
    began, runs = max(0.0, now - since_s), _runs(read_events(paths.events))
    if is_running and runs:
        runs[-1].ended = now
    records = read_records(paths.incidents)
    incidents = _incidents(runs, records, name, began)
    causes = distinct(cause for each in reversed(incidents) for cause in each["causes"])
    not_seen = _gaps(runs, began, now)
    if (omitted := len(incidents) - INCIDENTS_MAX) > 0:
        not_seen.append(f"{omitted} earlier incidents: only the last {INCIDENTS_MAX} are listed")
    document: DiagnosisDocument = {
        "schema": DIAGNOSIS_SCHEMA,
        "cluster": name,
        "began": moment_text(began),
        "ended": moment_text(now),
        "causes": [*decided(causes), *(each for each in causes if each["cause"] == "undecided")],
        "not_seen": not_seen,
        "incidents": incidents[-INCIDENTS_MAX:],
        "members": [],
        "settings": {},
        "samples": [],
    }
    with suppress(ClusterError):
        if (stored := load(paths.config)) is not None:
            if stored[0].capabilities.runs_members:
                document["settings"] = settings_of(stored[0])
            else:
                not_seen.append(REMOTE_CPU)
    return document


def with_causes(reigns: list[Reign], paths: ClusterPaths) -> list[Reign]:
    """Add to each leadership why the previous one has ended, where that is known."""
    records = read_records(paths.incidents)
    causes = {since: cause for each in records for since, cause in each.leaderships.items()}
    for reign in reigns:
        reign["cause"] = causes.get(reign["since"])
    return reigns


def _runs(events: Iterable[Event]) -> list[Run]:
    runs: list[Run] = []
    clock_ms = inf
    for event in events:
        if (at := moment_of(event["ts"])) is None:
            continue
        # A clock that goes back shows another run, even if a full disk has lost its first event.
        if event["type"] == "cluster.starting" or event["t_ms"] < clock_ms:
            runs.append(Run(at, at))
        clock_ms, run = event["t_ms"], runs[-1]
        run.ended, run.has_stopped = at, run.has_stopped or event["type"] == "cluster.stopping"
        run.timeline.take(event)
    return runs


def _incidents(
    runs: Sequence[Run], records: Iterable[Record], name: str, since: float
) -> list[Incident]:
    """The recorded incidents, and those that only the events show."""
    found: list[Incident] = []
    spans = []
    for record in records:
        began = moment_of(record.incident["began"]) or 0.0
        of_run = next((run.ended for run in reversed(runs) if run.began <= began), began)
        ended = moment_of(record.incident["ended"] or "") or max(began, of_run)
        spans.append((began, ended))
        if ended >= since:
            found.append({**record.incident, "samples": record.parsed_samples()})
    for run in runs:
        for period in run.timeline.periods:
            ended = period.ended or run.ended
            is_wanted = ended >= since and period.counts(run.ended)
            if is_wanted and not any(a <= ended and period.began <= b for a, b in spans):
                found.append(_from_events(period, name))
    return sorted(found, key=lambda each: each["began"])


def _from_events(period: Period, name: str) -> Incident:
    causes = [] if period.is_intended else [undecided(period, name, is_recorded=False)]
    return period.document(causes)


def _gaps(runs: Sequence[Run], began: float, now: float) -> list[str]:
    """Sentences about the last parts of a period that have no records."""
    gaps = [
        f"{moment_text(max(first, began))} to {moment_text(last)}: {why}"
        for first, last, why in _pauses(runs, now)
        if last - max(first, began) >= GAP_S_MIN
    ]
    omitted = len(gaps) - GAPS_MAX
    if omitted > 0:
        return [f"{omitted} earlier periods without records", *gaps[-GAPS_MAX:]]
    return gaps


def _pauses(runs: Sequence[Run], now: float) -> Iterator[tuple[float, float, str]]:
    first, why = 0.0, "there are no records of that time"
    for run in runs:
        yield first, run.began, why
        first, why = run.ended, "the supervisor did not run"
        if not run.has_stopped:
            why = "the supervisor was killed at some point of that time"
    yield first, now, why
