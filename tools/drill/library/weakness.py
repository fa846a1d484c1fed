"""The ready-made drills for services. Each finds one weakness of a client of etcd. Pure.

All times follow from the longest outage that is allowed. A fault lasts longer than that. A service
that turns to another member comes back in time, even if the cluster has to elect a leader first.
A service with the weakness comes back when the fault ends, or not at all.

*Keys* are here the entries of a service's declaration, such as `probe`, not keys of etcd.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from shlex import quote
from typing import Final, NamedTuple

from conclave.tools.drill.plan.drill import Drill, Steady, Workload
from conclave.tools.drill.plan.service import ServicePlan
from conclave.tools.drill.plan.step import (
    Compact,
    Exec,
    Heal,
    Kill,
    Link,
    Partition,
    Pause,
    Resume,
    Sleep,
    Start,
    Step,
    Wait,
)

ALLOWED_MS: Final = 5_000.0
"""A real etcd needs up to 2 s for a new leader, and a client has to give up a request first."""
LEASE_MARGIN_MS: Final = 3_000
"""etcd ends a lease up to half a second late, and another replica needs time to take over."""
LOST_ANSWERS: Final = 3
ANY_KEY: Final = (("probe", "fresh", "writes", "leads"),)
"""`Weakness.needs` if any of these keys shows the weakness, provided its check depends on etcd."""
WORKLOAD: Final = Workload(
    writers=2, rate=50.0, linearizable=20.0, serializable=10.0, watchers=1, leases=1
)
"""Light, because the service is judged, not the cluster."""
STEADY: Final = Steady(for_ms=1_000.0, operations_min=10.0, patience_ms=60_000.0)
CONVERGED: Final = Wait(until="converged", timeout_ms=60_000.0)


class Subject(NamedTuple):
    """The service under test, and what else the steps of a drill depend on."""

    service: str
    nodes: Sequence[str]
    lease_ms: float
    """The longest time after which a lease of the service ends."""
    keys: Collection[str] = ("probe",)
    """Which of `probe`, `leads`, `writes`, `fresh` and `replicas` the service has."""
    allowed_ms: float = ALLOWED_MS
    """The longest outage that is no weakness."""
    snapshot: str = ""
    """The file for the snapshot of `restore`; "" = the engine cannot be restored while it runs."""

    @property
    def fault(self) -> Sleep:
        """The step that lets a fault last longer than a service without the weakness needs."""
        return Sleep(for_ms=1.4 * self.allowed_ms)

    @property
    def rest(self) -> Sleep:
        """The short pause between two faults."""
        return Sleep(for_ms=0.2 * self.allowed_ms)


class Weakness(NamedTuple):
    """A weakness of clients, and the drill that finds it."""

    title: str
    """Completes "finds a client that …"."""
    remedy: str
    """What usually mends it."""
    fault: str
    """The fault in words, for the end of the drill's title."""
    steps: Callable[[Subject], Iterator[Step]]
    lasting: bool = False
    """Outages count only after the fault, because no client could avoid them before."""
    needs: tuple[tuple[str, ...], ...] = ANY_KEY
    """The keys that a service needs to be cleared of this weakness: one of each group."""

    def missing(self, keys: Collection[str]) -> str:
        """Return the first needed key that `keys` lacks; "" = none."""
        return next((group[0] for group in self.needs if not {*group} & {*keys}), "")


def _in_turn(
    step: Callable[[Subject, str], Step], end: Step
) -> Callable[[Subject], Iterator[Step]]:
    """Return the steps of a fault that each member has for a time, one after the other. So a client
    with one endpoint is found every time."""

    def steps(subject: Subject) -> Iterator[Step]:
        for node in subject.nodes:
            yield from (step(subject, node), subject.fault, end, CONVERGED, subject.rest)

    return steps


def _cut(subject: Subject, node: str) -> Step:
    return Link(ways=(f"{subject.service}-{node}",), blocked=True)


def _slow(subject: Subject, node: str) -> Step:
    return Link(ways=(f"{subject.service}-{node}",), delay_ms=0.4 * subject.allowed_ms)


def _quorum(subject: Subject) -> Iterator[Step]:
    yield from (Kill(nodes=("majority",)), subject.fault, Start(), CONVERGED, subject.fault)


def _compaction(subject: Subject) -> Iterator[Step]:
    """The members restart one by one while the service is cut off, so its streams end. Its watches
    can only go on from a revision that is compacted."""
    yield from (_cut(subject, "all"), Kill(nodes=("all",), rolling=True), CONVERGED, subject.rest)
    yield from (Compact(), Heal(), subject.fault)


def _lease(subject: Subject) -> Iterator[Step]:
    holder = f"{subject.service}.leader" if "leads" in subject.keys else subject.service
    yield from (Pause(nodes=(holder,)), Sleep(for_ms=subject.lease_ms + LEASE_MARGIN_MS))
    yield from (Resume(), subject.fault)


def _leader_cut(subject: Subject) -> Iterator[Step]:
    yield Link(ways=(f"{subject.service}.leader-all",), blocked=True)
    yield from (Sleep(for_ms=subject.lease_ms + LEASE_MARGIN_MS), Heal(), subject.fault)


def _answer(subject: Subject) -> Iterator[Step]:
    """Lose the answers to writes. The next write may be a heartbeat, not one of the check `writes`.
    So the last fault has no count, and affects all writes for a time."""
    for count in (*[1] * (LOST_ANSWERS - 1), 0):
        yield Link(ways=(f"{subject.service}-all",), answer="lost", count=count)
        yield from (Sleep(for_ms=0.6 * subject.allowed_ms), Heal())
    yield subject.rest


def _restore(subject: Subject) -> Iterator[Step]:
    """Restore an older snapshot. A watch that misses the restore waits until the revision has
    caught up again, which takes about as long as the time since the snapshot."""
    file = quote(subject.snapshot)
    yield from (Exec(command=f"conclave snapshot save {file}"), subject.fault, subject.fault)
    yield Exec(command=f"conclave snapshot restore {file} --yes && rm {file}")
    yield from (CONVERGED, subject.fault)


WEAKNESSES: Final[Mapping[str, Weakness]] = {
    "kill": Weakness(
        "knows one endpoint, or is slow to try the next",
        "the endpoints of all members, and a second try",
        "each member in turn is killed",
        _in_turn(lambda _, node: Kill(nodes=(node,)), Start()),
    ),
    "pause": Weakness(
        "waits for a member that hangs",
        "a time limit for each request, then another member",
        "each member in turn is suspended",
        _in_turn(lambda _, node: Pause(nodes=(node,)), Resume()),
    ),
    "cut": Weakness(
        "keeps a connection that is dead",
        "keep-alive, and a time limit for each request",
        "each member in turn is cut off from the service",
        _in_turn(_cut, Heal()),
    ),
    "slow": Weakness(
        "stays with a member that is slow",
        "a time limit for each request, then another member",
        "each member in turn answers the service late",
        _in_turn(_slow, Heal()),
    ),
    "isolate": Weakness(
        "stays with a member that has no leader",
        "a time limit for each request; for watches, 'require leader'",
        "each member in turn is cut off from its peers",
        _in_turn(lambda _, node: Partition(groups=((node,),)), Heal()),
    ),
    "quorum": Weakness(
        "does not come back after a lost quorum",
        "try again for as long as it takes, with a short pause",
        "a majority of the members is killed, and started again",
        _quorum,
        lasting=True,
    ),
    "compaction": Weakness(
        "loses its watch when the history is compacted",
        "when the watch says 'compacted': read all keys again, and watch from there",
        "its watch is cut off while the history is compacted",
        _compaction,
        lasting=True,
        needs=(("fresh",),),
    ),
    "lease": Weakness(
        "does not notice that its lease has ended",
        "when the lease is not found: step down, and take a new one",
        "the lock's holder is suspended until its lease has ended",
        _lease,
        lasting=True,
        needs=(("leads",), ("replicas",)),
    ),
    "leader-cut": Weakness(
        "goes on leading when it is cut off from etcd",
        "step down when the lease was not renewed in time, without waiting for an answer",
        "the replica that leads is cut off from etcd until its lease has ended",
        _leader_cut,
        lasting=True,
        needs=(("leads",), ("replicas",)),
    ),
    "answer": Weakness(
        "repeats a write whose answer was lost",
        "after a time-out, read before writing again, or write with a comparison",
        "writes are applied, and the service hears 'request timed out'",
        _answer,
        lasting=True,
        needs=(("writes",),),
    ),
    "restore": Weakness(
        "keeps its old data after a restore",
        "read all keys again when the revision goes back",
        "the cluster is restored to an older snapshot",
        _restore,
        lasting=True,
        needs=(("fresh",),),
    ),
}
"""By the names of the faults."""
USUAL: Final = tuple(fault for fault in WEAKNESSES if fault != "restore")
"""A restore takes the user's writes back, so it runs only on request."""


def service_drill(fault: str, subject: Subject) -> Drill:
    """Return the drill that finds a weakness."""
    weakness = WEAKNESSES[fault]
    return Drill(
        name=f"service-{fault}",
        title=f"Finds a client that {weakness.title}: {weakness.fault}",
        workload=WORKLOAD,
        steady=STEADY,
        services={subject.service: ServicePlan()},
        steps=tuple(weakness.steps(subject)),
    )
