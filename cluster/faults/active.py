"""The supervisor's list of the injected faults that are active.

A fault begins with the event `fault.set`. It ends with `fault.expired` when its time is up, or with
`fault.cleared` when it is healed or its node leaves the cluster. A *hit* is one time that a fault
acts, such as one dropped message. Its *target* is the name of a node, a service or a link (n1:n2).

Every change publishes all faults to the nodes in one document in shared memory. A fault belongs to
a member ID, not to a process, so it also applies to a node that is paused, down or restarted. The
document ends with the supervisor.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from conclave.cluster.faults.fault import (
    UNNUMBERED,
    CpuFault,
    InjectedFault,
    NewFault,
    PartFault,
    PauseFault,
    cuts_link,
    describe,
    ends_process,
    kind_of,
    members_of,
)
from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import Event, FaultDocument
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.model.hints import command, either
from conclave.cluster.model.names import NODE_NAME
from conclave.node.faults.schema import (
    CLIENTS,
    FAULTS_MAX,
    AnyFault,
    ClockFault,
    LinkFault,
    PointFault,
    encode_faults,
)

SERVICE_EVENTS = frozenset({"service.spawned", "service.exited", "service.removed"})
EARLY_MS = 1.0
"""Timers are imprecise, so a fault that ends at most this early counts as expired."""


@dataclass(slots=True, kw_only=True)
class ActiveFault:
    """One active fault. Times are milliseconds of the event clock."""

    fault: InjectedFault
    target: str
    since_ms: float
    ends_ms: float | None

    @property
    def service(self) -> str:
        """The service that the fault concerns; "" = none."""
        match self.fault:
            case LinkFault(service=pid) if pid:
                return next(end for end in self.target.split(":") if not NODE_NAME.fullmatch(end))
            case CpuFault(member=member) | PauseFault(member=member) if member == CLIENTS:
                return self.target
            case _:
                return ""

    def document(self, hits: int) -> FaultDocument:
        """The fault as the management API shows it."""
        document: FaultDocument = {
            "id": self.fault.id,
            "kind": kind_of(self.fault),
            "target": self.target,
            "text": describe(self.fault),
            "since_ms": round(self.since_ms, 3),
            "ends_ms": None if self.ends_ms is None else round(self.ends_ms, 3),
            "hits": hits,
        }
        if cuts_link(self.fault):
            document["cuts"] = True
        return document


class ActiveFaults:
    """All faults of one cluster. Only the supervisor's event loop uses it.

    Args:
        post: publishes the shared document to the nodes.
        counted: returns the hits of each fault, by ID.
        check_supported: raises BadRequest for a fault that the engine does not support.
        service_pid: returns the pid for `LinkFault.service`, by the name of the service.
    """

    def __init__(
        self,
        events: EventLog,
        post: Callable[[bytes], object],
        counted: Callable[[], Mapping[int, int]],
        check_supported: Callable[[InjectedFault], object],
        service_pid: Callable[[str], int],
    ) -> None:
        self._events = events
        self._post = post
        self._counted = counted
        self._check_supported = check_supported
        self._service_pid = service_pid
        self._entries: dict[int, ActiveFault] = {}
        self._last_id = 0
        self._past_hits = 0
        self._own_hits = Counter[int]()
        """Hits that no member counts: those between services, and those in the proxy."""

    def __iter__(self) -> Iterator[ActiveFault]:
        return iter(tuple(self._entries.values()))

    def documents(self) -> list[FaultDocument]:
        """The active faults, oldest first."""
        return self._documents(self._entries.values())

    def hits(self, in_force: Iterable[FaultDocument]) -> int:
        """Hits of all faults since the supervisor started."""
        return self._past_hits + sum(fault["hits"] for fault in in_force)

    # Set and clear.

    def set(self, wanted: Sequence[NewFault], for_ms: int | None = None) -> list[FaultDocument]:
        """Activate faults, each with its target: all of them or none.

        Raises:
            BadRequest: the engine does not support one of them.
            Conflict: there would be more than `FAULTS_MAX`.
        """
        for _, fault in wanted:
            if not isinstance(fault, PartFault):  # no member is involved
                self._check_supported(fault)
        if len(self._entries) + len(wanted) > FAULTS_MAX:
            raise Conflict(
                f"too many faults: {len(wanted)} requested, {len(self._entries)} active, the "
                f"limit is {FAULTS_MAX}",
                hint=either(command("heal"), "name fewer nodes or links"),
            )
        made = self._register(wanted, for_ms)
        self._publish()
        if for_ms is not None:
            # One timer for all, so that a partition ends as a whole.
            ids = [entry.fault.id for entry in made]
            asyncio.get_running_loop().call_later(for_ms / 1e3, self.clear, ids)
        for entry in made:
            self._append_event("fault.set", entry, for_ms=for_ms)
        return self._documents(made)

    def clear(self, ids: Collection[int]) -> list[FaultDocument]:
        """End faults; returns those that were still active.

        Raises:
            BadRequest: there has never been a fault with this ID.
        """
        if unknown := [number for number in ids if not 0 < number <= self._last_id]:
            raise BadRequest(f"fault {unknown[0]} not found", hint=command("faults"))
        over = [entry for number in ids if (entry := self._entries.pop(number, None)) is not None]
        if not over:
            return []
        self._publish()
        for entry in over:
            self._report_end(entry)
        documents = self._documents(over)
        self._past_hits += sum(fault["hits"] for fault in documents)
        return documents

    def clear_all(self) -> list[FaultDocument]:
        """End all faults except pauses, which end when the process is resumed."""
        return self.clear([e.fault.id for e in self if not isinstance(e.fault, PauseFault)])

    def forget(self, member: int) -> None:
        """End all faults of a removed member."""
        self.clear([entry.fault.id for entry in self if member in members_of(entry.fault)])

    def on_event(self, event: Event) -> None:
        """Follow the processes of services; for `EventLog.follow`."""
        if event["type"] not in SERVICE_EVENTS:
            return
        entries = [e for e in self if e.service and event["node"] in e.target.split(":")]
        if not entries:
            return
        if event["type"] == "service.removed":
            # Deferred: `clear` appends events, which an event handler must not do.
            ids = [entry.fault.id for entry in entries]
            asyncio.get_running_loop().call_soon(self.clear, ids)
        else:
            self._publish()

    # Pauses, summaries and hits.

    def paused(self, target: str, member: int, for_ms: int | None) -> None:
        """Record that a node or a service was paused. The supervisor resumes it.

        Args:
            member: ID of the node's member; `CLIENTS` for a service.
        """
        self.resumed(target)
        (entry,) = self._register([(target, PauseFault(id=UNNUMBERED, member=member))], for_ms)
        self._append_event("fault.set", entry, for_ms=for_ms)

    def resumed(self, target: str) -> None:
        """Record that a paused node or service was resumed or has ended."""
        own = (entry.fault for entry in self if entry.target == target)
        self.clear([fault.id for fault in own if isinstance(fault, PauseFault)])

    def summary(self, member: int) -> str:
        """A short description of a member's faults, pauses excluded; "" = there are none."""
        found = (e.fault for e in self if member in members_of(e.fault))
        return ", ".join(sorted({describe(f) for f in found if not isinstance(f, PauseFault)}))

    def can_kill(self, member: int) -> bool:
        """Whether a member has a failpoint that kills its process."""
        points = (entry.fault for entry in self if isinstance(entry.fault, PointFault))
        return any(fault.member == member and fault.action == "panic" for fault in points)

    def cpu_share(self, target: str) -> float | None:
        """The share of a core for a node or a service; None = no limit."""
        slow = (entry.fault for entry in self if entry.target == target)
        return min((fault.share for fault in slow if isinstance(fault, CpuFault)), default=None)

    def slowest_clock_rate(self) -> float:
        """The speed of the slowest clock of a node; at most 1."""
        rates = (entry.fault.rate for entry in self if isinstance(entry.fault, ClockFault))
        return min([1.0, *rates])

    def on_hit(self, number: int) -> None:
        """Record the first effect of a fault, as its member reports it."""
        if (entry := self._entries.get(number)) is not None:
            self._append_event("fault.hit", entry)

    def hit(self, number: int) -> None:
        """Count a hit that no member counts."""
        self._own_hits[number] += 1
        if self._own_hits[number] == 1:
            self.on_hit(number)

    # Internals.

    def _register(self, wanted: Sequence[NewFault], for_ms: int | None) -> list[ActiveFault]:
        """Number faults and set their common end."""
        since_ms, ends_ms, ends_ns = self._events.now_ms(), None, 0
        if for_ms is not None:
            ends_ms, ends_ns = since_ms + for_ms, time.monotonic_ns() + for_ms * 1_000_000
        made = []
        for target, fault in wanted:
            self._last_id += 1
            numbered = msgspec.structs.replace(fault, id=self._last_id, ends_ns=ends_ns)
            made.append(
                ActiveFault(fault=numbered, target=target, since_ms=since_ms, ends_ms=ends_ms)
            )
        self._entries |= {entry.fault.id: entry for entry in made}
        return made

    def _documents(self, entries: Collection[ActiveFault]) -> list[FaultDocument]:
        counted = Counter(self._counted()) + self._own_hits if entries else Counter()
        return [entry.document(counted[entry.fault.id]) for entry in entries]

    def _report_end(self, entry: ActiveFault) -> None:
        due = entry.ends_ms is not None and entry.ends_ms <= self._events.now_ms() + EARLY_MS
        self._append_event("fault.expired" if due else "fault.cleared", entry)

    def _publish(self) -> None:
        faults = list[AnyFault]()
        for entry in self:
            match entry.fault:
                case CpuFault() | PauseFault() | PartFault():
                    continue
                case LinkFault() as fault if entry.service:
                    pid = self._service_pid(entry.service)
                    faults.append(msgspec.structs.replace(fault, service=pid))
                case fault:
                    faults.append(fault)
        self._post(encode_faults(faults))

    def _append_event(self, event: str, entry: ActiveFault, **more: object) -> None:
        fault, target = entry.fault, entry.target
        facts = {"kind": kind_of(fault), "target": target, "text": describe(fault), **more}
        if isinstance(fault, ClockFault):
            facts["rate"] = fault.rate  # drills need it to judge promises that depend on clocks
        if cuts_link(fault):
            facts["cuts"] = True
        if ends_process(fault):
            facts["fails"] = True
        self._events.append(event, None if ":" in target else target, fault=fault.id, **facts)
