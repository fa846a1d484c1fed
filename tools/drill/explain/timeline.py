"""Merges what a service did during a run into rows that are ordered by time. Pure.

    -1.20 s  app-2  txn /lock if create = 0: put "b" with lease 58f → succeeded, rev 250
     2.61 s  fault 1: pause app.leader → app-2
     5.20 s  app-2  lease 58f of /lock had no confirmed renewal within its TTL of 3 s

A lease is *held* if a successful write has attached a key to it, as locks and elections do.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from msgspec.structs import replace

from conclave.cluster.model.trace import CUT, Record
from conclave.tools.drill.explain.finding import Recorded
from conclave.tools.drill.judge.excerpt import NUMBER
from conclave.tools.drill.report.document import RowKind, TraceRow
from conclave.tools.scenario.plan.step import SHELL_STEPS
from conclave.tools.terminal.view.table import ESCAPE
from conclave.tools.terminal.view.trace_view import Repeated, folded, request_text, summary

TEXT_MAX: Final = 200
"""Characters of a key, a request, a response or a line."""
ATTACHING: Final = frozenset({"put", "txn", "lock", "campaign"})
"""Verbs that attach a key to a lease."""
STATES: Final = {"service.exited": "exits", "service.ready": "has started"}


class Entry(NamedTuple):
    """A row, and what its weight depends on."""

    row: TraceRow
    until_ms: float
    """The end of its last request."""
    record: Record | None = None
    """Its first record, if it is a request."""
    lease: str = ""
    shape: str = ""
    """Rows that differ only by numbers have the same shape."""
    injection: int | None = None


@dataclass(slots=True)
class Lease:
    """What the trace says about a lease."""

    replica: str
    began_ms: float
    renewed_ms: float
    """When the last successful grant or keep-alive was sent."""
    ttl_ms: float = 0.0
    attached: Record | None = None
    """The first write that has attached a key."""
    revoked: bool = False
    lapses_ms: list[float] = field(default_factory=list)
    """The moments at which its TTL had passed without a renewal."""


class Timeline(NamedTuple):
    """The rows of one service."""

    entries: Sequence[Entry]
    held: dict[str, Lease]
    breaks_ms: Sequence[float]
    """When faults began and ended, in order."""


def timeline_of(service: Recorded) -> Timeline:
    """Return all rows of a service."""
    faults = list(_faults(service))
    breaks_ms = sorted(each.row.at_ms for each in faults)
    held = held_leases(service.records, service.report.duration_ms)
    entries = [
        *faults,
        *map(_request, folded(service.records, breaks_ms, polls=True)),
        *_lapses(held),
        *_states(service),
        *_log(service),
    ]
    return Timeline(sorted(entries, key=lambda each: each.row.at_ms), held, breaks_ms)


def attaches(record: Record) -> bool:
    """Return whether a record is a successful write of a key with a lease."""
    succeeded = record.outcome == "ok" and not record.response.startswith("comparison failed")
    return bool(record.lease) and record.verb in ATTACHING and succeeded


def held_leases(records: Iterable[Record], ended_ms: float) -> dict[str, Lease]:
    """Return the leases that have had a key, by their IDs."""
    leases: dict[str, Lease] = {}
    for record in (each for each in records if each.lease and each.took_ms is not None):
        at_ms = record.time_ms
        lease = leases.setdefault(record.lease, Lease(record.service, at_ms, at_ms))
        if record.ttl_s:
            _note_lapse(lease, at_ms)
            lease.renewed_ms, lease.ttl_ms = at_ms, 1e3 * record.ttl_s
        elif record.verb == "revoke" and record.outcome == "ok":
            lease.revoked = True
        elif lease.attached is None and attaches(record):
            lease.attached = record
    for lease in leases.values():
        _note_lapse(lease, ended_ms)
    return {name: lease for name, lease in leases.items() if lease.attached}


def _note_lapse(lease: Lease, now_ms: float) -> None:
    if lease.ttl_ms and not lease.revoked and lease.renewed_ms + lease.ttl_ms < now_ms:
        lease.lapses_ms.append(lease.renewed_ms + lease.ttl_ms)


def mark(at_ms: float, kind: RowKind, text: str, replica: str = "") -> Entry:
    """Return a row that is not a request."""
    row = TraceRow(at_ms=round(at_ms, 3), kind=kind, replica=replica, text=_cut(text))
    return Entry(row, at_ms, shape=f"{kind} {replica} {NUMBER.sub('0', text)}")


def _request(run: Repeated) -> Entry:
    first = run.first
    shown = replace(
        first, request=_cut(request_text(first)), changes="", response=_cut(first.response)
    )
    row = TraceRow(
        at_ms=round(first.time_ms, 3),
        kind="request",
        replica=first.service,
        member=first.member,
        verb=first.verb,
        key=_cut(first.key),
        text=summary(run._replace(first=shown)),
        outcome=first.outcome,
        took_ms=first.took_ms,
        count=run.count,
    )
    words = NUMBER.sub("0", f"{first.verb} {row.key} {first.outcome} {shown.response}")
    until_ms = run.last_ms + (first.took_ms or 0.0)
    return Entry(row, until_ms, first, first.lease, f"{first.service} {words}")


def _faults(service: Recorded) -> Iterator[Entry]:
    """Faults have the numbers that the views give them. Commands of the drill count too."""
    place = 0
    for step in service.report.injections:
        if step.harmful:
            place += 1
            marks = [(step.at_ms, f"fault {place}: {step.label}")]
            marks += [] if step.ended_ms is None else [(step.ended_ms, f"fault {place} ends")]
        else:
            marks = [(step.at_ms, step.text)] if step.verb in (*SHELL_STEPS, "compact") else []
        for at_ms, text in marks:
            yield mark(at_ms, "fault", text)._replace(injection=step.number)


def _lapses(held: dict[str, Lease]) -> Iterator[Entry]:
    for name, lease in held.items():
        key = lease.attached.key if lease.attached else ""
        ttl_s = lease.ttl_ms / 1e3
        text = f"lease {name} of {key} had no confirmed renewal within its TTL of {ttl_s:g} s"
        for at_ms in lease.lapses_ms:
            yield mark(at_ms, "state", text, lease.replica)._replace(lease=name)


def _states(service: Recorded) -> Iterator[Entry]:
    result = service.result
    for span in result.spans:
        if span.kind == "leader":
            entry = mark(span.began_ms, "state", "claims to be leader", span.replicas[0])
            yield entry._replace(
                until_ms=span.began_ms + span.length_ms(service.report.duration_ms)
            )
    for event in service.report.events:
        if event["type"] in STATES and event.get("node") in (result.replicas or (result.name,)):
            yield mark(event["at_ms"], "state", STATES[event["type"]], event["node"])


def _log(service: Recorded) -> Iterator[Entry]:
    """The name of a replica precedes each line if there are several."""
    names = service.result.replicas or (service.result.name,)
    for at_ms, line in service.run.lines:
        name, _, text = line.partition(" | ") if len(names) > 1 else (names[0], "", line)
        yield mark(at_ms, "log", ESCAPE.sub("", text), name)


def _cut(text: str) -> str:
    return text if len(text) <= TEXT_MAX else text[:TEXT_MAX] + CUT
