"""The *start* of a replica: the different requests that it sends before the first step.

    spawn ──2.0 s──► range settings ──0.8 s──► watch jobs/ ──► started

A process is *starting* until it has sent them all. After a restart it may need fewer, because its
keys exist or another replica leads. So a silence longer than the usual pause also ends a start.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from math import inf
from typing import Final, NamedTuple

from conclave.cluster.model.trace import EVENT, KEEP_ALIVE, PROGRESS, WATCH, Record
from conclave.tools.explore.model.records import (
    CHANGES,
    DISCOVERY,
    NOT_REQUESTS,
    WRITES,
    grouped,
    is_routine,
    without_numbers,
)
from conclave.tools.explore.model.waits import (
    LATE_READ_S,
    PAUSE_MARGIN_S,
    PAUSE_SLOWDOWN,
    QUIET_S,
    REACTION_S,
    START_SLOWDOWN,
)

RELEASES: Final = ("unlock", "resign", "revoke")
LATE_POLL_INTERVALS: Final = 3
"""A poll has begun late if its first interval is this many times as long as its second."""


class Request(NamedTuple):
    """A request without the parts that differ between processes."""

    verb: str
    group: str
    key: str
    occurrence: int = 1


class Start(NamedTuple):
    """The start of one replica in the clean runs."""

    first_s: float
    """From the spawn to the first request, which may be a routine one."""
    pauses_s: Mapping[Request, float]
    """Its requests in their order, each with the time since the one before."""

    @property
    def took_s(self) -> float:
        """From the spawn to the last request."""
        return self.first_s + sum(self.pauses_s.values())

    def only(self, requests: Container[Request]) -> Start:
        """Return the start with only these requests. Their pauses include those of the others."""
        pauses_s, silent_s = dict[Request, float](), 0.0
        for request, pause_s in self.pauses_s.items():
            silent_s += pause_s
            if request in requests:
                pauses_s[request], silent_s = silent_s, 0.0
        return Start(self.first_s, pauses_s)

    def beginning(self) -> Start:
        """Return the start up to its first request that is not routine."""
        return self.only(list(self.pauses_s)[:1])


class SuspectedPause(NamedTuple):
    """A silence that a run took for the end of a start, although the start may go on after it.

    One run cannot tell whether a step has caused a request, or whether the program was only slow.
    So the next one delays its first step. A request that comes nevertheless belongs to the start.
    """

    wait_s: float
    """How long the first step waits after the last request of the known start."""
    requests: Collection[Request] = ()
    """One of these shows that the start is longer; () = any new request does."""

    def is_confirmed_by(self, late: Collection[Request]) -> bool:
        """Whether the start is longer, given the requests that have come without a step."""
        return any(each in self.requests for each in late) if self.requests else bool(late)


class Process(NamedTuple):
    """One process of a replica. Times are those of a trace."""

    replica: str
    began_ms: float
    records: Sequence[Record]

    @property
    def requests(self) -> list[Record]:
        """The records that it has sent, without keep-alives."""
        others = {*NOT_REQUESTS, EVENT, PROGRESS, KEEP_ALIVE}
        return [each for each in self.records if each.verb not in others]

    def is_waiting(self, time_ms: float = inf) -> bool:
        """Whether it has a watch or a lease by this time, as most started processes have."""
        return any(it.verb in (WATCH, "grant") and it.time_ms <= time_ms for it in self.records)

    def is_polling(self) -> bool:
        """Whether it has repeated a request."""
        return len({_request_of(each) for each in self.requests}) < len(self.requests)

    def start_among(self, own: Start, others: Iterable[Start]) -> Start:
        """Return its replica's start, or that of another replica whose role it has taken."""
        for role in others:
            requests = role.pauses_s.keys()
            if not requests <= own.pauses_s.keys() and requests <= self.new_requests(role).keys():
                return role
        return own

    def new_requests(self, usual: Start | None = None) -> dict[Request, Record]:
        """Return the first of all equal requests, in their order. The second one counts too if a
        poll begins with it, here or in the usual start."""
        found = dict[Request, Record]()
        own = (it for it in self.requests if not is_routine(it) and it.verb not in DISCOVERY)
        for request, equal in grouped(own, _request_of).items():
            found[request] = equal[0]
            second = request._replace(occurrence=2)
            if len(equal) > 1 and (_is_late_poll(equal) or (usual and second in usual.pauses_s)):
                found[second] = equal[1]
        return dict(sorted(found.items(), key=lambda it: it[1].time_ms))

    def started_ms(self, usual: Start | None) -> float:
        """Return when it has sent the last request of its known start."""
        if usual is None or not self.requests:
            return self.began_ms
        new = self.new_requests(usual)
        known = [new[each] for each in usual.pauses_s if each in new]
        return max(each.time_ms for each in (self.requests[0], *known))

    def starting_spans(
        self, usual: Start, first_max_s: float, now_ms: float
    ) -> Iterator[tuple[float, float]]:
        """Yield the times in which it was starting. The last one may end after `now_ms`.

        Args:
            first_max_s: the time limit for its first request.
        """
        since_ms, due_ms = self.began_ms, self.began_ms + 1e3 * first_max_s
        missing, counts = dict(usual.pauses_s), Counter[Request]()
        for place, record in enumerate(self.requests):
            request = _request_of(record)
            numbered = request._replace(occurrence=counts[request] + 1)
            if place > 0 and numbered not in missing:  # any first request shows that it runs
                continue
            yield since_ms, min(record.time_ms, due_ms)
            is_held_watch = record.verb == WATCH and record.outcome == "pending"
            if not (record.injected or is_held_watch):  # otherwise it may have to be sent again
                counts[request] += 1
                missing.pop(numbered, None)
            if not missing:
                return
            since_ms = record.time_ms
            due_ms = since_ms + (record.took_ms or 0.0) + 1e3 * _silence_max_s(missing)
        if now_ms < due_ms:
            yield since_ms, due_ms


def processes_of(spawns: Sequence[tuple[float, str]], records: Sequence[Record]) -> list[Process]:
    """Return the processes of a run, from the time and the replica of each spawn."""
    found, next_ms = list[Process](), dict[str, float]()
    for began_ms, replica in reversed(spawns):
        ended_ms, next_ms[replica] = next_ms.get(replica, inf), began_ms
        own = [it for it in records if it.service == replica and began_ms <= it.time_ms < ended_ms]
        found.insert(0, Process(replica, began_ms, own))
    return found


def first_processes(processes: Sequence[Process]) -> dict[str, Process]:
    """Return the first process of each replica."""
    return {each.replica: each for each in reversed(processes)}


def starts_of(processes: Iterable[Process], usual: Mapping[str, Start]) -> dict[str, Start]:
    """Take all requests of these processes as their starts. A silent replica has none."""
    found = dict[str, Start]()
    for process in (each for each in processes if each.requests):
        first, new = process.requests[0], process.new_requests(usual.get(process.replica))
        pauses_s = ((b.time_ms - a.time_ms) / 1e3 for a, b in pairwise([first, *new.values()]))
        first_s = (first.time_ms - process.began_ms) / 1e3
        found[process.replica] = Start(first_s, dict(zip(new, pauses_s, strict=True)))
    return found


def common_starts(runs: Sequence[Mapping[str, Start]]) -> dict[str, Start]:
    """Return the requests that all runs have, with their longest pauses."""
    found = dict[str, Start]()
    for replica in (it for it in runs[0] if all(it in run for run in runs)):
        shared = set.intersection(*(set(run[replica].pauses_s) for run in runs))
        starts = [run[replica].only(shared) for run in runs]
        pauses_s = {it: max(each.pauses_s[it] for each in starts) for it in starts[0].pauses_s}
        found[replica] = Start(max(each.first_s for each in starts), pauses_s)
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
    for replica, own in late.items():
        late[replica] = {it: record for it, record in own.items() if record.time_ms < work_ms}
    return late


def with_margin_s(pause_s: float) -> float:
    """Return how long to wait for the end of a pause that another run had."""
    return PAUSE_SLOWDOWN * pause_s + PAUSE_MARGIN_S


def _first_work_ms(process: Process, late: Iterable[Record]) -> float:
    granted_ms = next((it.time_ms for it in process.records if it.verb == "grant"), inf)
    for each in late:
        # A write with a lease is the lock or the campaign itself.
        is_own_change = each.verb in CHANGES and not each.lease
        if each.time_ms > granted_ms and (is_own_change or each.verb in RELEASES):
            return each.time_ms
    return inf


def _request_of(record: Record) -> Request:
    return Request(record.verb, record.group, without_numbers(record.key))


def _is_late_poll(equal: Sequence[Record]) -> bool:
    pause_s, *later_s = ((b.time_ms - a.time_ms) / 1e3 for a, b in pairwise(equal[:3]))
    return any(pause_s > max(REACTION_S, LATE_POLL_INTERVALS * each) for each in later_s)


def _silence_max_s(missing: Mapping[Request, float]) -> float:
    margin_s = QUIET_S if all(each.verb in WRITES for each in missing) else LATE_READ_S
    return START_SLOWDOWN * max(missing.values()) + margin_s
