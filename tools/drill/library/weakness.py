"""The ready-made drills for services. Each finds one weakness of a client of etcd. Pure.

All times follow from the longest outage that is allowed. A fault lasts longer than that,
counted from the election if it takes etcd's leader. A service that turns to another member comes
back in time. A service with the weakness comes back when the fault ends, or not at all.

*Keys* are here the entries of a service's declaration, such as `probe`, not keys of etcd.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from conclave.cluster.model.quorum import quorum_of
from conclave.tools.scenario.plan.drill import Drill, Steady, Workload
from conclave.tools.scenario.plan.expected import TOLERANT_SIZE
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.plan.step import (
    COMPACTED,
    NEW_LEADER,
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
    Transfer,
    Wait,
)

ALLOWED_MS: Final = 5_000.0
"""A client has to give up a request before it tries another member."""
ELECTION_MS: Final = 2_000.0
"""An election takes up to this long with etcd's defaults."""
EFFECT_MS: Final = 5_000.0
"""If a fault has not had its effect this long after its time is over, the drill is aborted."""
RESTART_MS: Final = 20_000.0
"""A replica that exits when it loses its lease has this long to run again."""
HOLD_MS: Final = 3_600_000.0
"""`fresh` holds a value that the service has not shown until the drill is over."""
LEASE_MARGIN_MS: Final = 3_000
"""etcd ends a lease up to half a second late, and another replica needs time to take over."""
LOST_ANSWERS: Final = 3
NAME_PREFIX: Final = "service-"
TITLE_PREFIX: Final = "Finds a client that "
ANY_KEY: Final = (("probe", "fresh", "writes", "leads"),)
"""`Weakness.needs` if any of these keys shows the weakness, provided its check depends on etcd."""
ELECTION: Final = (("leads",), ("replicas",))
WORKLOAD: Final = Workload(
    writers=2, rate=20.0, linearizable=10.0, serializable=5.0, watchers=1, leases=1
)
"""Light, because the service is judged, not the cluster."""
STEADY: Final = Steady(for_ms=2_000.0, operations_min=5.0, patience_ms=60_000.0)
CONVERGED: Final = Wait(until="converged", timeout_ms=60_000.0)
START: Final = Start(nodes=("all",))
"""Members only. A service that has exited stays down, as it would without the drill."""


class Subject(NamedTuple):
    """The service under test, and what else the steps of a drill depend on."""

    service: str
    nodes: Sequence[str]
    lease_ms: float
    """The longest time after which a lease of the service expires."""
    keys: Collection[str] = ("probe",)
    """Which of `probe`, `leads`, `writes`, `fresh` and `replicas` the service has."""
    allowed_ms: float = ALLOWED_MS
    """The longest acceptable outage."""
    snapshot: str = ""
    """The file for the snapshot of `restore`; "" = the engine cannot be restored while it runs."""
    voters: Sequence[str] = ()
    """The members that a drill may make the leader; () = it may not transfer leadership."""
    replicas: Sequence[str] = ()
    can_cut: bool = False
    """The cluster can cut the service's links."""

    @property
    def fault(self) -> Sleep:
        """The step that lets a fault last longer than a service without the weakness needs."""
        return Sleep(for_ms=1.4 * self.allowed_ms)

    @property
    def elected(self) -> Wait:
        """The step that waits for the successor of etcd's leader."""
        return Wait(until=NEW_LEADER, timeout_ms=self.fault.for_ms + EFFECT_MS)

    @property
    def rest(self) -> Sleep:
        """The short pause between two faults."""
        return Sleep(for_ms=0.2 * self.allowed_ms)

    @property
    def tolerates_one(self) -> bool:
        """Whether the other members serve while one is struck."""
        return len(self.voters or self.nodes) >= TOLERANT_SIZE

    @property
    def elects(self) -> bool:
        """Whether one replica can be seen to take over from another."""
        return "leads" in self.keys and "replicas" in self.keys

    @property
    def outlasts_lease(self) -> bool:
        """Whether a fault lasts until the lease has expired and another replica has taken over."""
        return self.lease_ms + LEASE_MARGIN_MS <= self.fault.for_ms


Steps = Callable[[Subject], Iterator[Step]]
Strike = Callable[[Subject, str, Sequence[Step]], Iterator[Step]]
"""Yields the steps of a fault on one member, without its end. The given steps let it last."""


class Weakness(NamedTuple):
    """A weakness of clients, and the drill that finds it."""

    title: str
    """Completes "finds a client that …"."""
    remedy: str
    """Its usual fix."""
    fault: str
    """The fault in words, for the end of the drill's title."""
    steps: Steps
    lasting: bool = False
    """Outages count only after the fault, because no client could avoid them before."""
    needs: tuple[tuple[str, ...], ...] = ANY_KEY
    """The keys that a service needs to be cleared of this weakness: one of each group."""
    slack: float = 0.0
    """This fraction of the allowed outage is added, because even a good client needs it."""

    @property
    def in_turn(self) -> bool:
        """Whether one member is struck at a time."""
        return not self.lasting

    @property
    def hands_over(self) -> bool:
        """Whether a correct replica steps down, and another takes over."""
        return self.needs == ELECTION

    def missing(self, keys: Collection[str]) -> str:
        """Return the first needed key that `keys` lacks; "" = none."""
        return next((group[0] for group in self.needs if not {*group} & {*keys}), "")


def _in_turn(strike: Strike, end: Step, *, by_role: bool = True) -> Steps:
    """Return the steps of a fault that each member has for a time, one after the other. So a client
    with one endpoint is found every time.

    A new leader renews all leases, so the effect depends on the member's role. With `by_role`, each
    member is struck as a follower, and then the first one as the leader. A client that turns to the
    next endpoint after each fault is back at the first one by then.
    """

    def steps(subject: Subject) -> Iterator[Step]:
        roles = subject.voters if by_role and subject.tolerates_one else ()
        hold = subject.fault
        if roles:
            yield Transfer(to=roles[-1])
        elif by_role and subject.tolerates_one:  # any of the members may be the leader
            hold = Sleep(for_ms=ELECTION_MS + hold.for_ms)
        for node in subject.nodes:
            if node in roles[-1:]:
                yield Transfer(to=roles[0])
            yield from (subject.rest, *strike(subject, node, [hold]), end, CONVERGED)
        for node in roles[:1]:
            as_leader = strike(subject, node, [subject.elected, hold])
            yield from (subject.rest, *as_leader, end, CONVERGED)
        yield subject.rest

    return steps


def cut_off(replicas: str, nodes: str = "all") -> Step:
    """Return the step that cuts replicas off from members."""
    return Link(ways=(f"{replicas}-{nodes}",), blocked=True)


def _kill_amid_change(subject: Subject, nodes: Sequence[str], cut: str) -> Iterator[Step]:
    """Kill members while a change is on its way to the service. Otherwise, chance would decide
    whether a watch that starts again "from now" loses an event."""
    kill = Kill(nodes=tuple(nodes))
    if subject.can_cut and "fresh" in subject.keys:
        yield from (
            cut_off(subject.service, cut),
            Sleep(for_ms=0.1 * subject.allowed_ms),
            kill,
            Heal(),
        )
    else:
        yield kill


def _kill(subject: Subject, node: str, hold: Sequence[Step]) -> Iterator[Step]:
    yield from (*_kill_amid_change(subject, [node], node), *hold)


def _pause(subject: Subject, node: str, hold: Sequence[Step]) -> Iterator[Step]:
    yield from (Pause(nodes=(node,)), *hold)


def _cut(subject: Subject, node: str, hold: Sequence[Step]) -> Iterator[Step]:
    yield from (cut_off(subject.service, node), *hold)


def _slow(subject: Subject, node: str, hold: Sequence[Step]) -> Iterator[Step]:
    # 2.25 s by default. With 2 s, a renewal would arrive just when a lease of 3 s expires.
    yield Link(ways=(f"{subject.service}-{node}",), delay_ms=0.45 * subject.allowed_ms)
    yield from hold


def _isolate(subject: Subject, node: str, hold: Sequence[Step]) -> Iterator[Step]:
    yield from (Partition(groups=((node,),)), *hold)
    if node in subject.voters:  # a learner never campaigns, so it keeps its last leader
        yield Wait(until=f"node {node}=no-leader", timeout_ms=EFFECT_MS)


def _quorum(subject: Subject) -> Iterator[Step]:
    """Lose quorum. Chance decides which replica is back first, so an election has a second round in
    the worse order: a waiting replica that is late may take the old leader's end for its turn."""
    voters = subject.voters
    majority = tuple(voters[: quorum_of(len(voters))]) or ("majority",)
    lost = (subject.fault, Wait(until="no-leader", timeout_ms=EFFECT_MS), START, CONVERGED)
    if voters:
        yield from (Transfer(to=voters[0]), subject.rest)
    yield from (*_kill_amid_change(subject, majority, "all"), *lost, subject.fault)
    if subject.elects and subject.can_cut:
        yield from (_leader_runs(subject), cut_off(f"{subject.service}.followers"))
        yield from (Kill(nodes=majority), *lost, subject.fault, Heal())
        yield Sleep(for_ms=0.8 * subject.allowed_ms)


def _compaction(subject: Subject) -> Iterator[Step]:
    """The members restart one by one while the service is cut off, so its streams end. Its watches
    can only go on from a revision that is compacted.

    A short lease expires first. Otherwise, that would depend on how fast the members restart. If
    only an election can show the effect, its leader is back first, as in `_quorum`.
    """
    is_short = 0 < subject.lease_ms < 2 * subject.allowed_ms
    in_order = subject.elects and "fresh" not in subject.keys
    if in_order:
        yield Pause(nodes=(f"{subject.service}.followers",))
    yield cut_off(subject.service)
    yield Sleep(for_ms=subject.lease_ms + 1_000) if is_short else subject.rest
    yield from (Kill(nodes=("all",), rolling=True), CONVERGED)
    yield from (Compact(), Wait(until=COMPACTED))
    if in_order:
        yield from (Heal(ways=(f"{subject.service}-all",)), Sleep(for_ms=subject.allowed_ms))
    yield from (Heal(), subject.fault)


def _leader_runs(subject: Subject) -> Step:
    timeout_ms = subject.allowed_ms + subject.lease_ms
    return Wait(until=f"service {subject.service}.leader=running", timeout_ms=timeout_ms)


def _hand_overs(strike: Callable[[str], Step], end: Step) -> Steps:
    """Return the steps in which replicas lose their leases.

    1. The leader loses its lease. This shows that another replica takes over.
    2. The waiting replicas lose theirs.
    3. The leader loses its lease again, and one of those replicas has to take over.
    """

    def steps(subject: Subject) -> Iterator[Step]:
        name, allowed_ms = subject.service, subject.allowed_ms
        leader = f"{name}.leader" if "leads" in subject.keys else name
        expiry = Sleep(for_ms=subject.lease_ms + LEASE_MARGIN_MS)
        yield from (strike(leader), expiry, end)
        if subject.elects:
            settled = (
                Sleep(for_ms=LEASE_MARGIN_MS),
                *(
                    Wait(until=f"service {each}=running", timeout_ms=RESTART_MS)
                    for each in subject.replicas
                ),
                _leader_runs(subject),
            )
            yield from (*settled, strike(f"{name}.followers"), expiry, end, *settled)
            late = Sleep(for_ms=subject.lease_ms + max(LEASE_MARGIN_MS, 1.1 * allowed_ms))
            yield from (strike(leader), late, end)
        yield subject.fault

    return steps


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
    # These are programs, not hints: the environment of a step names the drill's cluster.
    file = subject.snapshot
    save = shlex.join(["conclave", "snapshot", "save", file])
    restore = shlex.join(["conclave", "snapshot", "restore", file, "--keep-revisions", "--yes"])
    yield from (Exec(command=save), subject.fault, subject.fault)
    yield Exec(command=f"{restore} && rm {shlex.quote(file)}")
    yield from (CONVERGED, subject.fault)


WEAKNESSES: Final[Mapping[str, Weakness]] = {
    "kill": Weakness(
        "uses one endpoint, or is slow to fail over",
        "configure all endpoints, and retry",
        "each member in turn is killed",
        _in_turn(_kill, START),
    ),
    "pause": Weakness(
        "waits for a hung member",
        "set a request timeout, then try another member",
        "each member in turn is paused",
        _in_turn(_pause, Resume()),
    ),
    "cut": Weakness(
        "keeps using a dead connection",
        "enable keep-alive, and set a request timeout",
        "each member in turn is cut off from the service",
        _in_turn(_cut, Heal(), by_role=False),
    ),
    "slow": Weakness(
        "keeps using a slow member",
        "set a request timeout, then try another member",
        "each member in turn responds slowly to the service",
        _in_turn(_slow, Heal(), by_role=False),
    ),
    "isolate": Weakness(
        "keeps using a member that has no leader",
        "set a request timeout; for watches, 'require leader'",
        "each member in turn is cut off from its peers",
        _in_turn(_isolate, Heal()),
        # etcd ends the streams that require a leader up to five election timeouts after the cut.
        slack=0.2,
    ),
    "quorum": Weakness(
        "does not recover after quorum loss",
        "retry indefinitely, with a short backoff",
        "a majority of the members is killed and restarted",
        _quorum,
        lasting=True,
        # With exponential back-off, the next try may be as far away as the fault was long.
        slack=0.4,
    ),
    "compaction": Weakness(
        "loses its watch when the history is compacted",
        "on a 'compacted' error, read all keys again and watch from there",
        "its watch is cut off while the history is compacted",
        _compaction,
        lasting=True,
        needs=(("fresh",),),
    ),
    "lease": Weakness(
        "does not notice that its lease has expired",
        "on 'lease not found', step down and request a new lease",
        "replicas are paused until their leases have expired",
        _hand_overs(lambda replicas: Pause(nodes=(replicas,)), Resume()),
        lasting=True,
        needs=ELECTION,
    ),
    "leader-cut": Weakness(
        "stays leader when it is cut off from etcd",
        "step down if the lease is not renewed in time; do not wait for a response",
        "replicas are cut off from etcd until their leases have expired",
        _hand_overs(cut_off, Heal()),
        lasting=True,
        needs=ELECTION,
    ),
    "answer": Weakness(
        "repeats a write whose response was lost",
        "after a timeout, read before retrying, or use compare-and-swap",
        "writes are applied, but the service gets 'request timed out'",
        _answer,
        lasting=True,
        needs=(("writes",),),
    ),
    "restore": Weakness(
        "serves stale data after a restore",
        "read all keys again when the revision decreases",
        "the cluster is restored to an older snapshot",
        _restore,
        lasting=True,
        needs=(("fresh",),),
    ),
}
"""By the names of the faults."""
USUAL: Final = tuple(fault for fault in WEAKNESSES if fault != "restore")
"""A restore takes the user's writes back, so it runs only on request."""
ROLLS_BACK: Final = (
    "the fault 'restore' rolls back the writes that all clients make from now until the restore; "
    "the old data is set aside"
)


def fault_of(name: str, title: str) -> str:
    """Return the fault of the ready-made drill with this name and title; "" = another drill."""
    fault = name.removeprefix(NAME_PREFIX)
    return fault if fault in WEAKNESSES and title.startswith(TITLE_PREFIX) else ""


def service_drill(fault: str, subject: Subject) -> Drill:
    """Return the drill that finds a weakness."""
    weakness = WEAKNESSES[fault]
    # After a restore, the key has an older value, and a correct service shows it.
    hold_ms = 0.0 if fault == "restore" else HOLD_MS
    lease_ms = subject.lease_ms if "leads" in subject.keys else 0.0
    return Drill(
        name=f"{NAME_PREFIX}{fault}",
        title=f"{TITLE_PREFIX}{weakness.title}: {weakness.fault}",
        workload=WORKLOAD,
        steady=STEADY,
        services={subject.service: ServicePlan()},
        steps=tuple(weakness.steps(subject)),
        hold_fresh_ms=hold_ms,
        recovery_ms=max(ALLOWED_MS, subject.allowed_ms, lease_ms + 1_000),
    )
