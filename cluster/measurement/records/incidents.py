"""Explains the past from a cluster's files. The cluster may be stopped."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Final

from conclave.cluster.diagnosis.advice import advised
from conclave.cluster.diagnosis.finding import in_the_past
from conclave.cluster.diagnosis.gaps import conclusion, idle_disks
from conclave.cluster.diagnosis.hindsight import (
    AFTER_S,
    SETTLE_S,
    WINDOW_S,
    decided,
    distinct,
    undecided,
)
from conclave.cluster.diagnosis.incident import Period, Timeline, moment_of, moment_text
from conclave.cluster.diagnosis.injected import Injections, attributed
from conclave.cluster.diagnosis.sample import Measurements
from conclave.cluster.host.event import read_events
from conclave.cluster.measurement.records.incident_file import Record, read_records
from conclave.cluster.model.diagnosis import (
    DIAGNOSIS_SCHEMA,
    Cause,
    DiagnosisDocument,
    Gap,
    Incident,
)
from conclave.cluster.model.document import Reign
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, load
from conclave.cluster.supervisor.status import settings_of
from conclave.wording import counted, format_duration

INCIDENTS_MAX: Final = 500
GAPS_MAX: Final = 5
GAP_S_MIN: Final = 1.0


@dataclass(slots=True)
class Run:
    """One run of the supervisor. Times are seconds since the epoch."""

    began: float
    ended: float
    """The last time at which it is known to have run."""
    has_stopped: bool = False
    """False = it was killed, or still runs."""
    timeline: Timeline = field(default_factory=Timeline)
    injections: Injections = field(default_factory=Injections)


def recorded_diagnosis(
    paths: ClusterPaths,
    name: str,
    since_s: float,
    *,
    is_running: bool = False,
    now: Situation | None = None,
    idle: Sequence[str] = (),
) -> DiagnosisDocument:
    """The incidents of the last `since_s` seconds. Only the data directory of `paths` is read.

    Args:
        is_running: the caller is the cluster's supervisor.
        now: its situation, for the steps of an incident that continues.
        idle: the members that have synced nothing in that time.
    """
    ended = time.time()
    began, runs = max(0.0, ended - since_s), _runs(paths, is_running=is_running)
    incidents = _incidents(runs, read_records(paths.incidents), name, began)
    for incident in incidents[-INCIDENTS_MAX:]:
        incident["causes"] = _with_faults(incident, runs, name)
        if now is not None and incident["ended"] is None:
            incident["causes"] = advised(incident["causes"], now, name)
    causes = distinct(cause for each in reversed(incidents) for cause in each["causes"])
    causes = [*decided(causes), *(each for each in causes if each["cause"] == "undecided")]
    config = _config(paths)
    runs_members = config is None or config.capabilities.runs_members
    gaps, limits = _gaps(runs, began, ended), []
    if idle:
        measured = Measurements(cluster=name, runs_members=runs_members, samples=[])
        gaps.append(idle_disks(idle, measured))
    if not runs_members:
        gaps.append(_remote_cpu(name))
    if (omitted := len(incidents) - INCIDENTS_MAX) > 0:
        limits.append(f"{omitted} earlier incidents: only the last {INCIDENTS_MAX} are listed")
    return {
        "schema": DIAGNOSIS_SCHEMA,
        "cluster": name,
        "began": moment_text(began),
        "ended": moment_text(ended),
        **conclusion(causes, gaps, limits, ended - began, len(incidents)),  # type: ignore[typeddict-item]
        "incidents": incidents[-INCIDENTS_MAX:],
        "members": [],
        "settings": settings_of(config) if config and runs_members else {},
        "samples": [],
    }


def _config(paths: ClusterPaths) -> ClusterConfig | None:
    with suppress(ClusterError):
        if (stored := load(paths.config)) is not None:
            return stored[0]
    return None


def _remote_cpu(name: str) -> Gap:
    return {
        "subject": "a lack of CPU time",
        "reason": "in a connected cluster's records, it looks like a slow link to the observer",
        "next": str(Hint("while it lasts: ", command("diagnose")).on(name)),
    }


def _with_faults(incident: Incident, runs: Sequence[Run], name: str) -> list[Cause]:
    """The file has the causes as the rules have found them."""
    began = moment_of(incident["began"]) or 0.0
    if (run := _run_at(began, runs)) is None:
        return incident["causes"]
    until = (moment_of(incident["ended"] or "") or run.ended) + AFTER_S
    # A cause that an open incident still has is one of its last window.
    recently = began if incident["ended"] else max(began, until - WINDOW_S - SETTLE_S)
    faults, causes = run.injections.during(began, until), []
    for cause in incident["causes"]:
        if incident["ended"] or cause.get("ended"):
            # The records of earlier releases do not say that a cause has ended.
            named = attributed(in_the_past(cause), faults, began, until, name)
        else:
            named = attributed(cause, faults, recently, until, name)
        causes.append(named if "injected" in named else cause)
    return causes


def _run_at(moment: float, runs: Sequence[Run]) -> Run | None:
    return next((run for run in reversed(runs) if run.began <= moment), None)


def with_causes(
    reigns: list[Reign], paths: ClusterPaths, name: str, *, is_running: bool = False
) -> list[Reign]:
    """Add to each leadership why the previous one has ended, where that is known."""
    records = read_records(paths.incidents)
    causes = {since: cause for each in records for since, cause in each.leaderships.items()}
    runs = _runs(paths, is_running=is_running) if causes else []
    for reign in reigns:
        reign["cause"] = cause = causes.get(reign["since"])
        elected = moment_of(reign["since"]) or 0.0
        if cause is not None and (run := _run_at(elected, runs)):
            lost, until = elected - (reign["gap_ms"] or 0) / 1e3, elected + AFTER_S
            reign["cause"] = attributed(
                cause, run.injections.during(lost, until), lost, until, name
            )
    return reigns


def _runs(paths: ClusterPaths, *, is_running: bool) -> list[Run]:
    runs: list[Run] = []
    clock_ms = inf
    for event in read_events(paths.events):
        if (at := moment_of(event["ts"])) is None:
            continue
        # A clock that goes back shows another run, even if a full disk has lost its first event.
        if event["type"] == "cluster.starting" or event["t_ms"] < clock_ms:
            runs.append(Run(at, at))
        clock_ms, run = event["t_ms"], runs[-1]
        run.ended, run.has_stopped = at, run.has_stopped or event["type"] == "cluster.stopping"
        run.timeline.take(event)
        run.injections.take(event)
    for run in runs:
        if is_running and run is runs[-1]:
            run.ended = time.time()
        else:
            run.injections.end_all(run.ended)
    return runs


def _incidents(
    runs: Sequence[Run], records: Iterable[Record], name: str, since: float
) -> list[Incident]:
    """The recorded incidents, and those that only the events show."""
    found: list[Incident] = []
    spans = []
    for record in records:
        began = moment_of(record.incident["began"]) or 0.0
        of_run = own.ended if (own := _run_at(began, runs)) else began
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


def _gaps(runs: Sequence[Run], began: float, now: float) -> list[Gap]:
    """The last parts of a period that have no records."""
    step = "read the members' logs of that time, if they ran"
    gaps: list[Gap] = [
        {
            "subject": f"the {format_duration(1e3 * (last - max(first, began)))} before "
            f"{moment_text(last)}",
            "reason": why,
            "next": step,
        }
        for first, last, why in _pauses(runs, now)
        if last - max(first, began) >= GAP_S_MIN
    ]
    omitted = len(gaps) - GAPS_MAX
    if omitted > 0:
        subject = counted(omitted, "earlier period")
        return [{"subject": subject, "reason": "no records", "next": step}, *gaps[-GAPS_MAX:]]
    return gaps


def _pauses(runs: Sequence[Run], now: float) -> Iterator[tuple[float, float, str]]:
    first, why = 0.0, "there are no records of that time"
    for run in runs:
        yield first, run.began, why
        first, why = run.ended, "the supervisor did not run"
        if not run.has_stopped:
            why = "the supervisor was killed at some point of that time"
    yield first, now, why
