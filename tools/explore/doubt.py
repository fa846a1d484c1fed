"""Finds the replicas that may have been starting when the first step began.

One run cannot tell whether a step has caused a request, or whether the program was only slow. So
the next clean run delays its first step. A request that comes nevertheless belongs to the start.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from math import inf
from typing import NamedTuple

from conclave.cluster.model.trace import EVENT, WATCH, Record
from conclave.tools.explore.model.records import CHANGES, DISCOVERY, WRITES, is_routine
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.start import (
    Process,
    Request,
    Start,
    first_processes,
    processes_of,
)
from conclave.tools.explore.model.waits import (
    DOUBT_MARGIN_S,
    DOUBT_SLOWDOWN,
    LONG_PAUSE_S,
    REACTION_S,
    SHORT_PAUSE_S,
    START_S,
)


class Doubt(NamedTuple):
    """The test of one replica's start."""

    wait_s: float
    """How long the first step waits after the last request of the known start."""
    requests: Collection[Request] = ()
    """One of these shows that the start is longer; () = any new request does."""

    def is_confirmed_by(self, late: Collection[Request]) -> bool:
        """Whether the start is longer, given the requests that have come without a step."""
        return any(each in self.requests for each in late) if self.requests else bool(late)


def doubts_of(scenario: Scenario, run: RunResult) -> dict[str, Doubt]:
    """Return the doubts that a clean run leaves, by replica."""
    has_other_cause = run.symptom and run.symptom.kind not in ("fails", "hangs", "no-leader")
    if scenario.is_one_shot or has_other_cause:
        return {}
    processes = first_processes(processes_of(run.starts, run.records))
    found = dict[str, Doubt]()
    for replica, late in late_requests(processes, run.usual_starts).items():
        process, usual = processes[replica], run.usual_starts.get(replica)
        since_ms, records = started_ms(process, usual), list(late.values())
        doubted = [each for each in records if each.verb == WATCH][:1]
        if not (_trusts_ready(scenario, replica) and process.is_waiting(since_ms)):
            doubted += (it for it in records[:1] if not _is_reaction(it, process, since_ms))
        if doubted:
            pause_s = (max(each.time_ms for each in doubted) - since_ms) / 1e3
            found[replica] = Doubt(with_margin_s(pause_s), set(late))
        elif wait_s := _unseen_pause_s(scenario, run, process):
            found[replica] = Doubt(wait_s)
    return found


def late_requests(
    processes: Mapping[str, Process], usual: Mapping[str, Start]
) -> dict[str, dict[Request, Record]]:
    """Return each replica's new requests after its known start, until work under a lease begins.
    That work is not a start, because steps and other replicas have to race with it."""
    late, work_ms = dict[str, dict[Request, Record]](), inf
    for replica, process in processes.items():
        known = usual[replica].pauses_s if replica in usual else {}
        late[replica] = {it: rec for it, rec in process.new_requests().items() if it not in known}
        work_ms = min(work_ms, _first_work_ms(process, late[replica].values()))
    return {
        replica: {request: record for request, record in own.items() if record.time_ms < work_ms}
        for replica, own in late.items()
    }


def started_ms(process: Process, usual: Start | None) -> float:
    """Return when a process has sent the last request of its known start."""
    if usual is None:
        return process.began_ms
    known = (record for it, record in process.new_requests(usual).items() if it in usual.pauses_s)
    return max((it.time_ms for it in (*process.requests[:1], *known)), default=process.began_ms)


def with_margin_s(pause_s: float) -> float:
    """Return how long to wait for the end of a pause that another run had."""
    return DOUBT_SLOWDOWN * pause_s + DOUBT_MARGIN_S


def _first_work_ms(process: Process, late: Collection[Record]) -> float:
    granted_ms = next((it.time_ms for it in process.records if it.verb == "grant"), inf)
    work = (
        each.time_ms
        for each in late
        if each.verb in ("unlock", "resign", "revoke") or (each.verb in CHANGES and not each.lease)
    )
    return next((time_ms for time_ms in work if time_ms > granted_ms), inf)


def _trusts_ready(scenario: Scenario, replica: str) -> bool:
    """A controller's probe passes long before its caches are filled."""
    return bool(scenario.plan_of(replica).ready) and not scenario.server.has_controllers


def _is_reaction(record: Record, process: Process, since_ms: float) -> bool:
    """Whether a request follows an event closely, after a much longer silence."""
    reaction_ms = 1e3 * REACTION_S
    return record.time_ms - since_ms > 2 * reaction_ms and any(
        each.verb == EVENT and 0 <= record.time_ms - each.time_ms < reaction_ms
        for each in process.records
    )


def _unseen_pause_s(scenario: Scenario, run: RunResult, process: Process) -> float:
    """A run may have ended within a pause if a service has sent nothing during its steps. Returns
    how long to wait for that; 0 = not at all."""
    plan, owners = scenario.plan_of(process.replica), scenario.owners
    sent = [it for it in run.records if it.verb not in {EVENT, *DISCOVERY} and not is_routine(it)]
    own = (each for each in sent if owners[each.service] == owners[process.replica])
    if any(run.step_at(each.time_ms) for each in own) or plan.trace is False:
        return 0.0
    if _trusts_ready(scenario, process.replica):
        return 0.0 if process.is_waiting() else SHORT_PAUSE_S
    if not sent:
        return START_S
    if not process.requests:
        return START_S if run.symptom else SHORT_PAUSE_S
    if run.symptom or scenario.server.has_controllers:
        return LONG_PAUSE_S
    if process.is_waiting():
        return 0.0
    return SHORT_PAUSE_S if any(it.verb in WRITES for it in process.records) else LONG_PAUSE_S
